package commands

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

// requireReports refuses to start or move an instance of a restored state while a host that may
// have a newer guest of it has not reported.
func requireReports(tx *state.Txn, ins *instances.Instance, t *operation.Table) error {
	if !ins.FromBackup(tx) || t.Steps[0].Name == instances.StepStop {
		return nil
	}
	runs := ins.Power == instances.PowerRunning || ins.Power == instances.PowerPaused
	h := instances.AwaitedHost(tx)
	if h == nil || runs && !instances.Unreported(tx, ins.HostID) && !operation.Places(t.Kind) {
		return nil
	}
	return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s: the cluster's state was restored, and host "+
		"%s may have a newer guest of it. An administrator must start that host, or fence it with "+
		"`kilonova host fence`.", t.Action, ins.ID, h.ID)
}

// requireTakeOver refuses to evacuate an instance that a restored cloud may share with the real one. With ports or
// volumes of external services, the evacuation would fail on its way.
func requireTakeOver(r state.Reader, ins *instances.Instance) error {
	if !backups.AwaitsTakeOver(r) {
		return nil
	}
	external := len(networks.ExternalPorts(r, ins.ID)) + len(slices.Collect(volumes.InstanceExternalDisks(r, ins.ID)))
	if external == 0 && !mayShareDisksInCeph(r, ins) {
		return nil
	}
	return structs.Errorf(structs.KindConflict, "Cannot 'evacuate' instance %s: this cloud was restored, and another "+
		"one may still use its disks or ports. If this is the real cloud, an administrator runs "+
		"`kilonova operator take-over`.", ins.ID)
}

// mayShareDisksInCeph reports whether an instance of a restored state may have its local disks in Ceph. The new host
// would take a snapshot of them, which can shut out the guest of the real cloud. No other work touches the images of
// another cloud: a host changes and removes only those that have its own note.
func mayShareDisksInCeph(r state.Reader, ins *instances.Instance) bool {
	if !ins.FromBackup(r) || !ins.HasLocalDisks() {
		return false
	}
	hosts := []*instances.Host{instances.GetHost(r, ins.HostID)}
	if hosts[0] == nil { // the deleted host may have had the pool of any other
		hosts = slices.Collect(instances.Hosts(r))
	}
	return slices.ContainsFunc(hosts, func(h *instances.Host) bool { return h.KeepsDisksOf(ins) })
}

// postponedStart is an instance that was starting, or that its host stopped at the end of a lease. It
// waits until all hosts of a restored state have reported. A requested operation cancels it.
type postponedStart struct {
	structs.Meta
	InstanceID structs.InstanceID `codec:"i"`
}

var postponedTable = state.NewTable("postponed_starts",
	func(v *postponedStart) []string { return []string{string(v.InstanceID)} })

// resumeStarts begins the postponed starts if no host is awaited any more.
func resumeStarts(tx *state.Txn, now structs.Time) {
	if instances.AwaitedHost(tx) != nil {
		return
	}
	for _, p := range slices.Collect(postponedTable.All(tx)) {
		ins := instances.GetInstance(tx, p.InstanceID)
		if ins != nil && ins.VM == instances.VMStopped && ins.OperationID == "" {
			if h := instances.GetHost(tx, ins.HostID); h != nil && (h.Status == instances.HostDown || h.ForcedDown) {
				continue // until that host is back
			}
			restart(tx, ins.Copy(), now)
		}
		postponedTable.Delete(tx, string(p.InstanceID))
	}
}

// AbandonOperations ends the operations of a restored state without undoing them. The lost history may
// have completed them: going on could then erase a disk that is in use or start a second guest, and
// undoing could destroy the only one.
func AbandonOperations(tx *state.Txn) {
	for _, op := range slices.Collect(instances.ActiveOperations(tx)) {
		ins := instances.GetInstance(tx, op.InstanceID)
		if ins != nil && ins.OperationID == op.ID && !outlastsRestore(op) {
			abandonRestored(tx, ins.Copy(), op)
		}
	}
}

// outlastsRestore reports whether the rest of an operation starts no guest, and removes only what
// has been given up.
func outlastsRestore(op *instances.Operation) bool {
	t := operation.Of(op.Kind)
	return t.Deletes || t.ConnectsPort || t.ReleasesPort || t.Moves != "" && op.OwnerID != ""
}

// abandonRestored fails the operation of ins, a copy. A guest on the host that was to get the
// instance becomes an orphan.
func abandonRestored(tx *state.Txn, ins *instances.Instance, prior *instances.Operation) {
	now, host := prior.UpdatedAt, buildsOn(prior)
	if operation.Of(prior.Kind).Reverts {
		host = prior.SourceID
	}
	claim := instances.GetClaim(tx, ins.ID, host)
	op := operation.Cancel(prior, instances.EndedByRestore, now)
	op.Status, op.ErrorKind = instances.OpFailed, structs.KindUnavailable
	instances.PutOperation(tx, op)
	if host != "" {
		ins.VM, ins.Fault = instances.VMError, fault(tx, prior, op, now)
	}
	settle(tx, ins, prior, op, steps.Abandons, instances.Outcome{Power: ins.Power}, now)
	ended(tx, op)
	if instances.GetHost(tx, host) != nil { // its report removes the record if it has no guest
		instances.PutOrphan(tx, &instances.Orphan{HostID: host,
			Guest: instances.Guest{InstanceID: ins.ID, Generation: op.Generation}})
		if claim != nil && settings.Reached(tx, fsm.FormatCertificates) &&
			instances.GetClaim(tx, ins.ID, host) == nil {
			keepHardware(tx, claim)
		}
	}
	if op.Kind == instances.OpStart {
		postponedTable.Put(tx, &postponedStart{InstanceID: ins.ID})
	}
}

// abandonRevertedResizes ends the restored resizes whose new guest the reporting host lacks. Their
// confirmation would destroy the old guest, which may be the only one. It becomes an orphan.
func abandonRevertedResizes(tx *state.Txn, r *instances.OrphanReportRequest) {
	for _, old := range slices.Collect(instances.InstancesOnHost(tx, r.HostID)) {
		m := instances.RestoredResize(tx, old.ID)
		if m == nil || old.OperationID != "" ||
			slices.ContainsFunc(r.Guests, func(g instances.Guest) bool { return g.InstanceID == old.ID }) {
			continue
		}
		ins, before := old.Copy(), holds(tx, old)
		why := "the resized guest is gone: " + instances.EndedByRestore
		ins.VM, ins.Power, ins.UpdatedAt = instances.VMError, instances.PowerNoState, r.Now
		ins.Fault = &instances.Fault{Code: 500, At: r.Now, Message: why, Public: why}
		if instances.GetHost(tx, m.SourceID) != nil && instances.GetOrphan(tx, ins.ID, m.SourceID) == nil {
			instances.PutOrphan(tx, &instances.Orphan{HostID: m.SourceID,
				Guest: instances.Guest{InstanceID: ins.ID, Generation: ins.Generation}})
		}
		endMigration(tx, ins, r.Now)
		balance(tx, ins, before)
		instances.PutInstance(tx, ins)
		lookOver(tx, m.SourceID)
	}
}
