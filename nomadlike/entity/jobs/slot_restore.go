package jobs

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// A restored state lacks what jobs have done since the backup. Hosts keep the slot of each guest, so that no
// slot gets a second guest, and so that a newer guest can return to its slot.

// Content returns what the guest of the slot's instance was made from.
func (s *Slot) Content(r state.Reader, ins *instances.Instance) instances.GuestContent {
	if s.Found != nil {
		return *s.Found
	}
	version := s.Version
	if s.Prior != nil {
		version = s.Prior.Version
	}
	t := GetVersion(r, s.Key, version).Group(s.Group).Template // the instance does not show all of it
	t.KeyName, t.PublicKey = ins.KeyName, cmp.Or(ins.PublicKeys...)
	t.ImageID = ins.ImageID
	if ins.Flavor.RootOnVolume {
		if a := volumes.RootDisk(r, ins.ID); a != nil {
			t.ImageID = structs.ImageID(a.Volume(r).ImageMetadata["image_id"])
		}
	}
	return t.Content(ins.UserData)
}

// Content returns what the template makes a guest from. userData has its placeholders filled in.
func (t *Template) Content(userData []byte) instances.GuestContent {
	hash := func(data []byte) string {
		sum := sha256.Sum256(data)
		return hex.EncodeToString(sum[:16])
	}
	key := t.KeyName + "\n" + t.PublicKey
	if t.Runner { // which changes the key in place
		key = ""
	}
	return instances.GuestContent{ImageID: t.ImageID, UserData: hash(userData), ConfigDrive: t.ConfigDrive,
		RootGiB: t.RootGiB, Key: hash([]byte(key)), Runner: t.Runner,
		Hints: hash(fmt.Appendf(nil, "%q", t.Hints))} // fmt sorts maps
}

// ForHost returns what the host of an instance keeps of its slot, or nil if it has none.
func ForHost(r state.Reader, ins *instances.Instance) *instances.GuestSlot {
	s := SlotOf(r, ins.ID)
	if s == nil {
		return nil
	}
	return &instances.GuestSlot{Job: s.Job, Name: s.Name(), Version: s.Version, Content: s.Content(r, ins),
		History: state.IndexOffset(r)}
}

// orphans returns the orphans that were guests of the slot, or that have one of its ports or volumes.
func (s *Slot) orphans(r state.Reader) (all []*instances.Orphan) {
	for _, held := range append(s.deviceIDs(), s.Name()) {
		all = slices.AppendSeq(all, instances.OrphansHolding(r, s.ProjectID, held))
	}
	return all
}

// Rival returns an orphan of another instance that is or may be a guest of the slot, or nil. No guest of the slot
// may start meanwhile.
func (s *Slot) Rival(r state.Reader) *instances.Orphan {
	if state.IndexOffset(r) == 0 {
		return nil
	}
	for _, o := range s.orphans(r) {
		if o.Guest.InstanceID != s.InstanceID && mayRun(r, o) {
			return o
		}
	}
	// An unknown guest without an origin can be that of any job that is older than its discovery.
	for o := range instances.OrphansHolding(r, "", "") {
		unknown := instances.GetInstance(r, o.Guest.InstanceID) == nil
		if unknown && o.CreateIndex > Get(r, s.Key).CreateIndex && mayRun(r, o) {
			return o
		}
	}
	return nil
}

// mayRun reports whether the host of an orphan is not known to be off.
func mayRun(r state.Reader, o *instances.Orphan) bool {
	h := instances.GetHost(r, o.HostID)
	return h != nil && (h.Fence == nil || h.Status != instances.HostDown)
}

// RivalReason tells the users of a slot about the orphan that Rival has returned.
func RivalReason(o *instances.Orphan) string {
	const cure = ": have an administrator adopt or remove it with `kilonova host orphans`"
	if o.Guest.Origin == nil {
		return "an orphan of unknown origin may be its guest" + cure
	}
	return "the orphan " + string(o.Guest.InstanceID) + " has its name, port or volume" + cure
}

// SlotOfOrphan returns the slot whose guest an orphan was, or nil.
func SlotOfOrphan(r state.Reader, o *instances.Orphan) *Slot {
	origin := o.Guest.Origin
	if origin == nil || !keepsGuests(r) {
		return nil
	}
	for s := range slotTable.Scan(r, "id", string(origin.ProjectID)) {
		if s.Name() == origin.SlotName() && !s.Ended() {
			return s
		}
	}
	return nil
}

// Adopt gives a slot the instance of an adopted orphan. It returns KindConflict unless the slot's instance is Gone.
func Adopt(tx *state.Txn, s *Slot, id structs.InstanceID) error {
	switch {
	case !Gone(tx, s.InstanceID):
		return structs.Errorf(structs.KindConflict, "The orphan belongs to %s, whose instance %s may have a guest "+
			"too. Delete that instance first, or remove the orphan.", s.Mark(), s.InstanceID)
	case s.State == SlotStopped || s.Task == TaskRetire:
		return structs.Errorf(structs.KindConflict, "The orphan belongs to %s, which is stopped. Run or scale the "+
			"job first, or remove the orphan.", s.Mark())
	}
	// The numbers of versions since the backup mean nothing in this state. Drift shows what differs.
	version := cmp.Or(GetVersion(tx, s.Key, s.Version), NewestWith(tx, s.Key, s.Group))
	if version == nil {
		return structs.Errorf(structs.KindConflict, "The orphan belongs to %s, whose group is gone.", s.Mark())
	}
	GetSlot(tx, s.Key, s.Ref()).change(tx, func(s *Slot) {
		s.InstanceID, s.Version = id, version.Number
		s.Status, s.Health = Status{State: SlotStarting}, Health{Boot: s.Health.Boot + 1}
		s.Wish, s.Leave = NoWish, ""
		s.Found, s.ExitCode = nil, nil
		if s.Run > 0 && s.Spec(tx).Program != nil { // its runner has reported before the restore
			s.Health.Verdict = networks.Passing
		}
	})
	return nil
}

// SetPorts gives the slot of an adopted instance the ports that this has.
func SetPorts(tx *state.Txn, id structs.InstanceID, ports []*networks.Port, now structs.Time) {
	SlotOf(tx, id).change(tx, func(s *Slot) { s.takePorts(tx, ports, now) })
}

// Unrecorded reports whether a guest was made from something else than its slot says, in a history that a
// restore has lost.
func Unrecorded(r state.Reader, g instances.Guest) bool {
	if g.Origin == nil || g.Origin.Slot == nil || !keepsGuests(r) {
		return false
	}
	ins := instances.GetInstance(r, g.InstanceID)
	if ins == nil || !g.Origin.Slot.Contradicts(ForHost(r, ins)) {
		return false
	}
	for op := range instances.OperationsOfInstance(r, ins.ID) {
		if op.Kind == instances.OpRebuild && op.CreateIndex > state.IndexOffset(r) {
			return false // the report is older than that rebuild
		}
	}
	return true
}

// SetFound records what the guest of an instance was made from. With nil, the instance says that.
func SetFound(tx *state.Txn, id structs.InstanceID, content *instances.GuestContent) {
	if s := SlotOf(tx, id); s != nil && s.Found != content {
		s.change(tx, func(s *Slot) {
			s.Found = content
			if content != nil && s.Task <= TaskUpdate { // task and wish were meant for the guest of the backup
				s.Task, s.Wish = min(s.Task, TaskAdjust), NoWish
			}
		})
	}
}
