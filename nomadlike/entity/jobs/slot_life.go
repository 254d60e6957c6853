package jobs

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// align stores a slot as its job wants it, or removes it. A blocked slot gets another try.
func align(tx *state.Txn, j *Job, s Slot) {
	c := j.Count(s.Group)
	kept := s.Index < c.Slots+c.Extra && j.Goal != Purged
	wanted := kept && j.Goal == Running
	if s.Run > 0 {
		wanted = s.End == "" && !GetRun(tx, s.Key, s.Run).Cancelled
		kept = wanted
	}
	if !s.IsExtra(j) {
		s.Purpose = Regular
	}
	if s.InstanceID == "" && !kept {
		deletePorts(tx, &s, j.UpdatedAt)
	}
	switch s.Released = s.Released && !wanted; {
	case s.InstanceID == "" && wanted:
		if s.State != SlotPending {
			s.Status = Status{State: SlotPending, Repairs: s.Repairs, Trial: s.Trial, Covered: s.Covered}
		}
	case s.InstanceID == "" && (j.DeletesVolumes() && len(s.Volumes) > 0 || !kept && j.ExternalPorts && !s.Released):
		s.Status = Status{State: SlotChanging, Task: TaskRetire, Repairs: s.Repairs, End: s.End, Failure: s.Failure}
	case s.InstanceID == "" && (j.Goal == Purged || s.Run == 0 && !kept && len(s.Volumes) == 0):
		deleteSlot(tx, &s)
		return
	case s.InstanceID == "" && s.Run > 0:
		s.endInRun()
	case s.InstanceID == "":
		s.Status, s.Version = Status{State: SlotStopped}, 0
	case wanted && s.Task == TaskRetire:
		s.Status, s.Since = Status{State: SlotStarting, Task: TaskAdjust}, tx.Index()
	case !wanted && s.Run == 0 && (s.Task != TaskRetire || j.Goal != Running):
		// If the slot is wanted again before its instance is gone, it still needs what its task was doing.
		s.Wish = max(s.Wish, map[Task]Wish{TaskUpdate: WishCorrection, TaskReplace: WishReplacement}[s.Task])
		s.Status = Status{State: SlotChanging, Task: TaskRetire, Linger: j.Goal == Running && s.lingers()}
	case !wanted && s.Run > 0 && s.End == "":
		s.Status = Status{State: SlotChanging, Task: TaskRetire, Repairs: s.Repairs}
	case s.State == SlotBlocked:
		s.State, s.Reason = SlotChanging, ""
	}
	if old := GetSlot(tx, s.Key, s.Ref()); old == nil || old.Status != s.Status || old.InstanceID != s.InstanceID ||
		len(old.Ports) != len(s.Ports) || len(old.Volumes) != len(s.Volumes) || old.Released != s.Released ||
		old.Purpose != s.Purpose {
		putSlot(tx, &s)
	}
}

// lingers reports whether clients may know the slot's addresses from DNS.
func (s *Slot) lingers() bool { return s.Linger || len(s.Ports) > 0 && s.rank() != networks.RankNone }

// FloatingIPs returns the floating IPs that a slot owns for one of its ports. If another API has deleted the
// port, they lead nowhere.
func (s *Slot) FloatingIPs(r state.Reader, port structs.PortID) []*networks.FloatingIP {
	all := networks.PortFloatingIPs(r, port)
	if networks.GetPort(r, port) == nil {
		all = state.Where(networks.ProjectFloatingIPs(r, s.ProjectID), func(f *networks.FloatingIP) bool {
			return f.HomePortID == port && len(slices.Collect(networks.Forwardings(r, f.ID))) == 0
		})
	}
	return slices.Collect(state.Where(all, func(f *networks.FloatingIP) bool { return f.Description == s.Mark() }))
}

// deletePorts deletes the ports of a slot with its floating IPs, except for those that an instance has.
func deletePorts(tx *state.Txn, s *Slot, now structs.Time) {
	for _, id := range s.Ports {
		p := networks.GetPort(tx, id)
		if p != nil && p.DeviceID != "" {
			continue
		}
		for _, f := range s.FloatingIPs(tx, id) {
			networks.DeleteFloatingIP(tx, f)
		}
		if p != nil {
			networks.ReleasePort(tx, p, true, now)
		}
	}
	s.Ports = nil
}

// takePorts replaces the ports of a slot. Its floating IPs move from a port that goes to the one in its place.
func (s *Slot) takePorts(tx *state.Txn, ports []*networks.Port, now structs.Time) {
	for i, id := range s.Ports[:min(len(s.Ports), len(ports))] {
		old := networks.GetPort(tx, id)
		if (old != nil && old.DeviceID != "") || !keepsGuests(tx) {
			continue
		}
		for _, f := range s.FloatingIPs(tx, id) {
			networks.MoveFloatingIP(tx, f, ports[i].ID, now)
		}
	}
	deletePorts(tx, s, now)
	for _, p := range ports {
		networks.OutliveDevice(tx, p)
		s.Ports = append(s.Ports, p.ID)
	}
}

// Fill gives a slot a new instance with its ports and volumes. It is part of the commands that create
// instances, which must fail after an error.
func Fill(tx *state.Txn, ref instances.SlotRef, ins *instances.Instance, ports []*networks.Port) error {
	old := unchanged(tx, ins.ProjectID, ref)
	if old == nil || old.InstanceID != "" || old.State != SlotPending && old.State != SlotBlocked ||
		old.Task == TaskRetire || GetVersion(tx, old.Key, ref.Version).Group(old.Group) == nil {
		return errChanged(ref)
	}
	if o := old.Rival(tx); o != nil && keepsGuests(tx) {
		return structs.Errorf(structs.KindConflict, "%s", RivalReason(o))
	}
	s, d := *old, CurrentDeployment(tx, Get(tx, old.Key))
	s.InstanceID, s.Version, s.Since, s.ExitCode, s.Log = ins.ID, ref.Version, tx.Index(), nil, nil
	s.Health = Health{Boot: old.Health.Boot + 1}
	s.Purpose = s.nextPurpose(tx)
	if s.Purpose == Cover && old.Version == 0 {
		// Without this, a host that fails again and again would leave any number of volumes.
		if err := s.CheckKeptRoots(tx, ins); err != nil {
			return err
		}
	}
	s.Status = Status{State: SlotStarting, Repairs: old.Repairs, Covered: old.Covered,
		Trial: d.Active() && d.Version == ref.Version}
	if len(old.Ports)+len(old.Volumes) > 0 && s.Run == 0 { // they may be those of another version
		s.Task = TaskAdjust
	}
	s.takePorts(tx, ports, ins.CreatedAt)
	for a := range volumes.InstanceDisks(tx, ins.ID) {
		if a.Disk.Tag != "" && s.Volume(a.Disk.Tag) == "" {
			s.Volumes = append(slices.Clip(s.Volumes),
				SlotVolume{Name: a.Disk.Tag, ID: a.VolumeID, External: a.External})
		}
	}
	putSlot(tx, &s)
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
// proves nothing: it does not wait for a host that is down, and leaves orphans. A host that is forced
// down but still has its lease is not off.
func Gone(r state.Reader, id structs.InstanceID) bool {
	ins := instances.GetInstance(r, id)
	if ins != nil && !ins.Deleted() {
		return false
	}
	for o := range instances.OrphansOf(r, id) {
		if mayRun(r, o) {
			return false
		}
	}
	off := func(id structs.HostID) bool {
		h := instances.GetHost(r, id)
		return h == nil || h.Status == instances.HostDown && h.ProvesOff(ins)
	}
	return ins == nil || !ins.Cleanup || off(ins.HostID) && off(ins.AlsoOn)
}

// vacate takes an instance that is Gone from a slot. The slot forgets the volumes that went with a build
// which found no host, and in a purged job all that are deleted.
func vacate(tx *state.Txn, j *Job, s Slot, u *SlotUpdate) {
	ins := instances.GetInstance(tx, s.InstanceID)
	if s.Avoid = ""; ins != nil && s.Task == TaskReplace && s.Repairs > 0 {
		s.Avoid = ins.HostID
	}
	s.Found = nil
	all := s.Volumes
	s.InstanceID, s.Volumes, s.Wish, s.Leave, s.Released = "", nil, NoWish, "", s.Released || u.Released
	for _, v := range all {
		v.Used = v.Used || ins == nil || !ins.LaunchedAt.IsZero()
		if v.External && !(u.Released && j.DeletesVolumes()) || s.OwnVolume(tx, v.ID) != nil ||
			v.Used && j.Goal != Purged {
			s.Volumes = append(s.Volumes, v)
		}
	}
	align(tx, j, s)
}

// SlotUpdate changes one slot. It is skipped if the slot has changed.
type SlotUpdate struct {
	Slot   instances.SlotRef `codec:"s"`
	Status Status            `codec:"st"`
	Log    []byte            `codec:"log,omitempty"` // replaces the slot's, unless it is empty
	// Vacate, instead of a status, takes the instance from the slot. It is skipped unless that is Gone.
	Vacate bool `codec:"vac,omitempty"`
	// Released adds to Vacate that external services have deleted what goes with the slot.
	Released bool `codec:"rel,omitempty"`
	// Withdraw, instead of a status, gives the slot what its Prior has.
	Withdraw bool `codec:"wd,omitempty"`
}

// SlotsUpdateRequest changes slots of one job.
type SlotsUpdateRequest struct {
	Key
	Updates []SlotUpdate `codec:"u"`
	Now     structs.Time `codec:"now"`
}

// SlotsUpdate records what the leader has found and decided about single slots.
var SlotsUpdate = fsm.Register(381, "job-slots-update",
	func(tx *state.Txn, r *SlotsUpdateRequest) (fsm.None, error) {
		j := Get(tx, r.Key)
		if j == nil {
			return fsm.None{}, nil
		}
		for i := range r.Updates {
			if old := unchanged(tx, r.ProjectID, r.Updates[i].Slot); old != nil && old.Key == r.Key {
				updateSlot(tx, j, *old, &r.Updates[i])
			}
		}
		tidy(tx, j, r.Now)
		return fsm.None{}, nil
	})

func updateSlot(tx *state.Txn, j *Job, s Slot, u *SlotUpdate) {
	switch {
	case u.Vacate:
		if Gone(tx, s.InstanceID) {
			vacate(tx, j, s, u)
		}
		return
	case u.Withdraw:
		if s.Prior != nil {
			s.withdraw(tx)
			putSlot(tx, &s)
		}
		return
	case u.Status.Guest == GuestHealthy && s.Guest != GuestHealthy && (s.InstanceID == "" || !s.Passes(s.Spec(tx))):
		return // the host has reported since
	case s.Task == TaskMove && u.Status.Task != TaskMove:
		s.Leave = ""
	case s.Trial && s.State == SlotAvailable && s.Task != NoTask && u.Status.Task == NoTask:
		s.Health = Health{Boot: s.Health.Boot + 1} // its checks have passed before the changes in place
	}
	if u.Status.Covered && !s.Covered {
		markCovers(tx, &s)
	}
	if s.Status = u.Status; len(u.Log) > 0 {
		s.Log = u.Log
	}
	if s.End != "" && s.InstanceID == "" {
		align(tx, j, s)
		return
	}
	putSlot(tx, &s)
}
