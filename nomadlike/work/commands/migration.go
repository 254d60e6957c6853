package commands

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// prepareMove makes the record of a migration that begins, and takes what its flavor needs more of
// the quota. ins is a copy that it may change.
func prepareMove(tx *state.Txn, ins *instances.Instance, t *operation.Table,
	r *instances.OperationCreateRequest) error {
	op := &r.Operation
	m := &instances.Migration{ID: r.Migration, InstanceID: ins.ID, ProjectID: ins.ProjectID, UserID: op.UserID,
		OperationID: op.ID, Type: t.Moves,
		Status: instances.MigrationAccepted, SourceID: ins.HostID, Source: ins.Host, OldFlavor: ins.Flavor,
		NewFlavor: ins.Flavor, PriorVM: ins.VM,
		CreatedAt: r.Now, UpdatedAt: r.Now}
	if m.ID == "" {
		m.ID = structs.MigrationID(op.ID)
	}
	if f := op.Args.NewFlavor; f != nil {
		m.NewFlavor = *f
		if err := upsizeAllowed(tx, ins, f); err != nil {
			return err
		}
	}
	op.SourceID, op.MigrationID = ins.HostID, m.ID
	ins.MigrationID = m.ID
	if r.DiskConfig != "" {
		ins.DiskConfig = r.DiskConfig
	}
	instances.PutMigration(tx, m)
	return nil
}

// upsizeAllowed refuses a flavor for which the project's quota has no room, in Nova's words: asked
// is what it needs more.
func upsizeAllowed(tx *state.Txn, ins *instances.Instance, f *instances.Flavor) error {
	cores, memory := max(0, int64(f.VCPUs)-int64(ins.Flavor.VCPUs)), max(0, f.MemoryMiB-ins.Flavor.MemoryMiB)
	limits, used := instances.QuotaRoom(tx, ins.ProjectID, ins.UserID)
	limits.Instances = -1
	if cores == 0 {
		limits.Cores = -1
	}
	if memory == 0 {
		limits.MemoryMiB = -1
	}
	return quotaError(limits, used, 1, cores, memory)
}

// prepareEnd points an operation that confirms or reverts at the migration that waits for it.
func prepareEnd(tx *state.Txn, ins *instances.Instance, op *instances.Operation, now structs.Time) error {
	m := instances.OpenMigration(tx, ins)
	if m == nil || m.Status != instances.MigrationFinished {
		return structs.Errorf(structs.KindInvalid, "Instance has not been resized.")
	}
	op.SourceID, op.DestID, op.MigrationID = m.SourceID, m.DestID, m.ID
	if operation.Of(op.Kind).Reverts {
		if m.CreateIndex < state.IndexOffset(tx) && m.SourceID != m.DestID {
			return structs.Errorf(structs.KindConflict, "Cannot 'revertResize' instance %s: the cluster's state was "+
				"restored, and the old guest may be gone. Confirm the resize, and resize again.", ins.ID)
		}
		h := instances.GetHost(tx, m.SourceID)
		if (h == nil || h.Status == instances.HostDown || h.ForcedDown) && settings.Reached(tx, fsm.FormatTrust) {
			return structs.Errorf(structs.KindConflict, "Cannot 'revertResize' instance %s while its former host is "+
				"down: wait until that host is back, or confirm the resize.", ins.ID)
		}
		old := m.OldFlavor
		op.Args.NewFlavor = &old
		ins.RaiseGeneration(tx)
		ins.PrepareDevices(tx, m.SourceID, now)
	}
	return nil
}

// otherHost is where an instance has a claim besides where it is; "" is nowhere.
func otherHost(tx *state.Txn, ins *instances.Instance) structs.HostID {
	for c := range instances.Claims(tx, ins.ID) {
		if c.HostID != ins.HostID {
			return c.HostID
		}
	}
	return ""
}

// own makes the instance its new host's, with the flavor that it has there.
func own(tx *state.Txn, ins *instances.Instance, op *instances.Operation) {
	ins.HostID = op.OwnerID
	if h := instances.GetHost(tx, op.OwnerID); h != nil {
		ins.Host, ins.Zone = h.Name, h.Zone
	}
	if f := op.Args.NewFlavor; f != nil {
		ins.Flavor = *f
	}
	if op.Args.Restore != nil { // the new guest of an evacuation has blank disks
		markIncomplete(tx, ins, op.Args.Restore)
	}
}

// trackMigration writes what the operation's progress means to its migration.
func trackMigration(tx *state.Txn, op *instances.Operation, now structs.Time) {
	old := instances.GetMigration(tx, op.MigrationID)
	if old == nil || old.Status.Final() {
		return
	}
	m := old.Copy()
	switch t := operation.Of(op.Kind); op.Status {
	case instances.OpSucceeded:
		m.Status = t.MigrationDone
		if m.Status == instances.MigrationDone && !slices.Contains(op.Lost, op.SourceID) && !op.Args.KeepDisks {
			m.Status = instances.MigrationCompleted
		}
	case instances.OpFailed:
		m.Status = operation.MigrationFailed(op)
	case instances.OpCancelled:
		m.Status = instances.MigrationError
	case instances.OpRunning:
		if s, ok := operation.Lookup(op); ok && s.Migration != "" {
			m.Status = s.Migration
		}
	}
	m.OperationID = op.ID
	if operation.Moves(op.Kind) && m.DestID != op.DestID {
		m.DestID, m.Dest, m.DestAddr = op.DestID, "", ""
		if h := instances.GetHost(tx, op.DestID); h != nil {
			m.Dest, m.DestAddr = h.Name, addressOf(h)
		}
	}
	if m.Status != old.Status || m.DestID != old.DestID || m.OperationID != old.OperationID {
		m.UpdatedAt = now
		instances.PutMigration(tx, m)
	}
}

// endMigration closes the open migration of an instance that an administrator's word, or its end,
// takes out of it.
func endMigration(tx *state.Txn, ins *instances.Instance, now structs.Time) {
	m := instances.OpenMigration(tx, ins)
	ins.MigrationID = ""
	if !m.Open() {
		return
	}
	m = m.Copy()
	if m.Status == instances.MigrationFinished && (ins.VM == instances.VMDeleted || ins.VM == instances.VMSoftDeleted) {
		m.Status = instances.MigrationConfirmed // as Nova, which confirms before it deletes
	} else {
		m.Status = instances.MigrationError
	}
	m.UpdatedAt = now
	instances.PutMigration(tx, m)
}

// balance makes the claims of an instance what they should be: the room of its flavor where it is,
// and while its migration is open that of either flavor on the hosts of the migration, the larger
// of both where that is one host. The quota follows; before is what the instance held of it.
func balance(tx *state.Txn, ins *instances.Instance, before quotaHold) {
	if m := instances.OpenMigration(tx, ins); m != nil && !m.Open() {
		ins.MigrationID = ""
	}
	want := map[structs.HostID]share{}
	need := func(h structs.HostID, f *instances.Flavor) {
		if c := instances.GetClaim(tx, ins.ID, h); c != nil {
			want[h] = want[h].with(f, c.Hardware.For(f), c.Extras.For(f))
		}
	}
	need(ins.HostID, &ins.Flavor)
	if m := instances.OpenMigration(tx, ins); m.Open() {
		need(m.SourceID, &m.OldFlavor)
		need(m.DestID, &m.NewFlavor)
	}
	for _, c := range slices.Collect(instances.Claims(tx, ins.ID)) { // in their order, as everything that is written
		r, ok := want[c.HostID]
		switch {
		case !ok:
			endClaim(tx, ins, c)
		case r.resources != c.Resources || len(r.hardware) != len(c.Hardware) || len(r.extras) != len(c.Extras):
			changed := *c
			changed.Resources, changed.Hardware, changed.Extras = r.resources, r.hardware, r.extras
			instances.PutClaim(tx, &changed)
		}
	}
	settleQuota(tx, ins, before)
}

func larger(a, b instances.Resources) instances.Resources {
	return instances.Resources{VCPUs: max(a.VCPUs, b.VCPUs), MemoryMiB: max(a.MemoryMiB, b.MemoryMiB),
		DiskGiB: max(a.DiskGiB, b.DiskGiB)}
}

// quotaHold is what an instance holds of its project's quota.
type quotaHold struct{ instances, cores, memoryMiB int64 }

func holds(tx *state.Txn, ins *instances.Instance) quotaHold {
	n, cores, memory := instances.Holds(tx, ins)
	return quotaHold{n, cores, memory}
}

// settleQuota books the difference between what the instance held and what it holds now.
func settleQuota(tx *state.Txn, ins *instances.Instance, before quotaHold) {
	if after := holds(tx, ins); after != before {
		instances.AddQuotaUsage(tx, ins.ProjectID, after.instances-before.instances, after.cores-before.cores,
			after.memoryMiB-before.memoryMiB)
	}
}

// signalWords are Nova's words for the signals, in its refusals.
var signalWords = map[instances.MigrationSignal]string{instances.SignalAbort: "abort live migration",
	instances.SignalForceComplete: "force_complete"}

// MigrationSignal aborts a live migration, or has it completed at once.
var MigrationSignal = fsm.Register(28, "migration-signal",
	func(tx *state.Txn, r *instances.MigrationSignalRequest) (fsm.None, error) {
		if instances.GetOperation(tx, r.Action.ID) != nil {
			return fsm.None{}, nil
		}
		ins, m := instances.GetInstance(tx, r.InstanceID), instances.GetMigration(tx, r.MigrationID)
		if ins == nil || ins.Deleted() {
			return fsm.None{}, instances.NotFound(r.InstanceID)
		}
		if ins.Locked && !r.Admin {
			return fsm.None{}, locked(ins)
		}
		word := signalWords[r.Signal]
		if r.Signal == instances.SignalForceComplete && ins.VM != instances.VMActive {
			return fsm.None{}, structs.Errorf(structs.KindConflict,
				"Cannot '%s' instance %s while it is in vm_state %s",
				r.Signal, ins.ID, ins.VM)
		}
		if ins.Task != instances.TaskMigrating {
			return fsm.None{}, structs.Errorf(structs.KindConflict,
				"Cannot '%s' instance %s while it is in task_state %s",
				word, ins.ID, cmp.Or(ins.Task, "None"))
		}
		if m == nil || m.InstanceID != ins.ID {
			return fsm.None{}, structs.Errorf(structs.KindNotFound, "Migration %s not found for instance %s",
				r.MigrationID,
				ins.ID)
		}
		op := instances.GetOperation(tx, m.OperationID)
		if op == nil || op.Status.Final() || !slices.Contains(r.Statuses, m.Status) {
			return fsm.None{}, structs.Errorf(structs.KindInvalid,
				"Migration %d state of instance %s is %s. Cannot %s while the migration is in this state.",
				m.Num, ins.ID, m.Status, word)
		}
		recordAction(tx, r.Action, r.Now)
		if op.Status == instances.OpUndoing || op.Signal == instances.SignalAbort {
			return fsm.None{}, nil // it ends without the guest having moved already
		}
		op = op.Copy()
		op.Signal, op.UpdatedAt = r.Signal, r.Now
		instances.PutOperation(tx, op)
		if r.Signal == instances.SignalAbort && op.Step == instances.StepPlace {
			advance(tx, instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: op.Attempt,
				Generation: op.Generation,
				Error:      "it was aborted",
				ErrorKind:  structs.KindConflict}, r.Now)
		}
		return fsm.None{}, nil
	})
