package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// This file has the rules by which log format 2 protects guests. The rule in presence.go replaces
// them. They remain because old logs must give the same state.

func usesFormat2(tx *state.Txn) bool {
	return settings.Reached(tx, fsm.FormatTrust) && !settings.Reached(tx, fsm.FormatGuests)
}

// checkFailedEnd refuses to destroy one guest of a resize after a failed confirmation or revert may
// have destroyed the other. The action destroys the new guest if reverts is set, else the old one.
// Forcing either host down gives up the old guest. The check does not apply to a restored resize,
// which cannot be reverted.
func checkFailedEnd(tx *state.Txn, ins *instances.Instance, action string, reverts bool) error {
	m := instances.OpenMigration(tx, ins)
	if m == nil || ins.VM != instances.VMResized || m.SourceID == m.DestID ||
		m.CreateIndex < state.IndexOffset(tx) || !usesFormat2(tx) {
		return nil
	}
	last := instances.GetOperation(tx, m.OperationID)
	if last == nil || last.Status != instances.OpFailed || operation.Of(last.Kind).Reverts == reverts {
		return nil
	}
	for _, id := range []structs.HostID{m.SourceID, m.DestID} {
		if h := instances.GetHost(tx, id); !reverts && (h == nil || h.ForcedDown) {
			return nil
		}
	}
	return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s: after its failed '%s', that could destroy "+
		"its only guest. Repeat '%[3]s'.", action, ins.ID, operation.Of(last.Kind).Action)
}

// keepPossibleArrival records an orphan on the destination of a failed live migration if neither
// host could say where the guest is. If the destination has no guest, its next reconciliation
// removes the record; a guest that arrives after that gets a new one.
func keepPossibleArrival(tx *state.Txn, ins *instances.Instance, op *instances.Operation) {
	if !op.ArrivalUnknown() || instances.GetHost(tx, op.DestID) == nil || !usesFormat2(tx) {
		return
	}
	instances.PutOrphan(tx, &instances.Orphan{HostID: op.DestID,
		Guest: instances.Guest{InstanceID: ins.ID, Generation: op.Generation}})
}

// discardCutOffMove has the destination of a superseded move remove the guest that it may have
// started. Until then, the orphan keeps the instance from starting on the source.
func discardCutOffMove(tx *state.Txn, ins *instances.Instance) {
	m := instances.OpenMigration(tx, ins)
	if m == nil || m.Open() || m.DestID == ins.HostID || instances.GetHost(tx, m.DestID) == nil ||
		instances.GetOrphan(tx, ins.ID, m.DestID) != nil || !usesFormat2(tx) {
		return
	}
	restored := m.CreateIndex < state.IndexOffset(tx) // the guest there may be a later one
	instances.PutOrphan(tx, &instances.Orphan{HostID: m.DestID, Remove: !restored,
		Guest: instances.Guest{InstanceID: ins.ID, Generation: ins.Generation}})
	lookOver(tx, m.DestID)
}
