package commands

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// OrphanReport records the orphans that a reconciliation has found.
var OrphanReport = fsm.RegisterOnce(181, "orphan-report",
	func(tx *state.Txn, r *instances.OrphanReportRequest) (fsm.None, error) {
		if err := checkSession(tx, r.HostID, r.Epoch); err != nil {
			return fsm.None{}, err
		}
		found := map[structs.InstanceID]bool{}
		for _, g := range r.Guests {
			if o := instances.AsOrphan(tx, r.HostID, g); o != nil {
				found[g.InstanceID] = true
				if o.LeftByMove && instances.GetOrphan(tx, g.InstanceID, r.HostID) == nil {
					lookOver(tx, instances.GetInstance(tx, g.InstanceID).HostID) // it may have the successor
				}
				instances.PutOrphan(tx, o)
			} else if instances.ReplacesOrphan(tx, r.HostID, g) {
				removeOrphansOfMoves(tx, g.InstanceID)
			}
			if ins := instances.GetInstance(tx, g.InstanceID); ins != nil && ins.HostID == r.HostID {
				recordContent(tx, g)
			}
		}
		for _, o := range slices.Collect(instances.OrphansOnHost(tx, r.HostID)) {
			if !found[o.Guest.InstanceID] {
				instances.DeleteOrphan(tx, o.Guest.InstanceID, r.HostID)
			}
		}
		abandonRevertedResizes(tx, r)
		instances.SetReported(tx, r.HostID)
		resumeStarts(tx, r.Now)
		return fsm.None{}, nil
	})

// OrphanRemove has a host destroy an orphan with its disks. The record stays until it has done so.
var OrphanRemove = fsm.RegisterOnce(182, "orphan-remove",
	func(tx *state.Txn, r *instances.OrphanRequest) (fsm.None, error) {
		old, err := findOrphan(tx, r)
		if err != nil {
			return fsm.None{}, err
		}
		if old.Kept != nil {
			return fsm.None{}, removeKept(tx, old)
		}
		if ins := instances.GetInstance(tx, r.InstanceID); ins != nil && !ins.Deleted() && ins.HostID == r.HostID {
			return fsm.None{}, structs.Errorf(structs.KindConflict, "Instance %s is on this host. Adopt this guest "+
				"or another one of the instance first.", ins.ID)
		}
		decided := *old
		decided.LeftByMove = false // the removal no longer depends on a successor
		removeOrphan(tx, &decided)
		return fsm.None{}, nil
	})

func removeOrphan(tx *state.Txn, old *instances.Orphan) {
	o := *old
	o.Remove = true
	instances.PutOrphan(tx, &o)
	lookOver(tx, o.HostID)
}

func findOrphan(tx *state.Txn, r *instances.OrphanRequest) (*instances.Orphan, error) {
	if o := instances.GetOrphan(tx, r.InstanceID, r.HostID); o != nil {
		return o, nil
	}
	return nil, structs.Errorf(structs.KindNotFound, "The host has no orphan %s.", r.InstanceID)
}

// OrphanAdopt changes the state to agree with an orphan. It does not touch the guest, and checks
// neither quota nor capacity, because the guest already exists.
var OrphanAdopt = fsm.RegisterOnce(183, "orphan-adopt", applyOrphanAdopt)

func applyOrphanAdopt(tx *state.Txn, r *instances.OrphanAdoptRequest) (fsm.None, error) {
	o, err := findOrphan(tx, &r.OrphanRequest)
	if err != nil {
		return fsm.None{}, err
	}
	if o.Guest.Power == instances.PowerNoState && o.Guest.MemoryMiB == 0 {
		return fsm.None{}, structs.Errorf(structs.KindConflict,
			"The host has not reported the state of orphan %s: wait until it is back.", r.InstanceID)
	}
	if o.Remove {
		return fsm.None{}, structs.Errorf(structs.KindConflict, "Orphan %s is being removed.", r.InstanceID)
	}
	if instances.GetHost(tx, r.HostID) == nil {
		return fsm.None{}, structs.Errorf(structs.KindConflict, "The host of orphan %s was deleted.", r.InstanceID)
	}
	ins, err := adopter(tx, r)
	if err != nil {
		return fsm.None{}, err
	}
	if err := checkReplacement(tx, ins, o); err != nil {
		return fsm.None{}, err
	}
	slot, err := returnToSlot(tx, ins, o, r.Now)
	if err != nil {
		return fsm.None{}, err
	}
	keepDisplaced(tx, o, r.Now)
	before := holds(tx, ins)
	if err := adoptFlavor(tx, ins, r.FlavorID, o.Guest); err != nil {
		return fsm.None{}, err
	}
	assigned, err := adoptHardware(tx, ins, o)
	if err != nil {
		return fsm.None{}, err
	}
	extras := heldExtras(tx, ins, r.HostID)
	endMigration(tx, ins, r.Now)
	for _, c := range slices.Collect(instances.Claims(tx, ins.ID)) {
		instances.DeleteClaim(tx, ins.ID, c.HostID)
		if c.HostID != r.HostID {
			keepUntilReplaced(tx, c.HostID, instances.Guest{InstanceID: ins.ID})
			keepHardware(tx, c)
		}
		lookOver(tx, c.HostID)
	}
	h := instances.GetHost(tx, r.HostID)
	if extras == nil { // chosen after the old claims have ended, which may have used a sharing provider
		if extras, err = chooseExtras(tx, ins, &ins.Flavor, h); err != nil {
			return fsm.None{}, structs.Errorf(structs.KindConflict,
				"The host cannot give orphan %s what its flavor asks for: %v. Raise the inventory, and try again.",
				ins.ID, err)
		}
	}
	held := share{scheduler.ResourcesWith(&ins.Flavor, assigned), instances.Holdings(nil).With(&ins.Flavor, assigned),
		instances.Extras(nil).With(&ins.Flavor, extras)}
	ins.HostID, ins.Host, ins.Zone, ins.Generation = h.ID, h.Name, h.Zone, max(ins.Generation, o.Guest.Generation)
	if settings.Reached(tx, fsm.FormatGuests) {
		ins.RaiseGeneration(tx) // once the guest is used, it is newer than any backup from before
	}
	ins.VM, ins.Power, ins.Fault = cmp.Or(vmOfPower[o.Guest.Power], instances.VMStopped), o.Guest.Power, nil
	ins.LaunchedAt, ins.UpdatedAt, ins.DeletedAt = cmp.Or(ins.LaunchedAt, r.Now), r.Now, 0
	instances.PutInstance(tx, ins)
	settleQuota(tx, ins, before)
	instances.DeleteOrphan(tx, ins.ID, h.ID)
	instances.PutClaim(tx, &instances.Claim{InstanceID: ins.ID, HostID: h.ID, ProjectID: ins.ProjectID,
		UserID: ins.UserID, Resources: held.resources, Hardware: held.hardware, Generation: ins.Generation,
		Extras: held.extras, Stop: ins.StopOnPartition})
	lookOver(tx, h.ID)
	freeAddresses(tx)
	recordContent(tx, o.Guest)
	if slot == nil {
		return fsm.None{}, nil
	}
	return fsm.None{}, connectSlot(tx, slot, ins, o.Guest.Origin, r.Now)
}

var vmOfPower = map[instances.PowerState]instances.VMState{instances.PowerRunning: instances.VMActive,
	instances.PowerPaused: instances.VMPaused, instances.PowerSuspended: instances.VMSuspended}

// adopter returns a copy of the orphan's instance, or a new instance that holds no quota yet.
func adopter(tx *state.Txn, r *instances.OrphanAdoptRequest) (*instances.Instance, error) {
	old := instances.GetInstance(tx, r.InstanceID)
	if old == nil || old.Deleted() {
		if r.ProjectID == "" || r.FlavorID == "" {
			return nil, structs.Errorf(structs.KindInvalid,
				"The cluster has no instance %s: name a project and a flavor for it.", r.InstanceID)
		}
		return &instances.Instance{ID: r.InstanceID, ProjectID: r.ProjectID, UserID: r.UserID, CreatedAt: r.Now,
			Name: cmp.Or(r.Name, string(r.InstanceID)), Hostname: string(r.InstanceID), DiskConfig: "MANUAL",
			VM: instances.VMDeleted}, nil
	}
	if old.OperationID != "" {
		return nil, structs.Errorf(structs.KindConflict, "Instance %s is busy: wait until operation %s has ended.",
			old.ID, old.OperationID)
	}
	if h := instances.GetHost(tx, old.HostID); h != nil && h.ID != r.HostID && h.Status != instances.HostDown &&
		old.Power == instances.PowerRunning && instances.GetOrphan(tx, old.ID, h.ID) == nil {
		return nil, structs.Errorf(structs.KindConflict, "Instance %s has a running guest on host %s, which the "+
			"adoption would replace. Stop the instance first, or remove the orphan.", old.ID, h.Name)
	}
	return old.Copy(), nil
}

// checkReplacement refuses to replace the guest of ins with an orphan that cannot be reached, or with
// one that could then be started while the replaced guest still runs.
func checkReplacement(tx *state.Txn, ins *instances.Instance, o *instances.Orphan) error {
	from, to := instances.GetHost(tx, ins.HostID), instances.GetHost(tx, o.HostID)
	switch {
	case from == nil || from.ID == to.ID || !settings.Reached(tx, fsm.FormatGuests):
		return nil
	case !to.Reachable():
		return structs.Errorf(structs.KindConflict, "Host %s is down, and the adoption would replace the guest on "+
			"host %s. Wait until it is back.", to.Name, from.Name)
	case from.Status == instances.HostDown && !from.ProvesOff(ins) && o.Guest.Power != instances.PowerRunning:
		return structs.Errorf(structs.KindConflict, "The guest of instance %s may still run on host %s. Fence that "+
			"host first: see `kilonova host fence`.", ins.ID, from.Name)
	}
	return nil
}

// adoptFlavor sets the flavor, unless id is "", and checks that it has the size of the guest.
func adoptFlavor(tx *state.Txn, ins *instances.Instance, id structs.FlavorID, g instances.Guest) error {
	if id != "" {
		f := instances.GetFlavor(tx, id)
		if f == nil {
			return structs.Errorf(structs.KindInvalid, "Flavor %s could not be found.", id)
		}
		ins.Flavor = *f.Copy()
		ins.Flavor.Projects = nil
	}
	if g.VCPUs != 0 && (g.VCPUs != int64(ins.Flavor.VCPUs) || g.MemoryMiB != ins.Flavor.MemoryMiB) {
		return structs.Errorf(structs.KindInvalid, "The guest has %d VCPUs and %d MiB of memory: name a flavor of "+
			"that size.", g.VCPUs, g.MemoryMiB)
	}
	return nil
}

// requireNoOrphan refuses an operation that could start a second guest beside an orphan, or replace
// the orphan on its host.
func requireNoOrphan(tx *state.Txn, ins *instances.Instance, t *operation.Table) error {
	if t.Steps[0].Name == instances.StepStop {
		return nil
	}
	if err := requireNoRival(tx, ins, t); err != nil {
		return err
	}
	for o := range instances.OrphansOf(tx, ins.ID) {
		h := instances.GetHost(tx, o.HostID)
		// forced_down overrules a host that lies. A guest that the cluster has sent there is no lie, and may
		// run until the host's lease has ended.
		sentThere := (o.Remove || o.LeftByMove) && h.Status != instances.HostDown &&
			settings.Reached(tx, fsm.FormatGroups)
		if h.ID != ins.HostID && !sentThere && (h.ForcedDown || o.LeftByMove && h.Fence != nil) {
			continue
		}
		beingRemoved := o.Remove && o.Guest.Generation == ins.Generation
		mayBeInUse := o.Guest.Generation == ins.Generation && ins.FromBackup(tx)
		if o.LeftByMove {
			beingRemoved, mayBeInUse = o.Remove && orphanMayRun(o, ins), orphanMayRun(o, ins)
		}
		if beingRemoved {
			return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s until another host has removed its "+
				"orphaned guest: see `kilonova host orphans`.", t.Action, ins.ID)
		}
		if o.Guest.Generation > ins.Generation || mayBeInUse || operation.Places(t.Kind) {
			return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s while it has an orphaned guest. An "+
				"administrator must adopt or remove that first: see `kilonova host orphans`.", t.Action, ins.ID)
		}
	}
	return nil
}
