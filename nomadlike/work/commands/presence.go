package commands

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// This file has one rule: unless its instance is deleted or evacuated, a guest is destroyed only if
// its successor is known to exist. The successor is the guest or image that remains; after a revert or
// an undo, that is the older guest. trackPresence keeps the knowledge in the claims. The rule applies
// wherever a guest can end:
//
//   - by an operation: requireSuccessor
//   - by the undo of a move: abandonToKeepCopy
//   - by the end of its claim: endClaim
//   - by the adoption of another guest: checkReplacement and keepUntilReplaced

func init() { settings.OnFormat(fsm.FormatGuests, derivePresence) }

// derivePresence begins to track the instances of an older format, whose claims all read Present.
func derivePresence(tx *state.Txn) {
	for _, ins := range slices.Collect(instances.AllInstances(tx)) {
		if m := instances.OpenMigration(tx, ins); m != nil {
			trackPresence(tx, instances.GetOperation(tx, m.OperationID))
		}
		if ins.VM == instances.VMShelved {
			for newest := range instances.OperationsOfInstance(tx, ins.ID) {
				if newest.Kind == instances.OpShelveOffload {
					trackPresence(tx, newest)
				}
				break
			}
		}
		trackPresence(tx, instances.GetOperation(tx, ins.OperationID))
	}
}

// trackPresence records what an operation may have done to the guests of its instance. op may be nil.
func trackPresence(tx *state.Txn, op *instances.Operation) {
	if op == nil || operation.Places(op.Kind) && !operation.Moves(op.Kind) {
		return // a build or unshelve has no other guest to lose
	}
	if !settings.Reached(tx, fsm.FormatGuests) {
		return
	}
	for _, c := range slices.Collect(instances.Claims(tx, op.InstanceID)) {
		instances.SetPresence(tx, c, operation.Presence(op, c.HostID, c.Presence))
	}
}

// requireSuccessor refuses an operation that destroys a guest whose successor may not exist. If the
// successor's host can, op makes it verify that first.
func requireSuccessor(tx *state.Txn, ins *instances.Instance, t *operation.Table, op *instances.Operation) error {
	if !settings.Reached(tx, fsm.FormatGuests) {
		return nil
	}
	if t.FreesClaim && !ins.Flavor.RootOnVolume {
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
	h := instances.GetHost(tx, successor)
	op.Args.Verify = t.Ends && h != nil && h.Format >= fsm.FormatGuests
	if p := ins.PresenceOn(tx, successor); p != instances.Present &&
		(p != instances.Unverified || !op.Args.Verify) {
		return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s: its %s guest is not known to exist, so "+
			"that could destroy its only guest. %s, or have an administrator reset the state.", t.Action, ins.ID,
			which, advice)
	}
	return nil
}

// requireShelvedImage refuses an offload without the image that replaces the guest.
func requireShelvedImage(tx *state.Txn, ins *instances.Instance, t *operation.Table) error {
	if !ins.HasShelvedImage(tx) {
		return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s: the image of its disk was deleted, so "+
			"its guest is the only copy. Unshelve it, and shelve it again.", t.Action, ins.ID)
	}
	c := instances.GetClaim(tx, ins.ID, ins.HostID)
	if c != nil && c.Presence == instances.Unverified && ins.Power != instances.PowerNoState &&
		!instances.GetHost(tx, ins.HostID).ForcedDown {
		return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s: the cluster's state was restored, and "+
			"its guest may be newer than the image. Unshelve it, and shelve it again. To give the guest up, force "+
			"its host down first.", t.Action, ins.ID)
	}
	return nil
}

// abandonToKeepCopy ends a cold move instead of undoing it, if the undo would destroy complete disks
// while the source's are out of reach. It returns false if the move can be undone.
func abandonToKeepCopy(tx *state.Txn, prior *instances.Operation, o instances.Outcome, now structs.Time) bool {
	ins := instances.GetInstance(tx, prior.InstanceID)
	if prior.Step != instances.StepBoot || o.HostLost || ins == nil || prior.SourceID == prior.DestID ||
		!settings.Reached(tx, fsm.FormatGuests) || ins.PresenceOn(tx, prior.SourceID) == instances.Present {
		return false
	}
	return abandon(tx, prior, o, "it was kept while the guest on the former host is out of reach", now)
}

// endClaim removes a claim while its instance stays on another host. If an operation has just found
// the successor, the next reconciliation of the claim's host destroys the guest.
func endClaim(tx *state.Txn, ins *instances.Instance, c *instances.Claim) {
	instances.DeleteClaim(tx, ins.ID, c.HostID)
	if c.Presence == instances.Absent || !settings.Reached(tx, fsm.FormatGuests) {
		return
	}
	op := instances.GetOperation(tx, ins.OperationID)
	justFound := op != nil && op.Status != instances.OpCancelled &&
		ins.PresenceOn(tx, ins.HostID) == instances.Present
	if !justFound || c.Presence == instances.Candidate { // a candidate may be running
		keepUntilReplaced(tx, c.HostID, instances.Guest{InstanceID: ins.ID, Generation: c.Generation})
		keepHardware(tx, c)
		lookOver(tx, ins.HostID)
	}
	lookOver(tx, c.HostID)
}

// keepUntilReplaced records a guest whose claim has ended as an orphan, until the instance's host
// reports the successor. If the host has no such guest, its report removes the record, unless
// the guest MayStillArrive.
func keepUntilReplaced(tx *state.Txn, host structs.HostID, g instances.Guest) {
	if instances.GetOrphan(tx, g.InstanceID, host) == nil && settings.Reached(tx, fsm.FormatGuests) {
		instances.PutOrphan(tx, &instances.Orphan{HostID: host, Guest: g, LeftByMove: true})
	}
}

// removeOrphansOfMoves has hosts destroy the guests that moves of an instance have left.
func removeOrphansOfMoves(tx *state.Txn, id structs.InstanceID) {
	for _, old := range slices.Collect(instances.OrphansOf(tx, id)) {
		if old.LeftByMove {
			removeOrphan(tx, old)
		}
	}
}

// orphanMayRun reports whether an orphan may be running while its instance is on another host.
func orphanMayRun(o *instances.Orphan, ins *instances.Instance) bool {
	if o.HostID == ins.HostID {
		return false
	}
	if o.Guest.Power == instances.PowerNoState { // not reported yet; a guest that was replaced is off
		return o.Guest.Generation >= ins.Generation
	}
	return o.Guest.Power == instances.PowerRunning || o.Guest.Power == instances.PowerPaused || o.Guest.Busy
}
