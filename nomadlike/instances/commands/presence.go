package commands

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/operation"
	"github.com/kilonova-cloud/kilonova/nomadlike/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// This file has one rule: unless its instance is deleted, a guest is destroyed only if its successor
// is known to exist. trackPresence keeps that knowledge in the claims. A guest is destroyed either
// by a step, which requireSuccessor guards, or after the end of its claim, which releaseGuest does.

// trackPresence records what an operation may have done to the guests of its instance.
func trackPresence(tx *state.Txn, op *instances.Operation) {
	if operation.Places(op.Kind) && !operation.Moves(op.Kind) || !settings.Reached(tx, fsm.FormatGuests) {
		return // a build or unshelve has no other guest to lose
	}
	for _, c := range slices.Collect(instances.Claims(tx, op.InstanceID)) {
		instances.SetPresence(tx, c, operation.Presence(op, c.HostID, c.Presence))
	}
}

// hasGuest reports whether a host is known to have a guest of the instance, and can be reached.
func hasGuest(tx *state.Txn, ins *instances.Instance, id structs.HostID) bool {
	c, h := instances.GetClaim(tx, ins.ID, id), instances.GetHost(tx, id)
	if c == nil || h == nil || h.Status == instances.HostDown || h.ForcedDown || instances.Unreported(tx, id) {
		return false
	}
	reportedMissing := id == ins.HostID && ins.Power == instances.PowerNoState
	return c.Presence == instances.Present && !reportedMissing
}

// requireSuccessor refuses an operation that destroys a guest whose successor may not exist. If the
// successor's host can, op makes it verify that first.
func requireSuccessor(tx *state.Txn, ins *instances.Instance, t *operation.Table, op *instances.Operation) error {
	if !settings.Reached(tx, fsm.FormatGuests) {
		return nil
	}
	if t.FreesClaim {
		return requireShelvedImage(tx, ins, t)
	}
	m := instances.OpenMigration(tx, ins)
	if !t.Ends && !t.ClosesMigration || !m.Open() || m.SourceID == m.DestID {
		return nil
	}
	successor, which, advice := m.DestID, "new", "Revert the resize"
	if t.Reverts {
		successor, which, advice = m.SourceID, "old", "Confirm the resize"
	}
	if !hasGuest(tx, ins, successor) {
		return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s: its %s guest is not known to exist, so "+
			"that could destroy its only guest. %s, or have an administrator reset the state.", t.Action, ins.ID,
			which, advice)
	}
	op.Args.Verify = t.Ends && instances.GetHost(tx, successor).Format >= fsm.FormatGuests
	return nil
}

// requireShelvedImage refuses an offload without the image that replaces the guest.
func requireShelvedImage(tx *state.Txn, ins *instances.Instance, t *operation.Table) error {
	if !ins.HasShelvedImage(tx) {
		return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s: the image of its disk was deleted, so "+
			"its guest is the only copy. Unshelve it, and shelve it again.", t.Action, ins.ID)
	}
	return nil
}

// releaseGuest decides about the guest of a claim that ends while its instance stays on another
// host. Without an orphan's record, the next reconciliation of the claim's host destroys the guest.
// If that host has none, the reconciliation removes the record.
func releaseGuest(tx *state.Txn, ins *instances.Instance, c *instances.Claim) {
	if c.Presence == instances.Absent || !settings.Reached(tx, fsm.FormatGuests) {
		return
	}
	lookOver(tx, c.HostID)
	replaced := hasGuest(tx, ins, ins.HostID)
	if replaced && c.Presence != instances.Candidate || instances.GetOrphan(tx, ins.ID, c.HostID) != nil {
		return
	}
	// A candidate may be running. Its record keeps the instance from starting until it is removed.
	instances.PutOrphan(tx, &instances.Orphan{HostID: c.HostID, Remove: replaced, OfMove: true,
		Guest: instances.Guest{InstanceID: ins.ID, Generation: c.Generation}})
}

// removeOrphansOfMoves has hosts destroy the guests that moves of a deleted instance have left.
func removeOrphansOfMoves(tx *state.Txn, id structs.InstanceID) {
	for _, old := range slices.Collect(instances.OrphansOf(tx, id)) {
		if old.OfMove {
			removeOrphan(tx, old)
		}
	}
}

// mayRunBeside reports whether an orphan may be running while its instance is on another host.
func mayRunBeside(tx *state.Txn, o *instances.Orphan, ins *instances.Instance) bool {
	if !o.OfMove || o.HostID == ins.HostID || instances.GetHost(tx, o.HostID).Fence != nil {
		return false
	}
	if o.Guest.Power == instances.PowerNoState { // not reported yet; a guest that was replaced is off
		return o.Guest.Generation >= ins.Generation
	}
	return o.Guest.Power == instances.PowerRunning || o.Guest.Power == instances.PowerPaused
}
