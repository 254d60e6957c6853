package jobs

import (
	"fmt"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// SlotState says how a slot is doing.
type SlotState string

// The states of a slot.
const (
	SlotPending   SlotState = "pending" // it will get an instance
	SlotStarting  SlotState = "starting"
	SlotAvailable SlotState = "available"
	SlotUnhealthy SlotState = "unhealthy" // it waits for its repair
	SlotChanging  SlotState = "changing"  // its instance is being deleted or changed
	SlotHeld      SlotState = "held"      // only a person can continue it, such as after a stop or a lock
	SlotLost      SlotState = "lost"      // its host is down
	SlotBlocked   SlotState = "blocked"   // an action was refused
	SlotStopped   SlotState = "stopped"   // its job is stopped, or it only keeps volumes
	SlotComplete  SlotState = "complete"  // in a run
	SlotFailed    SlotState = "failed"    // in a run
)

// Task is what the leader does with the instance of a slot. A larger one includes or ends a smaller one.
type Task uint8

// The tasks of a slot. Those from TaskMove on take the slot out of service.
const (
	NoTask      Task = iota
	TaskAdjust       // makes the changes in place, and starts a guest that another task has stopped
	TaskMove         // lets a drain move the instance
	TaskReboot       // reboots the guest
	TaskUpdate       // resizes or rebuilds the instance
	TaskReplace      // deletes the instance, and the slot gets another
	TaskRetire       // deletes the instance of a slot that is not wanted
)

// Wish is what a user has asked for a slot. It waits for the budget. A larger one includes a smaller one.
type Wish uint8

// The wishes for a slot.
const (
	NoWish         Wish = iota
	WishCorrection      // of what users have changed through other APIs
	WishReboot
	WishReplacement
)

// Guest says how the guest of a slot is doing.
type Guest uint8

// The conditions of a guest.
const (
	GuestOff     Guest = iota // or out of service
	GuestRunning              // but it has not passed its checks
	GuestHealthy
)

// Purpose is the reason for the instance of an extra slot.
type Purpose uint8

// The purposes of an instance.
const (
	Regular Purpose = iota // it was not created for an extra slot, or the slot is not extra any more
	Surge                  // the job's file asks for it during a change, with max_surge
	Cover                  // it has done the work of a lost slot
)

// Slot is the place of one instance in a group.
type Slot struct {
	structs.Meta
	Key
	Run   uint64 `codec:"run,omitempty"` // 0 in a service
	Group string `codec:"g"`
	Index int    `codec:"i"`
	// Revision rises when Version, InstanceID or Status change. The leader's decisions depend on it.
	Revision   uint64             `codec:"rev,omitempty"`
	Version    uint64             `codec:"v"`               // the job version that it runs or is moving to; 0 at first
	InstanceID structs.InstanceID `codec:"ins,omitempty"`   // it stays until the guest cannot run any more
	Ports      []structs.PortID   `codec:"ports,omitempty"` // in the order of the group's networks
	Volumes    []SlotVolume       `codec:"vols,omitempty"`  // also those that its version does not name
	Avoid      structs.HostID     `codec:"avoid,omitempty"` // where a repair gave up on its last instance
	Wish       Wish               `codec:"wish,omitempty"`
	Leave      structs.HostID     `codec:"leave,omitempty"` // that a drain wants to take its instance from
	Since      uint64             `codec:"since,omitempty"` // log index at which its task began
	Released   bool               `codec:"rel,omitempty"`   // external services have no ports of it
	Health     Health             `codec:"h"`
	ExitCode   *int               `codec:"exit,omitempty"` // that its guest in a run has reported
	Log        []byte             `codec:"log,omitempty"`  // the end of that guest's console
	Status
	Sites []Site `codec:"sites,omitempty"` // of the hosts on which its instance has claims; constant
	// Prior is set while a resize, rebuild or replacement that Advance has begun can be withdrawn.
	Prior *Prior `codec:"prior,omitempty"`
	// Corrects says that its task fulfils a WishCorrection.
	Corrects bool `codec:"corr,omitempty"`
	// Found is what its guest was made from, if its host knows that better than a restored instance.
	Found *instances.GuestContent `codec:"found,omitempty"`
	// Purpose says why the slot has an instance beyond the count of its group.
	Purpose Purpose `codec:"for,omitempty"`
}

// Prior is what a slot had before a Change.
type Prior struct {
	Version uint64 `codec:"v"`
	Task    Task   `codec:"task,omitempty"`
	Since   uint64 `codec:"since,omitempty"`
	Wish    Wish   `codec:"wish,omitempty"`
	Trial   bool   `codec:"trial,omitempty"`
}

// SlotVolume is a volume that a slot owns.
type SlotVolume struct {
	Name string           `codec:"n"`
	ID   structs.VolumeID `codec:"id"`
	// Used says that an earlier instance has run with it, so it may have data.
	Used bool `codec:"used,omitempty"`
	// External marks a volume of an external Cinder. The state does not know whether it exists.
	External bool `codec:"x,omitempty"`
}

// Status is what the leader has found and decided about a slot.
type Status struct {
	State  SlotState `codec:"state"`
	Reason string    `codec:"why,omitempty"` // for the project's users, so without names of hosts
	Guest  Guest     `codec:"guest,omitempty"`
	Task   Task      `codec:"task,omitempty"`
	// Linger makes the task wait until clients have forgotten the slot's addresses.
	Linger bool `codec:"linger,omitempty"`
	// Trial says that a deployment has made or changed the guest, which has not been available since.
	Trial bool `codec:"trial,omitempty"`
	// Covered says that the slot was lost, and has not been available since. An extra slot stands in.
	Covered  bool `codec:"cover,omitempty"`
	Restarts int  `codec:"restarts,omitempty"` // of its instance
	Repairs  int  `codec:"repairs,omitempty"`  // in a row, which lengthen the delay; in a run its retries
	// End is the state that a slot in a run gets when it has no instance; "" if it is to get another.
	End     SlotState `codec:"end,omitempty"`
	Failure string    `codec:"fail,omitempty"` // the reason for that state
}

// Name returns the name of the slot, which is the name and the host name of its instances.
func (s *Slot) Name() string {
	if s.Run > 0 {
		return fmt.Sprintf("%s-%s-%d-%d", s.Job, s.Group, s.Run, s.Index)
	}
	return fmt.Sprintf("%s-%s-%d", s.Job, s.Group, s.Index)
}

// Ref returns the reference for a command that needs the slot unchanged.
func (s *Slot) Ref() instances.SlotRef {
	return instances.SlotRef{Job: s.Job, Run: s.Run, Group: s.Group, Index: s.Index, IfIndex: s.Revision}
}

// Ended reports whether the slot belongs to a run, and has its last state.
func (s *Slot) Ended() bool { return s.State == SlotComplete || s.State == SlotFailed }

// Spec returns the group in the slot's version, or nil if it has no version yet.
func (s *Slot) Spec(r state.Reader) *Group { return GetVersion(r, s.Key, s.Version).Group(s.Group) }

// Volume returns the id of the slot's volume with a name, or "".
func (s *Slot) Volume(name string) structs.VolumeID {
	for _, v := range s.Volumes {
		if v.Name == name {
			return v.ID
		}
	}
	return ""
}

// Mark returns the description of the floating IPs that the slot owns.
func (s *Slot) Mark() string { return "slot " + s.Name() + " of job " + s.Job }

func (s *Slot) id() []string {
	return append(s.numbered(s.Run), s.Group, state.Ascending(int64(s.Index)))
}

var slotTable = state.NewTable("job_slots", (*Slot).id,
	state.NewIndex("instance", func(v *Slot, keys *state.Keys) {
		if v.InstanceID != "" {
			keys.Add(string(v.InstanceID))
		}
	}),
	state.NewIndex("site", addSiteKeys),
	state.NewIndex("volume", func(v *Slot, keys *state.Keys) {
		for _, own := range v.Volumes {
			keys.Add(string(own.ID))
		}
	}),
	state.NewIndex("covered", func(v *Slot, keys *state.Keys) {
		if v.Covered {
			keys.Add(string(v.ProjectID), v.Job, v.Group)
		}
	}),
	state.NewIndex("troubled", func(v *Slot, keys *state.Keys) {
		if v.troubled() {
			keys.Add()
		}
	}),
	state.NewIndex("changing", func(v *Slot, keys *state.Keys) {
		unplaced := v.State == SlotPending || (v.State == SlotStarting && len(v.Sites) == 0)
		if v.Run == 0 && v.Version > 0 && (unplaced || (v.State == SlotChanging && v.Task != TaskRetire)) {
			keys.Add(string(v.ProjectID))
		}
	}))

// TroubledSlots iterates over the slots that have a fault, and those of services that wait or are being repaired.
func TroubledSlots(r state.Reader) iter.Seq[*Slot] { return slotTable.Scan(r, "troubled") }

func (s *Slot) troubled() bool {
	switch s.State {
	case SlotStopped, SlotComplete, SlotFailed:
		return false
	case SlotAvailable:
		return s.Reason != ""
	case SlotPending:
		return s.Run == 0 && (s.Reason != "" || s.Repairs > 0)
	case SlotStarting, SlotChanging:
		return s.Run == 0 && s.Repairs > 0 && s.Task != TaskRetire
	}
	return true
}

// Changing iterates over the slots of services that may need room on a host: they are being changed, or wait for
// their next instance or its host. project "" is all.
func Changing(r state.Reader, project structs.ProjectID) iter.Seq[*Slot] {
	if project == "" {
		return slotTable.Scan(r, "changing")
	}
	return slotTable.Scan(r, "changing", string(project))
}

// GetSlot returns the slot that a reference names, or nil.
func GetSlot(r state.Reader, k Key, ref instances.SlotRef) *Slot {
	return slotTable.Get(r, string(k.ProjectID), k.Job, state.Ascending(int64(ref.Run)), ref.Group,
		state.Ascending(int64(ref.Index)))
}

// unchanged returns the slot of a reference, or nil if it has changed.
func unchanged(r state.Reader, p structs.ProjectID, ref instances.SlotRef) *Slot {
	if s := GetSlot(r, Key{p, ref.Job}, ref); s != nil && s.Revision == ref.IfIndex {
		return s
	}
	return nil
}

// Slots iterates over the slots of a job, by run, group and index.
func Slots(r state.Reader, k Key) iter.Seq[*Slot] { return allOf(slotTable, r, k) }

// GroupSlots iterates over the slots of a group by index. run is 0 for a service.
func GroupSlots(r state.Reader, k Key, run uint64, group string) iter.Seq[*Slot] {
	return slotTable.Scan(r, "id", append(k.numbered(run), group)...)
}

// SlotOf returns the slot that has an instance, or nil.
func SlotOf(r state.Reader, id structs.InstanceID) *Slot {
	return slotTable.First(r, "instance", string(id))
}

// change stores a changed copy of the slot.
func (s *Slot) change(tx *state.Txn, edit func(*Slot)) {
	c := *s
	edit(&c)
	putSlot(tx, &c)
}

// putSlot stores a slot, and tells its ports.
func putSlot(tx *state.Txn, s *Slot) {
	old := GetSlot(tx, s.Key, s.Ref())
	if old == nil || old.Status != s.Status || old.Version != s.Version || old.InstanceID != s.InstanceID {
		s.Revision = max(s.Revision+1, tx.Index())
	}
	if s.Task != TaskUpdate && s.Task != TaskReplace {
		s.Prior = nil
	}
	s.Corrects = s.Corrects && s.Task != NoTask && s.InstanceID != ""
	slotTable.Put(tx, s)
	if s.Run == 0 {
		setMembers(tx, s, s.Spec(tx))
	}
}

// deleteSlot removes a slot from its job and its group.
func deleteSlot(tx *state.Txn, s *Slot) {
	setMembers(tx, s, nil)
	slotTable.Delete(tx, s.id()...)
}

// setMembers gives the ports of a slot's instance their part in a group and its balancers. With nil they have no part.
func setMembers(tx *state.Txn, s *Slot, g *Group) {
	admits := balance(tx, s, g)
	for i, id := range s.Ports {
		var m *networks.Member
		if g != nil {
			m = &networks.Member{Name: s.Group + "." + s.Job, Rank: s.rank()}
		}
		if g != nil && i == 0 {
			m.Admits = admits
		}
		if g != nil && i == 0 && len(g.Checks) > 0 {
			m.Checks, m.Boot, m.Verdict = g.Checks, s.Health.Boot, s.Health.Verdict
		}
		networks.SetMember(tx, id, s.InstanceID, m)
	}
}

func (s *Slot) rank() networks.Rank {
	switch {
	case s.State == SlotAvailable:
		return networks.RankAvailable
	case s.Guest != GuestOff:
		return networks.RankRunning
	}
	return networks.RankNone
}
