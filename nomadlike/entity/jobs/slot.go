package jobs

import (
	"fmt"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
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
	SlotHeld      SlotState = "held"      // a user has stopped or locked its instance
	SlotLost      SlotState = "lost"      // its host is down
	SlotBlocked   SlotState = "blocked"   // an action was refused
	SlotStopped   SlotState = "stopped"   // its job is stopped
)

// Slot is the place of one instance in a group.
type Slot struct {
	structs.Meta
	Key
	Group      string             `codec:"g"`
	Index      int                `codec:"i"`
	Version    uint64             `codec:"v"`               // that its instance was created from
	InstanceID structs.InstanceID `codec:"ins,omitempty"`   // it stays until the guest cannot run any more
	Ports      []structs.PortID   `codec:"ports,omitempty"` // in the order of the group's networks
	Status
}

// Status is what the leader has found and decided about a slot.
type Status struct {
	State    SlotState `codec:"state"`
	Reason   string    `codec:"why,omitempty"`      // for the project's users, so without names of hosts
	Retiring bool      `codec:"retiring,omitempty"` // its instance is to be deleted
	Restarts int       `codec:"restarts,omitempty"` // of its instance
	Repairs  int       `codec:"repairs,omitempty"`  // in a row, which lengthen the delay
}

// Name returns the name of the slot, which is the name and the host name of its instances.
func (s *Slot) Name() string { return fmt.Sprintf("%s-%s-%d", s.Job, s.Group, s.Index) }

// Ref returns the reference for a command that needs the slot unchanged.
func (s *Slot) Ref() instances.SlotRef {
	return instances.SlotRef{Job: s.Job, Group: s.Group, Index: s.Index, IfIndex: s.ModifyIndex}
}

func (s *Slot) id() []string {
	return []string{string(s.ProjectID), s.Job, s.Group, state.Ascending(int64(s.Index))}
}

var slotTable = state.NewTable("job_slots", (*Slot).id,
	state.NewIndex("instance", func(v *Slot, keys *state.Keys) {
		if v.InstanceID != "" {
			keys.Add(string(v.InstanceID))
		}
	}))

func getSlot(r state.Reader, k Key, group string, index int) *Slot {
	return slotTable.Get(r, string(k.ProjectID), k.Job, group, state.Ascending(int64(index)))
}

// unchanged returns the slot of a reference, or nil if it has changed.
func unchanged(r state.Reader, p structs.ProjectID, ref instances.SlotRef) *Slot {
	if s := getSlot(r, Key{p, ref.Job}, ref.Group, ref.Index); s != nil && s.ModifyIndex == ref.IfIndex {
		return s
	}
	return nil
}

// Slots iterates over the slots of a job, by group and index.
func Slots(r state.Reader, k Key) iter.Seq[*Slot] {
	return slotTable.Scan(r, "id", string(k.ProjectID), k.Job)
}

// SlotOf returns the slot that has an instance, or nil.
func SlotOf(r state.Reader, id structs.InstanceID) *Slot {
	return slotTable.First(r, "instance", string(id))
}

// align stores a slot as its job wants it, or removes it. A blocked slot gets another try.
func align(tx *state.Txn, j *Job, s Slot) {
	count, _ := j.Count(s.Group)
	kept := s.Index < count && j.Goal != Purged
	switch wanted := kept && j.Goal == Running; {
	case s.InstanceID == "" && !kept:
		deletePorts(tx, s.Ports, j.UpdatedAt)
		slotTable.Delete(tx, s.id()...)
		return
	case s.InstanceID == "" && !wanted:
		s.Status = Status{State: SlotStopped}
	case s.InstanceID == "":
		s.Status = Status{State: SlotPending, Repairs: s.Repairs}
	case !wanted:
		s.Status = Status{State: SlotChanging, Retiring: true}
	case s.Retiring || s.State == SlotBlocked:
		s.Status = Status{State: SlotStarting, Restarts: s.Restarts, Repairs: s.Repairs}
	}
	if old := getSlot(tx, s.Key, s.Group, s.Index); old == nil || old.Status != s.Status ||
		old.InstanceID != s.InstanceID {
		slotTable.Put(tx, &s)
	}
}

// deletePorts deletes ports of a slot, except for those that a user has given to another device.
func deletePorts(tx *state.Txn, ids []structs.PortID, now structs.Time) {
	for _, id := range ids {
		if p := networks.GetPort(tx, id); p != nil && p.DeviceID == "" {
			networks.ReleasePort(tx, p, true, now)
		}
	}
}

// Fill gives a slot a new instance with its ports. It is part of the commands that create instances,
// which must fail after an error.
func Fill(tx *state.Txn, ref instances.SlotRef, ins *instances.Instance, ports []*networks.Port) error {
	old := unchanged(tx, ins.ProjectID, ref)
	if old == nil || old.InstanceID != "" || old.State == SlotStopped || Get(tx, old.Key).Version != ref.Version {
		return errChanged(ref)
	}
	s := *old
	s.InstanceID, s.Version, s.Ports = ins.ID, ref.Version, nil
	s.Status = Status{State: SlotStarting, Repairs: old.Repairs}
	for _, p := range ports {
		networks.OutliveDevice(tx, p)
		s.Ports = append(s.Ports, p.ID)
	}
	deletePorts(tx, old.Ports, ins.CreatedAt) // those that the instance does not use
	slotTable.Put(tx, &s)
	return nil
}

// CheckSlot returns an error if the slot of an instance has changed. ref may be nil.
func CheckSlot(r state.Reader, ref *instances.SlotRef, ins *instances.Instance) error {
	if ref != nil && unchanged(r, ins.ProjectID, *ref) == nil {
		return errChanged(*ref)
	}
	return nil
}

func errChanged(ref instances.SlotRef) error {
	return structs.Changedf("slot %d of group %s has changed", ref.Index, ref.Group)
}

// Gone reports whether an instance is deleted, and no guest of it can run any more. The deletion alone
// proves nothing: it does not wait for a host that is down, and leaves orphans.
func Gone(r state.Reader, id structs.InstanceID) bool {
	ins := instances.GetInstance(r, id)
	if ins != nil && !ins.Deleted() {
		return false
	}
	for o := range instances.OrphansOf(r, id) {
		if h := instances.GetHost(r, o.HostID); h != nil && h.Fence == nil {
			return false
		}
	}
	off := func(id structs.HostID) bool {
		h := instances.GetHost(r, id)
		return h == nil || h.Fence != nil || h.Status == instances.HostDown && h.ProvesOff(ins)
	}
	return ins == nil || !ins.Cleanup || off(ins.HostID) && off(ins.AlsoOn)
}

// SlotUpdate changes one slot. It is skipped if the slot has changed.
type SlotUpdate struct {
	Slot   instances.SlotRef `codec:"s"`
	Status Status            `codec:"st"`
	// Vacate, instead of a status, takes the instance from the slot. It is skipped unless that is Gone.
	Vacate bool `codec:"vac,omitempty"`
}

// SlotsUpdateRequest changes slots of one project.
type SlotsUpdateRequest struct {
	ProjectID structs.ProjectID `codec:"p"`
	Updates   []SlotUpdate      `codec:"u"`
}

// SlotsUpdate records what the leader has found and decided.
var SlotsUpdate = fsm.Register(381, "job-slots-update",
	func(tx *state.Txn, r *SlotsUpdateRequest) (fsm.None, error) {
		for _, u := range r.Updates {
			old := unchanged(tx, r.ProjectID, u.Slot)
			if old == nil {
				continue
			}
			s, j := *old, Get(tx, old.Key)
			if !u.Vacate {
				s.Status = u.Status
				slotTable.Put(tx, &s)
			} else if Gone(tx, s.InstanceID) {
				s.InstanceID = ""
				align(tx, j, s)
				finishPurge(tx, j)
			}
		}
		return fsm.None{}, nil
	}).Since(fsm.FormatJobs)
