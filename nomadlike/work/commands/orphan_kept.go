package commands

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/oldfault"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// This file has one rule: when the cluster gives an instance or a slot blank disks, it keeps the old guest as a kept
// orphan, and records the loss for the owner. That happens in an evacuation, when a job repairs a slot, and
// when an adoption replaces a guest. The guest of a cover is kept too, but no instance has lost its disks then.

func init() {
	settings.OnFormat(fsm.FormatKeeping, keepEarlierEvacuations)
	settings.OnFormat(fsm.FormatKeeping, markOutdatedStores)
}

// markOutdatedStores sets Store.Outdated for the hosts that have registered under an older format.
func markOutdatedStores(tx *state.Txn) {
	for _, h := range slices.Collect(instances.Hosts(tx)) {
		volumes.HostChanged(tx, h.ForVolumes(), h.UpdatedAt)
	}
}

// keepEarlierEvacuations applies the rule to evacuations that have begun under an older format: those that still run,
// and those whose hosts have not returned.
func keepEarlierEvacuations(tx *state.Txn) {
	for _, op := range slices.Collect(instances.ActiveOperations(tx)) {
		ins := instances.GetInstance(tx, op.InstanceID)
		switch {
		case op.Kind != instances.OpEvacuate || ins == nil || !ins.HasDataOnHost():
		case op.OwnerID == "":
			op = op.Copy()
			op.Args.KeepDisks = true
			instances.PutOperation(tx, op)
		default: // the old host has returned, and is already removing the guest
			recordLoss(tx, ins, instances.CauseEvacuation, op.CreateIndex, op.CreatedAt)
		}
	}
	for _, m := range slices.Collect(instances.Migrations(tx)) {
		ins, h := instances.GetInstance(tx, m.InstanceID), instances.GetHost(tx, m.SourceID)
		waits := m.Type == instances.MigrationEvacuation && m.Status == instances.MigrationDone
		if !waits || ins == nil || ins.Deleted() || !ins.HasDataOnHost() ||
			instances.GetClaim(tx, ins.ID, m.SourceID) != nil || instances.GetOrphan(tx, ins.ID, m.SourceID) != nil {
			continue
		}
		keepGuest(tx, ins, m.SourceID, 0, instances.CauseEvacuation, m.UpdatedAt)
		if h == nil || !h.KeepsDisksOf(ins) {
			recordLoss(tx, ins, instances.CauseEvacuation, m.CreateIndex, m.UpdatedAt)
		}
	}
}

// keepsDisks reports whether an evacuation of the instance must keep its old guest.
func keepsDisks(r state.Reader, ins *instances.Instance) bool {
	return ins.HasDataOnHost() && settings.Reached(r, fsm.FormatKeeping) &&
		!oldfault.On(oldfault.EvacuationErases)
}

// keepEvacuated keeps the old guest of an instance whose evacuation has just created the new one.
func keepEvacuated(tx *state.Txn, ins *instances.Instance, op *instances.Operation, o instances.Outcome,
	now structs.Time) {
	if !op.Args.KeepDisks {
		return
	}
	if string(o.Data) == instances.DisksInherited && !ins.Flavor.HardwareInput(ins.ImageProps).HasTPM() {
		return // the new guest has all the data
	}
	var generation uint64
	if c := instances.GetClaim(tx, ins.ID, op.SourceID); c != nil {
		generation = c.Generation
	}
	keepGuest(tx, ins, op.SourceID, generation, instances.CauseEvacuation, now)
	keepOrphansOfMoves(tx, ins, instances.CauseEvacuation, now)
	recordLoss(tx, ins, instances.CauseEvacuation, tx.Index(), now)
}

// keepDisplaced keeps the present guest of an instance whose orphan on another host is being adopted. After a restore
// the orphan may come from an evacuation that the state has forgotten, and then has blank disks.
func keepDisplaced(tx *state.Txn, adopted *instances.Orphan, now structs.Time) {
	ins := instances.GetInstance(tx, adopted.Guest.InstanceID)
	if ins == nil || ins.Deleted() || ins.HostID == adopted.HostID || !keepsDisks(tx, ins) {
		return
	}
	c := instances.GetClaim(tx, ins.ID, ins.HostID)
	missing := c == nil || c.Presence != instances.Present || ins.Power == instances.PowerNoState
	if missing || instances.GetOrphan(tx, ins.ID, ins.HostID) != nil {
		return
	}
	keepGuest(tx, ins, ins.HostID, c.Generation, instances.CauseAdoption, now)
	if adopted.Kept == nil && !adopted.LeftByMove {
		recordLoss(tx, ins, instances.CauseAdoption, tx.Index(), now)
	}
}

// keepOrphansOfMoves keeps the guests that failed moves have left. A guest with blank disks is not their successor.
func keepOrphansOfMoves(tx *state.Txn, ins *instances.Instance, cause instances.Cause, now structs.Time) {
	for _, o := range slices.Collect(instances.OrphansOf(tx, ins.ID)) {
		if o.LeftByMove && !o.Remove {
			keepGuest(tx, ins, o.HostID, o.Guest.Generation, cause, now)
		}
	}
}

// keepGuest records the guest of an instance on a host as a kept orphan. The host stops it at the generation.
func keepGuest(tx *state.Txn, ins *instances.Instance, host structs.HostID, generation uint64, cause instances.Cause,
	now structs.Time) {
	id := uuids.Derive(uuids.OID, fmt.Sprintf("%s/%s/%d", ins.ID, host, tx.Index()))
	kept := &instances.Kept{ID: id, ProjectID: ins.ProjectID, Name: ins.Name, Cause: cause, At: now,
		Generation: ins.Generation, Flavor: ins.Flavor, Ephemerals: ins.EphemeralDisks(), ImageProps: ins.ImageProps,
		ImageSHA512: ins.ImageSHA512, Encrypted: ins.Encrypted()}
	if slot := jobs.SlotOf(tx, ins.ID); slot != nil {
		kept.Name, kept.Job = slot.Name(), slot.Job
	}
	// The owner cannot fetch the disks of a host that is down, so those have no time limit.
	if (cause == instances.CauseRepair || cause == instances.CauseCover) && instances.GetHost(tx, host).Reachable() {
		kept.Until = now.Add(instances.KeptFor)
	}
	o := &instances.Orphan{HostID: host, Kept: kept}
	instances.DeleteOrphan(tx, ins.ID, host)
	instances.PutOrphan(tx, o.WithGuest(tx, instances.Guest{InstanceID: ins.ID, Generation: generation}))
	lookOver(tx, host)
}

// recordLoss tells the owner that an instance has lost its disks at an index of the log.
func recordLoss(tx *state.Txn, ins *instances.Instance, cause instances.Cause, index uint64, now structs.Time) {
	loss := &instances.DiskLoss{InstanceID: ins.ID, Index: index, ProjectID: ins.ProjectID, Name: ins.Name,
		Cause: cause, At: now}
	if slot := jobs.SlotOf(tx, ins.ID); slot != nil {
		loss.Name, loss.Job = slot.Name(), slot.Job
	}
	instances.PutDiskLoss(tx, loss)
}

// keepRepaired is part of the deletion of an instance. If a job deletes the instance in the course of a repair, it
// keeps the guests that have local data, and returns their hosts. These must yet stop the guests. ref is nil if a user
// deletes the instance.
func keepRepaired(tx *state.Txn, ins *instances.Instance, ref *instances.SlotRef,
	now structs.Time) (hosts []structs.HostID, err error) {
	slot := jobs.SlotOf(tx, ins.ID)
	if slot == nil || ins.LaunchedAt.IsZero() {
		return nil, nil
	}
	cause := slot.KeepsLocalDisks(tx, ref)
	if cause == "" {
		return nil, nil
	}
	if ins.HasDataOnHost() && instances.GetHost(tx, ins.HostID) != nil {
		hosts = append(hosts, ins.HostID)
		if other := otherHost(tx, ins); other != "" { // of a resize
			hosts = append(hosts, other)
		}
		ins.RaiseGeneration(tx) // the host refuses a start that is still on its way
	}
	for _, host := range hosts {
		if h := instances.GetHost(tx, host); h.Reachable() && h.Format < fsm.FormatKeeping {
			return nil, structs.Errorf(structs.KindNotSupported, "its host cannot keep its disks: have an "+
				"administrator upgrade the host")
		}
		keepGuest(tx, ins, host, ins.Generation, cause, now)
	}
	if len(hosts) > 0 {
		keepOrphansOfMoves(tx, ins, cause, now)
	}
	if cause == instances.CauseRepair { // the end of a cover gives no instance blank disks
		recordLoss(tx, ins, cause, tx.Index(), now)
	}
	thinOut(tx, slot)
	return hosts, nil
}

// thinOut bounds what the repairs of a slot leave behind. The oldest disks have the data from before the trouble, and
// the newest show its last form. The records between them are removed.
func thinOut(tx *state.Txn, slot *jobs.Slot) {
	// A purged job may have had the same name.
	ofSlot := func(job, name string, m structs.Meta) bool {
		return job == slot.Job && name == slot.Name() && m.CreateIndex > jobs.Get(tx, slot.Key).CreateIndex
	}
	expires := func(o *instances.Orphan) bool {
		return ofSlot(o.Kept.Job, o.Kept.Name, o.Meta) && o.Kept.Until != 0 && !o.Remove
	}
	// The log gives the order, because a clock may have been wrong.
	orphans := slices.SortedStableFunc(state.Where(instances.ProjectKeptOrphans(tx, slot.ProjectID), expires),
		func(a, b *instances.Orphan) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	for _, o := range orphans {
		between := o.Guest.InstanceID != orphans[0].Guest.InstanceID && o.Guest.InstanceID != slot.InstanceID
		if between && !volumes.ReadsKept(tx, o.Kept.ID) {
			removeOrphan(tx, o)
		}
	}
	losses := slices.Collect(state.Where(instances.ProjectDiskLosses(tx, slot.ProjectID),
		func(l *instances.DiskLoss) bool {
			return ofSlot(l.Job, l.Name, l.Meta) && l.Cause == instances.CauseRepair
		}))
	for i := 1; i < len(losses)-1; i++ {
		instances.DeleteDiskLoss(tx, losses[i])
	}
}

// ConfirmKept records that a host has stopped and disconnected a kept orphan.
func ConfirmKept(tx *state.Txn, id structs.InstanceID, host structs.HostID, now structs.Time) {
	old := instances.GetOrphan(tx, id, host)
	if old == nil || old.Kept == nil {
		return
	}
	o := *old
	o.Kept = new(*old.Kept)
	o.Kept.Off, o.Hardware = true, nil
	if o.Guest.Power != instances.PowerNoState {
		o.Guest.Power, o.Guest.Busy = instances.PowerShutdown, false
	}
	instances.PutOrphan(tx, &o)
	if ins := instances.GetInstance(tx, id); ins != nil {
		evacuationComplete(tx, ins, host, now)
		noGuestRunsOn(tx, ins, host)
	}
	freeAddresses(tx)
}

// noGuestRunsOn is cleanedUp for either host of a deleted instance.
func noGuestRunsOn(tx *state.Txn, ins *instances.Instance, host structs.HostID) {
	switch host {
	case ins.HostID:
		cleanedUp(tx, ins)
	case ins.AlsoOn:
		next := ins.Copy()
		next.AlsoOn = ""
		instances.PutInstance(tx, next)
	}
}

// KeptRemoveRequest names a kept orphan by its Kept.ID. It is KindNotFound if there is none, and KindConflict while a
// volume is being created from it.
type KeptRemoveRequest struct {
	ID string `codec:"id"`
	// Expired, unless 0, is the time at which the leader has found the orphan expired. A restore of the state
	// takes its time limit away, and the request then has no effect.
	Expired structs.Time `codec:"x,omitempty"`
}

// KeptRemove has the host of a kept orphan destroy it with its disks.
var KeptRemove = fsm.RegisterOnce(1161, "kept-orphan-remove",
	func(tx *state.Txn, r *KeptRemoveRequest) (fsm.None, error) {
		o := instances.GetKeptOrphan(tx, r.ID)
		switch {
		case o == nil:
			return fsm.None{}, structs.Errorf(structs.KindNotFound, "there are no kept disks %.80q", r.ID)
		case r.Expired != 0 && (o.Kept.Until == 0 || o.Kept.Until > r.Expired):
			return fsm.None{}, nil
		}
		return fsm.None{}, removeKept(tx, o)
	}).Since(fsm.FormatKeeping)

func removeKept(tx *state.Txn, o *instances.Orphan) error {
	switch {
	case volumes.ReadsKept(tx, o.Kept.ID):
		return structs.Errorf(structs.KindConflict, "cannot delete the kept disks of %s, because a volume is being "+
			"created from them: wait until the volume is available", o.Kept.Name)
	case instances.GetHost(tx, o.HostID) == nil:
		instances.DeleteOrphan(tx, o.Guest.InstanceID, o.HostID)
	default:
		removeOrphan(tx, o)
	}
	return nil
}

// LossAcknowledgeRequest names the losses of an instance up to the one with the log index Index. A later loss stays,
// because the owner has not seen it.
type LossAcknowledgeRequest struct {
	InstanceID structs.InstanceID `codec:"i"`
	Index      uint64             `codec:"x"`
}

// LossAcknowledge removes records of losses.
var LossAcknowledge = fsm.Register(1162, "disk-loss-acknowledge",
	func(tx *state.Txn, r *LossAcknowledgeRequest) (fsm.None, error) {
		for _, loss := range slices.Collect(instances.DiskLossesOf(tx, r.InstanceID)) {
			if loss.Index <= r.Index {
				instances.DeleteDiskLoss(tx, loss)
			}
		}
		return fsm.None{}, nil
	}).Since(fsm.FormatKeeping)
