package commands

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/operation"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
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
