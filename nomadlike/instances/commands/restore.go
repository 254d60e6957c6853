package commands

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/operation"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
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

// postponedStart is an instance that its host stopped at the end of a lease, and that cannot start
// before all hosts of a restored state have reported. A requested operation cancels it.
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

// AbandonPlacements ends the operations of a restored state that have yet to give their instance a new
// host. The lost history may have completed them: going on could then start a second guest, and undoing
// could destroy the only one. What they have left on the new host becomes an orphan.
func AbandonPlacements(tx *state.Txn) {
	for _, prior := range slices.Collect(instances.ActiveOperations(tx)) {
		ins := instances.GetInstance(tx, prior.InstanceID)
		if !operation.Places(prior.Kind) || prior.OwnerID != "" || ins == nil || ins.OperationID != prior.ID {
			continue
		}
		now, host := prior.UpdatedAt, buildsOn(prior)
		op := operation.Cancel(prior, instances.EndedByRestore, now)
		op.Status, op.ErrorKind = instances.OpFailed, structs.KindUnavailable
		instances.PutOperation(tx, op)
		ins = ins.Copy()
		if host != "" {
			ins.VM, ins.Fault = instances.VMError, fault(tx, prior, op, now)
		}
		settle(tx, ins, prior, op, steps.Abandons, instances.Outcome{}, now)
		ended(tx, op)
		if instances.GetHost(tx, host) != nil { // its report removes the record if it has no guest
			instances.PutOrphan(tx, &instances.Orphan{HostID: host,
				Guest: instances.Guest{InstanceID: ins.ID, Generation: op.Generation}})
		}
	}
}
