package commands

import (
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

// HostFence records the proof that a host is off. It counts until the host registers again.
var HostFence = fsm.RegisterOnce(180, "host-fence",
	func(tx *state.Txn, r *instances.HostFenceRequest) (*instances.Host, error) {
		old := instances.GetHost(tx, r.HostID)
		if old == nil {
			return nil, structs.Errorf(structs.KindNotFound, "Host %s could not be found.", r.HostID)
		}
		if old.Status != instances.HostDown || old.StatusAt != r.DownSince {
			return nil, structs.Errorf(structs.KindConflict,
				"Host %s has registered in the meantime: fence it again when it is down.", old.Name)
		}
		h := old.Copy()
		h.Fence, h.UpdatedAt = &r.Fence, r.Fence.At
		instances.PutHost(tx, h)
		resumeStarts(tx, r.Fence.At)
		freeAddresses(tx)
		return h, nil
	})

// recordForcedDown keeps forced_down as the operator's statement that the host is off, which is its
// meaning in Nova.
func recordForcedDown(tx *state.Txn, h *instances.Host, r *instances.HostAdminRequest) {
	switch {
	case !settings.Reached(tx, fsm.FormatTrust):
	case h.ForcedDown && h.Fence == nil:
		h.Fence = &instances.Fence{Method: instances.FenceForcedDown, UserID: r.UserID, At: r.Now}
	case !h.ForcedDown && h.Fence != nil && h.Fence.Method == instances.FenceForcedDown:
		h.Fence = nil
	}
}

// carryFencing sets the fields of a registering host that its client must not choose. old is nil
// for a new host.
func carryFencing(h, old *instances.Host) {
	h.Fence, h.Left = nil, false
	if old != nil && old.ForcedDown && old.Fence != nil { // any other proof has ended
		h.Fence = new(*old.Fence)
		h.Fence.Method = instances.FenceForcedDown
	}
	if old != nil && old.Status != instances.HostDown {
		h.LongestLease = max(h.LongestLease, old.LongestLease)
	}
}

// requireFenced refuses an evacuation while another guest of the instance may run, or makes op stop
// that guest first. The instance's host is down or forced down.
func requireFenced(tx *state.Txn, ins *instances.Instance, op *instances.Operation) error {
	h := instances.GetHost(tx, ins.HostID)
	if h == nil || !settings.Reached(tx, fsm.FormatTrust) {
		return nil
	}
	running := instances.GetOperation(tx, ins.OperationID)
	if running != nil && (op.Args.Automatic || operation.Of(running.Kind).Deletes ||
		running.Step == instances.StepArrive || // the guest could begin to run after it was fenced
		running.DestID != "" && running.DestID != h.ID) {
		return structs.Errorf(structs.KindConflict,
			"Cannot 'evacuate' instance %s while its %s is being done: wait until it has ended.", ins.ID, running.Kind)
	}
	switch alive := h.Status != instances.HostDown; {
	case alive && h.SelfFences:
		op.Args.FenceSource = true
	case alive && (ins.VM != instances.VMStopped || running != nil):
		return structs.Errorf(structs.KindConflict, "Cannot 'evacuate' instance %s: host %s still has a lease, and "+
			"its client or driver is too old to be fenced. Stop the instance, or wait until the lease has ended.",
			ins.ID, h.Name)
	case !h.ProvesOff(ins):
		return structs.Errorf(structs.KindConflict, "Cannot 'evacuate' instance %s: its guest may still run on host "+
			"%[2]s. Power the host off with `kilonova host fence %[2]s`, or state that it is off with `kilonova host "+
			"fence -confirm-off %[2]s` or `openstack compute service set --down %[2]s nova-compute`.", ins.ID, h.Name)
	}
	return nil
}

// offloadsFromFencedHost reports whether an offload can do without the instance's host h, which is down. The
// image has the disk, and the host destroys the guest when it is back. A failed unshelve may have
// started that guest, so the host must be proven off.
func offloadsFromFencedHost(tx state.Reader, h *instances.Host, ins *instances.Instance, t *operation.Table) bool {
	return t.FreesClaim && h != nil && h.ProvesOff(ins) && settings.Reached(tx, fsm.FormatGuests)
}

// outcomeOfHostLoss adapts the outcome that a host is lost to the proof that it is off. With proof, an
// offload succeeds. Without, as when the operator has withdrawn forced_down since an evacuation
// began, the step that was to stop the guest fails.
func outcomeOfHostLoss(tx *state.Txn, op *instances.Operation, o instances.Outcome) instances.Outcome {
	if !o.HostLost {
		return o
	}
	h, ins := instances.GetHost(tx, op.HostID), instances.GetInstance(tx, op.InstanceID)
	switch {
	case h == nil || ins == nil:
	case op.Step == instances.StepFence && !h.ProvesOff(ins):
		o.HostLost, o.Retryable, o.Step, o.Attempt = false, false, op.Step, op.Attempt
		o.Error += "; the guest may still run there, because the host is no longer forced down"
	case offloadsFromFencedHost(tx, h, ins, operation.Of(op.Kind)):
		return instances.Outcome{OperationID: op.ID, Generation: o.Generation, Step: op.Step, Attempt: op.Attempt}
	}
	return o
}

// abandonUnfenced ends an operation whose new guest may continue to run on the lost host h, and
// puts the instance into the state error. It returns false if the operation can go on elsewhere.
func abandonUnfenced(tx *state.Txn, h *instances.Host, o instances.Outcome, now structs.Time) bool {
	prior := instances.GetOperation(tx, o.OperationID)
	if h.StopsGuests() || h.ForcedDown || !operation.Tentative(prior) || !settings.Reached(tx, fsm.FormatTrust) {
		return false
	}
	return abandon(tx, prior, o, "the host's client or driver is too old or unhealthy to stop it", now)
}

// abandonUndiscarded ends a move whose destination has failed for the last time to remove a guest
// that it may have started. It returns false if the operation can go on.
func abandonUndiscarded(tx *state.Txn, prior *instances.Operation, o instances.Outcome, now structs.Time) bool {
	if prior.Step != instances.StepDiscard || o.Error == "" || o.HostLost || !operation.Tentative(prior) ||
		!settings.Reached(tx, fsm.FormatTrust) {
		return false
	}
	failed := failedStep(prior)
	mayBeAhead := wasCancelled(prior) || prior.ErrorKind == structs.KindTimeout // the host did not report the failure
	return (failed == instances.StepBoot || failed == instances.StepSpawn || mayBeAhead) &&
		abandon(tx, prior, o, "the host cannot remove it", now)
}

// abandon ends an operation without starting another guest, and puts the instance into the state
// error. It returns false if the instance no longer has the operation.
func abandon(tx *state.Txn, prior *instances.Operation, o instances.Outcome, why string, now structs.Time) bool {
	ins := instances.GetInstance(tx, prior.InstanceID)
	if ins == nil || ins.OperationID != prior.ID {
		return false
	}
	op := operation.Abandon(prior, o.Error+"; the guest may still run there, because "+why, now)
	instances.PutOperation(tx, op)
	ins = ins.Copy()
	ins.VM, ins.Fault = instances.VMError, fault(tx, prior, op, now)
	settle(tx, ins, prior, op, steps.Abandons, o, now)
	ended(tx, op)
	return true
}

// restartAfterLease starts a guest again that its host stopped at the end of a lease. It returns
// false if the report is to be handled like any other shutdown.
func restartAfterLease(tx *state.Txn, old *instances.Instance, s instances.InstanceSync, now structs.Time) bool {
	if old.VM != instances.VMActive || s.Power != instances.PowerShutdown || interrupts(tx, s) || !s.LeaseEnded {
		return false
	}
	switch h := instances.GetHost(tx, old.HostID); {
	case h.Status == instances.HostDown:
		return true // the host reports the guest again after it has registered
	case old.FromBackup(tx) && instances.AwaitedHost(tx) != nil:
		postponedTable.Put(tx, &postponedStart{InstanceID: old.ID})
		return false
	}
	if !restart(tx, observed(tx, old, s, now), now) {
		return false
	}
	recordSelfStop(tx, old, now)
	return true
}

// recordSelfStop adds the stop of a guest by its host to the actions of the instance. Its time is not
// known, so it comes just before the start.
func recordSelfStop(tx *state.Txn, ins *instances.Instance, now structs.Time) {
	if !settings.Reached(tx, fsm.FormatCertificates) {
		return
	}
	op, at := ownOperation(tx, ins, instances.OpStop, "self-stop"), now.Add(-time.Microsecond)
	op.Args.PriorVM = instances.VMActive
	op.Args.Reason = "The host lost contact with the cluster, or rebooted, and the guest was switched off."
	op.Status, op.Generation = instances.OpSucceeded, ins.Generation
	op.CreatedAt, op.UpdatedAt, op.FinishedAt = at, at, at
	instances.PutOperation(tx, &op)
}

// ownOperation returns an operation that no user has asked for. name makes its id unique in the entry.
func ownOperation(tx *state.Txn, ins *instances.Instance, kind instances.OperationKind,
	name string) instances.Operation {
	id := uuids.Derive(uuids.OID, fmt.Sprintf("%s/%s/%d", ins.ID, name, tx.Index()))
	return instances.Operation{ID: structs.OperationID(id), InstanceID: ins.ID, ProjectID: ins.ProjectID,
		RequestID: "req-" + id, Kind: kind}
}

// restart starts the guest of ins, a copy of a stopped instance. It returns false if it must not.
func restart(tx *state.Txn, ins *instances.Instance, now structs.Time) bool {
	h, start := instances.GetHost(tx, ins.HostID), operation.Of(instances.OpStart)
	if h == nil || h.Status == instances.HostDown || h.ForcedDown || requireNoOrphan(tx, ins, start) != nil ||
		requireNoSwap(tx, ins, start) != nil {
		return false
	}
	op := ownOperation(tx, ins, instances.OpStart, "restart")
	if settings.Reached(tx, fsm.FormatCertificates) {
		op.Args.Reason = "The host is back, and the cluster starts the guest again."
	} else {
		op.UserID = ins.UserID
	}
	op.Args.PriorVM = instances.VMStopped
	_, _ = begin(tx, ins, op, now) // the kind has a table
	return true
}
