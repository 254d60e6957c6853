package instances

import (
	"cmp"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Orphan is a guest that the state does not account for: its instance is unknown, or has a lower
// generation, as after the restore of a backup; or a move has ended without a certain result. The
// guest may be the only copy. It stays an orphan until an operator adopts or removes it.
//
// A guest that the cluster has replaced with blank disks is an orphan, too: see Kept.
type Orphan struct {
	structs.Meta
	HostID structs.HostID `codec:"h"`
	Guest  Guest          `codec:"g"`
	Used   Resources      `codec:"u"` // part of the host's usage; zero if a claim covers the guest
	Remove bool           `codec:"r"` // the host is to destroy it
	// LeftByMove marks a guest that a move or an adoption has left. It is removed when its successor
	// is reported, or its instance is deleted.
	LeftByMove bool `codec:"mv,omitempty"`
	// Hardware is that of the claim that the guest had, if the state knew it.
	Hardware Holdings `codec:"hw,omitempty"`
	Kept     *Kept    `codec:"k,omitempty" since:"19"` // constant; nil unless the guest was replaced
}

// OrphanReportRequest replaces the orphans of a host with those among Guests. Also list the guest
// of each instance with a RestoredResize, which otherwise counts as lost, and each guest that
// ReplacesOrphan.
type OrphanReportRequest struct {
	HostID structs.HostID `codec:"h"`
	Epoch  uint64         `codec:"e"`
	Guests []Guest        `codec:"g"`
	Now    structs.Time   `codec:"now"`
}

// OrphanRequest identifies an orphan. Commands return KindNotFound for an unknown one.
type OrphanRequest struct {
	HostID     structs.HostID     `codec:"h"`
	InstanceID structs.InstanceID `codec:"i"`
}

// OrphanAdoptRequest makes an orphan the guest of its instance. Name, ProjectID and UserID are for
// an instance that the state lacks. FlavorID may be "" if the instance's flavor has the guest's size.
// KindConflict: the instance is busy or has another guest. KindInvalid: the project or flavor is wrong.
type OrphanAdoptRequest struct {
	OrphanRequest
	Name      string            `codec:"n"`
	ProjectID structs.ProjectID `codec:"p"`
	UserID    structs.UserID    `codec:"u"`
	FlavorID  structs.FlavorID  `codec:"f"`
	Now       structs.Time      `codec:"now"`
}

var orphanTable = state.NewTable("orphans",
	func(v *Orphan) []string { return []string{string(v.Guest.InstanceID), string(v.HostID)} },
	state.NewIndex("host", func(v *Orphan, keys *state.Keys) { keys.Add(string(v.HostID)) }),
	state.NewIndex("held", addHeldKeys),
	state.NewIndex("kept", addKeptKey),
	state.NewIndex("keeper", addKeeperKey))

// GetOrphan returns an orphan, or nil.
func GetOrphan(r state.Reader, id structs.InstanceID, host structs.HostID) *Orphan {
	return orphanTable.Get(r, string(id), string(host))
}

// Orphans iterates over all orphans by instance. Like OrphansOf and OrphansOnHost, it leaves out the kept ones.
func Orphans(r state.Reader) iter.Seq[*Orphan] {
	return state.Where(orphanTable.All(r), (*Orphan).isUndecided)
}

// OrphansOf iterates over the orphans of an instance.
func OrphansOf(r state.Reader, id structs.InstanceID) iter.Seq[*Orphan] {
	return state.Where(orphanTable.Scan(r, "id", string(id)), (*Orphan).isUndecided)
}

// OrphansOnHost iterates over the orphans of a host.
func OrphansOnHost(r state.Reader, host structs.HostID) iter.Seq[*Orphan] {
	return state.Where(orphanTable.Scan(r, "host", string(host)), (*Orphan).isUndecided)
}

// AsOrphan returns the record that a guest should have, or nil if it is no orphan.
func AsOrphan(r state.Reader, host structs.HostID, g Guest) *Orphan {
	ins, old := GetInstance(r, g.InstanceID), GetOrphan(r, g.InstanceID, host)
	if old != nil && old.Kept != nil {
		if g.Generation <= old.Kept.Generation {
			return old.WithGuest(r, g)
		}
		old = &Orphan{Meta: old.Meta}
	}
	leftByMove := ins != nil && lacksSuccessor(r, ins, host, g)
	if g.InstanceID == "" || ins != nil && g.Generation <= ins.Generation && old == nil && !leftByMove &&
		!arrivedLate(r, ins, host, g) && !newerThanBackup(r, ins, host, g) {
		return nil
	}
	if !settings.Reached(r, fsm.FormatCertificates) {
		g.Hardware, g.Origin = nil, nil // the log cannot carry them yet
	}
	if !settings.Reached(r, fsm.FormatOwners) && g.Origin != nil {
		g.Origin = new(*g.Origin)
		g.Origin.Volumes, g.Origin.Slot = nil, nil // nor these
		g.Origin.Ports = slices.Clone(g.Origin.Ports)
		for i := range g.Origin.Ports {
			g.Origin.Ports[i].FixedIPs = nil
		}
	}
	if settings.Reached(r, fsm.FormatOwners) && g.Origin == nil && old != nil {
		g.Origin = old.Guest.Origin // the first report of a restarted client has none
	}
	o := &Orphan{HostID: host, Guest: g, LeftByMove: leftByMove}
	if old != nil {
		o.Meta, o.Remove, o.LeftByMove, o.Hardware = old.Meta, old.Remove, old.LeftByMove, old.Hardware
	}
	if o.LeftByMove && ins != nil && !ins.Deleted() && ins.HostID != "" && ins.PresenceOn(r, ins.HostID) != Present {
		o.Remove = false // the successor was lost before this host came to remove the guest
	}
	if GetClaim(r, g.InstanceID, host) == nil {
		if ins != nil { // drivers do not report the size of disks
			o.Used = ins.Flavor.Resources()
		}
		o.Used.VCPUs, o.Used.MemoryMiB = max(o.Used.VCPUs, g.VCPUs), max(o.Used.MemoryMiB, g.MemoryMiB)
	}
	return o
}

// lacksSuccessor reports whether a guest without a claim is to be kept, because the instance's own
// guest may be gone. An older guest that runs is kept only if the instance's own is reported missing,
// because both might run otherwise.
func lacksSuccessor(r state.Reader, ins *Instance, host structs.HostID, g Guest) bool {
	own := GetClaim(r, ins.ID, ins.HostID)
	if own == nil || g.Generation > ins.Generation || GetClaim(r, ins.ID, host) != nil ||
		!settings.Reached(r, fsm.FormatGuests) {
		return false
	}
	if g.Generation == ins.Generation && own.Presence != Present {
		return true
	}
	hasData := !ins.LaunchedAt.IsZero() && ins.ShelvedImageID == ""
	if hasData && ins.Power == PowerNoState && g.Power != PowerNoState && settings.Reached(r, fsm.FormatVolumes) {
		return true
	}
	off := g.Power != PowerRunning && g.Power != PowerPaused && g.Power != PowerNoState
	return hasData && off && ins.PresenceOn(r, ins.HostID) != Present
}

// ReplacesOrphan reports whether a guest that a host has just listed is the successor of an orphan,
// which can therefore be removed.
func ReplacesOrphan(r state.Reader, host structs.HostID, g Guest) bool {
	for o := range OrphansOf(r, g.InstanceID) {
		if o.LeftByMove && !o.Remove && o.HostID != host && g.Power != PowerNoState {
			c := GetClaim(r, g.InstanceID, host)
			return c != nil && c.Presence == Present && GetInstance(r, g.InstanceID).HostID == host
		}
	}
	return false
}

// arrivedLate reports whether a guest came with a live migration that the cluster had given up. The
// copy between two hosts can go on while neither reaches the servers.
func arrivedLate(r state.Reader, ins *Instance, host structs.HostID, g Guest) bool {
	if ins.Deleted() || GetClaim(r, ins.ID, host) != nil {
		return false
	}
	for op := range OperationsOfInstance(r, ins.ID) {
		if op.SourceID == ins.HostID && op.DestID == host && op.Generation == g.Generation && op.ArrivalUnknown() {
			return true
		}
	}
	return false
}

// MayStillArrive reports whether the orphan's guest may be on its way to the host. The transfer of a
// cancelled live migration can go on, and the destination lists no guest until it ends.
func (o *Orphan) MayStillArrive(r state.Reader) bool {
	if !o.LeftByMove || o.Remove || o.Guest.Power != PowerNoState {
		return false
	}
	for op := range OperationsOfInstance(r, o.Guest.InstanceID) {
		transfers := op.Kind == OpLiveMigrate && (op.Step == StepMigrate || op.Step == StepHalt)
		if transfers && op.Status == OpCancelled && op.DestID == o.HostID && op.Generation == o.Guest.Generation {
			return true
		}
	}
	return false
}

// ArrivalUnknown reports whether the transfer of a live migration and all later steps have failed,
// or a restore has ended it, so that no host has said where the guest is.
func (o *Operation) ArrivalUnknown() bool {
	if o.Kind == OpLiveMigrate && o.Error == EndedByRestore {
		return true
	}
	unknown := false
	for _, r := range o.History {
		unknown = r.Error != "" && (unknown || r.Step == StepMigrate)
	}
	return unknown
}

// PutOrphan writes an orphan and adds it to its host's usage.
func PutOrphan(t *state.Txn, v *Orphan) {
	before := cmp.Or(GetOrphan(t, v.Guest.InstanceID, v.HostID), &Orphan{}).Used
	changeUsage(t, v, v.Used.Sub(before))
	orphanTable.Put(t, v)
	if v.Kept != nil {
		releaseKey(t, v.Guest.InstanceID)
	}
}

// DeleteOrphan removes an orphan and takes it off its host's usage; an unknown one is no error.
func DeleteOrphan(t *state.Txn, id structs.InstanceID, host structs.HostID) {
	old := orphanTable.Delete(t, string(id), string(host))
	if old == nil {
		return
	}
	changeUsage(t, old, Resources{}.Sub(old.Used))
	if old.Kept != nil {
		releaseKey(t, id)
	}
}

// changeUsage adds to the usage of an orphan's host.
func changeUsage(t *state.Txn, o *Orphan, more Resources) {
	if o.Kept != nil && GetHost(t, o.HostID) == nil { // only a kept orphan outlasts the record of its host
		return
	}
	u := GetHostUsage(t, o.HostID)
	u.Used = u.Used.Add(more)
	hostUsageTable.Put(t, &u)
}
