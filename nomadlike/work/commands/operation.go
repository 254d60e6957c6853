package commands

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

// OperationCreate starts an operation on an instance; it answers the id of the operation that now
// does what was asked.
var OperationCreate = fsm.Register(14, "operation-create", applyOperationCreate)

func applyOperationCreate(tx *state.Txn, r *instances.OperationCreateRequest) (structs.OperationID, error) {
	if again := instances.GetOperation(tx, r.Operation.ID); again != nil {
		return again.ID, nil // proposed again by someone who did not learn that it was applied
	}
	ins := instances.GetInstance(tx, r.Operation.InstanceID)
	if ins == nil || ins.Deleted() {
		return "", instances.NotFound(r.Operation.InstanceID)
	}
	if r.IfIndex != 0 && r.IfIndex != ins.ModifyIndex {
		return "", nil
	}
	if err := jobs.CheckSlot(tx, r.Slot, ins); err != nil {
		return "", err
	}
	t := operation.Of(r.Operation.Kind)
	if t != nil && t.InPlace != "" && r.Operation.Args.Pin == nil {
		if here := operation.Of(t.InPlace); slices.Contains(here.Allow.VM, ins.VM) {
			t, r.Operation.Kind = here, here.Kind
		}
	}
	if t == nil || t.Creates {
		return "", structs.Errorf(structs.KindInvalid, "there is no operation %q on an existing instance",
			r.Operation.Kind)
	}
	if ins.Locked && !r.Admin && !t.Allow.NoLock {
		return "", locked(ins)
	}
	if err := checkLifecycle(tx, ins, r); err != nil {
		return "", err
	}
	if t.Deletes {
		if err := requireNoMove(tx, ins, t); err != nil {
			return "", err
		}
		return beginDelete(tx, ins, r)
	}
	if deletion, err := checkSoftDelete(tx, ins, t); deletion != "" || err != nil {
		return deletion, err
	}
	if err := checkBackupWork(tx, ins, &r.Operation); err != nil {
		return "", err
	}
	if t.FromDown && confirmsFirst(tx, ins) {
		return confirmForEvacuation(tx, ins, t, r)
	} else if t.FromDown {
		ins = withoutPause(tx, ins)
	}
	if err := cmp.Or(checkReady(tx, ins, t), keepEncrypted(tx, ins, t, r)); err != nil {
		return "", err
	}
	if err := protectGuests(tx, ins, t, &r.Operation); err != nil {
		return "", err
	}
	if t.TakesQuota {
		limits, used := instances.QuotaRoom(tx, ins.ProjectID, ins.UserID)
		if err := quotaError(limits, used, 1, int64(ins.Flavor.VCPUs), ins.Flavor.MemoryMiB); err != nil {
			return "", err
		}
	}
	if t.Prepare != nil {
		ins = ins.Copy()
		t.Prepare(ins, &r.Operation)
	}
	if err := notBusy(tx, ins, t); err != nil {
		return "", err
	}
	supersede(tx, ins, supersededBy(&r.Operation), r.Now)
	if t.ClosesMigration {
		r.Operation.SourceID = otherHost(tx, ins)
	}
	before := holds(tx, ins)
	ins, err := prepareTwo(tx, ins, t, r)
	if err != nil {
		return "", err
	}
	if err := requireSuccessor(tx, ins, t, &r.Operation); err != nil {
		return "", err
	}
	settleQuota(tx, ins, before)
	r.Operation.Args.PriorVM = ins.VM
	if t.ConnectsPort && r.Port != nil {
		ports, err := networks.ConnectDevice(tx, deviceOf(ins), []networks.DevicePort{*r.Port}, r.Now)
		if err != nil {
			return "", err
		}
		r.Operation.Args.PortID = ports[0].ID
	}
	if r.Rebuild != nil {
		if ins, err = prepareRebuild(tx, ins, r); err != nil {
			return "", err
		}
	}
	if r.Image != nil {
		if err := addImage(tx, r); err != nil {
			return "", err
		}
	}
	postponedTable.Delete(tx, string(ins.ID))
	return begin(tx, ins, r.Operation, r.Now)
}

// addImage adds the record of the image that an operation makes.
func addImage(tx *state.Txn, r *instances.OperationCreateRequest) error {
	if images.GetImage(tx, r.Image.ID) != nil {
		return structs.Errorf(structs.KindConflict, "Image ID %s already exists!", r.Image.ID)
	}
	if err := images.WithinImageLimits(r.Image.ProjectID, images.GetImageUsage(tx, r.Image.ProjectID),
		r.ImageLimits, images.Made); err != nil && !r.Image.External {
		return err
	}
	images.PutImageWithKey(tx, r.Image, r.ImageKey)
	return nil
}

// protectGuests refuses an operation that could start a second guest or replace a newer one. It may
// add a step to op, or keep its guest off.
func protectGuests(tx *state.Txn, ins *instances.Instance, t *operation.Table, op *instances.Operation) error {
	if err := cmp.Or(requireNoOrphan(tx, ins, t), requireReports(tx, ins, t), requireNoSwap(tx, ins, t)); err != nil {
		return err
	}
	if t.FromDown {
		if err := requireTakeOver(tx, ins); err != nil {
			return err
		}
		op.Args.StayOff = op.Args.StayOff || ins.Incomplete != nil || op.Args.Restore != nil
		op.Args.KeepDisks = keepsDisks(tx, ins)
		if id := volumes.UnreachableDisk(tx, ins.ID); id != "" {
			return structs.Errorf(structs.KindConflict, "Cannot 'evacuate' instance %s: no host that is up has the "+
				"data of its volume %s. Start the host of that volume again.", ins.ID, id)
		}
		return requireFenced(tx, ins, op)
	}
	if t.Ends || t.ClosesMigration {
		return checkFailedEnd(tx, ins, t.Action, t.Reverts)
	}
	return nil
}

// deviceOf returns an instance as its ports know it.
func deviceOf(ins *instances.Instance) networks.Device {
	return networks.Device{ID: ins.ID, Zone: ins.Zone, Hostname: ins.Hostname, HostID: ins.HostID}
}

// releasePort removes the port of an operation from its instance.
func releasePort(tx *state.Txn, op *instances.Operation, now structs.Time) {
	if p := networks.GetPort(tx, op.Args.PortID); p != nil && p.DeviceID == string(op.InstanceID) {
		networks.ReleasePort(tx, p, op.Args.DeletePort, now)
	}
	networks.DetachExternal(tx, op.InstanceID, op.Args.PortID, string(op.ID), now)
}

// prepareTwo readies the request of an operation with two hosts. It returns a changed copy of the
// instance, or the instance where there is nothing to change.
func prepareTwo(tx *state.Txn, old *instances.Instance, t *operation.Table,
	r *instances.OperationCreateRequest) (*instances.Instance, error) {
	if t.Moves == "" && !t.Ends {
		return old, nil
	}
	ins := old.Copy()
	if t.Ends {
		return ins, prepareEnd(tx, ins, &r.Operation, r.Now)
	}
	return ins, prepareMove(tx, ins, t, r)
}

// notBusy refuses to cut off what runs without a task that the table of states would see, e.g. the
// confirmation of a resize.
func notBusy(tx state.Reader, ins *instances.Instance, t *operation.Table) error {
	running := instances.GetOperation(tx, ins.OperationID)
	// what ends a migration finds that it no longer waits
	if running == nil || running.Status.Final() || ins.Task != instances.TaskNone || t.Allow.AnyTask || t.Ends {
		return nil
	}
	if running.Kind.Yields() && !t.Kind.Yields() {
		return nil
	}
	return instances.Busy(t.Action, running)
}

func locked(ins *instances.Instance) error {
	return structs.Errorf(structs.KindConflict, "Instance %s is locked", ins.ID)
}

// checkReady refuses, in Nova's order, an instance without a host that could do it or in a state
// that does not allow it.
func checkReady(tx state.Reader, ins *instances.Instance, t *operation.Table) error {
	if operation.Places(t.Kind) && !operation.Moves(t.Kind) { // it has no host yet
		return t.Check(ins)
	}
	// a state that does not allow it says more than a host that is missing
	if ins.HostID == "" || ins.VM == instances.VMBuilding {
		if err := t.Check(ins); err != nil {
			return err
		}
	}
	if ins.HostID == "" {
		return structs.Errorf(structs.KindConflict, "Instance %s is not ready: it has no host", ins.ID)
	}
	h := instances.GetHost(tx, ins.HostID)
	switch down := h == nil || h.Status == instances.HostDown || t.FromDown && h.ForcedDown; {
	case down && offloadsFromFencedHost(tx, h, ins, t):
	case down && !t.FromDown && settings.Reached(tx, fsm.FormatOwners):
		return instances.HostIsDown(ins.ID)
	case down && !t.FromDown: // the messages of volumes store this text
		return structs.Errorf(structs.KindConflict, "Instance %s is not ready: its host %s is down", ins.ID, ins.Host)
	case t.FromDown && !down:
		if err := t.Check(ins); err != nil {
			return err
		}
		return structs.Errorf(structs.KindInvalid, "Compute service of %s is still in use.", ins.Host)
	}
	if err := t.Check(ins); err != nil {
		return err
	}
	if !t.FromDown && t.Lacks(h.Methods) != "" {
		return structs.Errorf(structs.KindNotSupported, "The driver %s of the instance's host cannot %s.", h.Driver,
			t.Action)
	}
	return nil
}

// set changes dst when there is a new value.
func set[T any](dst *T, v *T) {
	if v != nil {
		*dst = *v
	}
}

func begin(tx *state.Txn, old *instances.Instance, op instances.Operation,
	now structs.Time) (structs.OperationID, error) {
	yield(tx, old, &op, now)
	if operation.Of(op.Kind).Builds {
		h := instances.GetHost(tx, old.HostID)
		op.Args.BareMetal = h != nil && h.Whole(settings.GetClusterSettings(tx))
	}
	op, err := operation.Begin(op, old.HostID, old.Generation, now)
	if err != nil {
		return "", err
	}
	step, _ := operation.Lookup(&op)
	ins := old.Copy()
	ins.OperationID, ins.Task, ins.UpdatedAt = op.ID, step.Task, now
	instances.PutOperation(tx, &op)
	instances.PutInstance(tx, ins)
	trackMigration(tx, &op, now)
	trackPresence(tx, &op)
	trackBoot(tx, &op)
	hostIsLost(tx, &op, now)
	if operation.Places(op.Kind) {
		instances.PutEvaluation(tx, &instances.Evaluation{ID: derivedEvaluation(&op), InstanceID: ins.ID,
			OperationID: op.ID, Status: instances.EvalPending, CreatedAt: now, UpdatedAt: now})
	}
	return op.ID, nil
}

func supersededBy(next *instances.Operation) string {
	return fmt.Sprintf("superseded by %s %s", next.Kind, next.ID)
}

// supersede cancels what runs on the instance.
func supersede(tx *state.Txn, ins *instances.Instance, why string, now structs.Time) {
	if running := instances.GetOperation(tx, ins.OperationID); running != nil && !running.Status.Final() {
		before, cancelled := holds(tx, ins), operation.Cancel(running, why, now)
		instances.PutOperation(tx, cancelled)
		trackMigration(tx, cancelled, now) // its hosts keep their claims until the instance's next end
		settleQuota(tx, ins, before)
		dropUnfinished(tx, running)
		if operation.Of(running.Kind).ConnectsPort {
			releasePort(tx, running, now)
		}
		settleSnapshots(tx, cancelled, now)
		settleDisks(tx, cancelled, now)
		settleBackup(tx, cancelled)
		if h := buildsOn(running); h != "" {
			instances.AddHostBuilding(tx, h, -1)
		}
	}
	for e := range instances.EvaluationsOfInstance(tx, ins.ID) {
		if e.Status == instances.EvalPending {
			done := *e
			done.Status, done.UpdatedAt = instances.EvalFailed, now
			instances.PutEvaluation(tx, &done)
		}
	}
}

// buildsOn is the host among whose disk-heavy operations an operation that needs a place is
// counted; "" while it has none.
func buildsOn(op *instances.Operation) structs.HostID {
	switch {
	case operation.Moves(op.Kind):
		return op.DestID
	case operation.Places(op.Kind):
		return op.HostID
	}
	return ""
}

// hostIsLost tells an operation whose turn is a host's that is down already.
func hostIsLost(tx *state.Txn, op *instances.Operation, now structs.Time) {
	if op.Status.Final() || op.HostID == "" || op.Step == instances.StepPlace {
		return
	}
	h := instances.GetHost(tx, op.HostID)
	switch {
	case h == nil:
		advance(tx, instances.Outcome{OperationID: op.ID, Generation: op.Generation, HostLost: true,
			ErrorKind: structs.KindUnavailable, Error: "its host is gone"}, now)
	case h.Status == instances.HostDown:
		advance(tx, lost(op, h), now)
	}
}

// beginDelete starts a deletion, or does it at once when no living host holds the guest, or when the
// guest is kept. A delete of what is being deleted is that deletion.
func beginDelete(tx *state.Txn, ins *instances.Instance,
	r *instances.OperationCreateRequest) (structs.OperationID, error) {
	if running := instances.GetOperation(tx, ins.OperationID); running != nil && !running.Status.Final() &&
		operation.Of(running.Kind).Deletes {
		return running.ID, nil
	}
	supersede(tx, ins, "superseded by delete "+string(r.Operation.ID), r.Now)
	r.Operation.Args.PriorVM, r.Operation.SourceID = ins.VM, otherHost(tx, ins)
	ins = ins.Copy()
	keepers, err := keepRepaired(tx, ins, r.Slot, r.Now)
	if err != nil {
		return "", err
	}
	if len(keepers) == 0 && ins.HostID != "" && instances.GetHost(tx, ins.HostID) != nil {
		return begin(tx, ins, r.Operation, r.Now)
	}
	op, err := operation.Begin(r.Operation, ins.HostID, ins.Generation, r.Now)
	if err != nil {
		return "", err
	}
	op.Status, op.FinishedAt = instances.OpSucceeded, r.Now
	instances.PutOperation(tx, &op)
	deleteInstance(tx, ins, keepers, r.Now)
	return op.ID, nil
}

// OperationReport takes in outcomes of steps.
var OperationReport = fsm.Register(16, "operation-report",
	func(tx *state.Txn, r *instances.OperationReportRequest) (fsm.None, error) {
		if r.HostID != "" {
			if err := checkSession(tx, r.HostID, r.Epoch); err != nil {
				return fsm.None{}, err
			}
		}
		for _, o := range r.Outcomes {
			networks.ReportPorts(tx, r.HostID, o.Ports, r.Now)
			if op := instances.GetOperation(tx, o.OperationID); op != nil && (r.HostID == "" || op.HostID == r.HostID) {
				advance(tx, o, r.Now)
			}
		}
		return fsm.None{}, nil
	})

// advance applies one outcome to its operation and does to the instance, its claim and its quota
// what was decided.
func advance(tx *state.Txn, o instances.Outcome, now structs.Time) {
	prior := instances.GetOperation(tx, o.OperationID)
	if prior == nil {
		return
	}
	op, decision := operation.Next(prior, outcomeOfHostLoss(tx, prior, o), now)
	if decision == steps.Stale || decision != steps.Retries && abandonUndiscarded(tx, prior, o, now) ||
		decision == steps.Undoes && abandonToKeepCopy(tx, prior, o, now) {
		return
	}
	applyDecision(tx, prior, op, decision, o, now)
}

// applyDecision stores an operation after an outcome, and changes its instance accordingly.
func applyDecision(tx *state.Txn, prior, op *instances.Operation, decision steps.Decision, o instances.Outcome,
	now structs.Time) {
	instances.PutOperation(tx, op)
	ins := instances.GetInstance(tx, op.InstanceID)
	if ins == nil || ins.OperationID != op.ID {
		return
	}
	trackPresence(tx, op)
	settle(tx, ins.Copy(), prior, op, decision, o, now)
	countBuild(tx, prior, op, decision, o)
	ended(tx, op)
	if op.Status.Final() && op.CreateIndex < state.IndexOffset(tx) {
		lookOver(tx, ins.HostID) // the reconciliation after the restore has skipped the busy instance
	}
	hostIsLost(tx, op, now)
	// A failed detachment is not repeated at once: that would keep the instance busy for ever.
	if op.Status == instances.OpSucceeded || op.Status.Final() && !operation.Of(op.Kind).ReleasesPort {
		detachDeletedPort(tx, ins.ID, now)
	}
	followLifecycle(tx, op, now)
	evacuateConfirmed(tx, op, now)
}

func settle(tx *state.Txn, ins *instances.Instance, prior, op *instances.Operation, d steps.Decision,
	o instances.Outcome, now structs.Time) {
	ins.UpdatedAt = now
	ins.SetMachine(o.Machine)
	before := holds(tx, ins)
	// The migration is that of op, or of a move that op has superseded.
	moved := op.MigrationID != "" || op.Status.Final() && ins.MigrationID != ""
	trackMigration(tx, op, now)
	if op.OwnerID != "" && prior.OwnerID == "" {
		keepEvacuated(tx, ins, op, o, now)
		own(tx, ins, op)
	}
	if op.Status == instances.OpFailed && operation.Of(op.Kind).Deletes {
		discardCutOffMove(tx, ins)
		if settings.Reached(tx, fsm.FormatGuests) { // an instance in error can neither confirm nor revert
			endMigration(tx, ins, now)
		}
	}
	if moved {
		balance(tx, ins, before)
	}
	switch d {
	case steps.Proceeds:
		if step, ok := operation.Lookup(op); ok {
			ins.Task = step.Task
		}
		if op.Step == instances.StepFill {
			markIncomplete(tx, ins, op.Args.Restore)
		}
		instances.PutInstance(tx, ins)
	case steps.Undoes:
		instances.PutInstance(tx, ins) // its task is what it was: the operation goes on
	case steps.Replaces:
		instances.AddHostBuilding(tx, buildsOn(prior), -1)
		if operation.Moves(op.Kind) {
			step, _ := operation.Lookup(op)
			ins.Task = step.Task
		} else {
			instances.DeleteClaim(tx, ins.ID, prior.HostID)
			ins.HostID, ins.Host, ins.Task = "", "", instances.TaskScheduling
		}
		instances.PutInstance(tx, ins)
		instances.PutEvaluation(tx, &instances.Evaluation{ID: derivedEvaluation(op), InstanceID: ins.ID,
			OperationID: op.ID, Status: instances.EvalPending,
			Attempt: len(op.AvoidHosts) + 1, CreatedAt: now, UpdatedAt: now})
	case steps.Completes:
		succeeded(tx, ins, op, o, now)
	case steps.GivesUp:
		failed(tx, ins, prior, op, false, o, now)
	case steps.Abandons:
		failed(tx, ins, prior, op, true, o, now)
	}
	settleSnapshots(tx, op, now)
	if op.Status.Final() {
		trackBoot(tx, op)
		settleDisks(tx, op, now)
		settleBackup(tx, op)
		changeNextDisk(tx, ins.ID, now)
	}
}

// ended has hosts look for what an operation with two of them may have left.
func ended(tx *state.Txn, op *instances.Operation) {
	if ins := instances.GetInstance(tx, op.InstanceID); ins != nil && op.SourceID != "" && op.Status.Final() {
		ins.BindDevices(tx, op.FinishedAt) // ends the bindings to other hosts
		keepPossibleArrival(tx, ins, op)
		tellLeftovers(tx, ins, op)
		halted := slices.ContainsFunc(op.History, func(r instances.StepRecord) bool {
			return r.Step == instances.StepHalt
		})
		if halted && settings.Reached(tx, fsm.FormatGuests) {
			lookOver(tx, op.SourceID) // its guest may be left there, or may be paused
		}
		if op.Args.Automatic && op.Status == instances.OpFailed {
			lookOver(tx, op.SourceID) // a source that has returned starts its guest again
		}
	}
}

// derivedEvaluation names the evaluation of a further placement. It derives from the operation,
// because the state machine may not make up an id.
func derivedEvaluation(op *instances.Operation) structs.EvaluationID {
	return structs.EvaluationID(uuids.Derive(uuids.OID, fmt.Sprintf("%s/%d", op.ID, len(op.AvoidHosts))))
}

func succeeded(tx *state.Txn, ins *instances.Instance, op *instances.Operation, o instances.Outcome, now structs.Time) {
	t := operation.Of(op.Kind)
	if t.Deletes {
		deleteInstance(tx, ins, op.Lost, now)
		return
	}
	if h := buildsOn(op); h != "" {
		instances.AddHostBuilding(tx, h, -1)
	}
	ins.OperationID, ins.Task, ins.Fault = "", instances.TaskNone, nil
	power := ins.Power
	before, shelved := holds(tx, ins), ins.ShelvedImageID
	if t.Done(ins, op, o, now); ins.Power != power {
		ins.PowerReason = ""
	}
	if t.ClosesMigration && ins.MigrationID != "" {
		endMigration(tx, ins, now)
		balance(tx, ins, before)
	} else {
		settleQuota(tx, ins, before)
	}
	if t.FreesClaim {
		instances.DeleteClaim(tx, ins.ID, ins.HostID)
		ins.HostID, ins.Host, ins.Zone = "", "", ""
	}
	if shelved != "" && ins.ShelvedImageID == "" {
		images.DropImage(tx, shelved)
	}
	if t.Rotates {
		rotate(tx, op)
	}
	if t.ReleasesPort {
		releasePort(tx, op, now)
	}
	instances.PutInstance(tx, ins)
	if t.Then != nil {
		follow(tx, ins, op, t.Then(op), now)
	}
}

// follow begins the operation that follows another one at once; "" is none. Its id derives from the
// first operation's, because the state machine must not choose ids. The suffix is part of the log's
// meaning: shelving was the first kind that had a follower.
func follow(tx *state.Txn, ins *instances.Instance, first *instances.Operation, k instances.OperationKind,
	now structs.Time) {
	if k == "" {
		return
	}
	id := structs.OperationID(uuids.Derive(uuids.OID, string(first.ID)+"/offload"))
	next := instances.Operation{ID: id, InstanceID: ins.ID, ProjectID: first.ProjectID, UserID: first.UserID,
		RequestID: first.RequestID, Kind: k}
	next.Args.PriorVM = ins.VM
	if k == instances.OpRestoreBackup {
		next.Args.Restore, next.Args.StayOff = first.Args.Restore, first.Args.StayOff
		if first.Kind == instances.OpEvacuate { // its own StayOff is always set
			next.Args.StayOff = first.Args.PriorVM != instances.VMActive
		}
	}
	if requireSuccessor(tx, ins, operation.Of(k), &next) != nil {
		return
	}
	_, _ = begin(tx, ins, next, now) // the kind has a table
}

// failed ends an operation that did not do what it was to: a build or a delete leaves the instance
// in error with a fault that says what, where and what to do; of a power change the instance keeps
// its state, unless its guest is known to be off. With abandoned the host may still hold something,
// so claim and host stay until a delete.
func failed(tx *state.Txn, ins *instances.Instance, prior, op *instances.Operation, abandoned bool, o instances.Outcome,
	now structs.Time) {
	ins.OperationID, ins.Task = "", instances.TaskNone
	if h := buildsOn(prior); h != "" {
		instances.AddHostBuilding(tx, h, -1)
		if !abandoned && !operation.Moves(op.Kind) {
			instances.DeleteClaim(tx, ins.ID, prior.HostID)
			ins.HostID, ins.Host = "", ""
		}
	}
	dropUnfinished(tx, op)
	keepPriorImage(tx, ins, op, o, now)
	if operation.Creates(op.Kind) && !abandoned && settings.Reached(tx, fsm.FormatCertificates) {
		networks.ReleaseDevice(tx, ins.ID, now) // it can only be deleted
	}
	if operation.Of(op.Kind).ConnectsPort {
		releasePort(tx, op, now)
	}
	if operation.Of(op.Kind).Breaks(prior, o) {
		recountSoftDeleted(tx, ins)
		ins.VM, ins.Fault = instances.VMError, fault(tx, prior, op, now)
	}
	instances.PutInstance(tx, ins)
}

// fault says what failed. Administrators read all of it; users what failed, of which kind the cause
// is and what they can do, without hosts' names and without what a driver says of its host's paths,
// sockets and processes.
func fault(tx *state.Txn, prior, op *instances.Operation, now structs.Time) *instances.Fault {
	f := &instances.Fault{Code: 500, At: now}
	if op.ErrorKind == structs.KindNoCapacity {
		f.Message, f.Public = op.Error, noHostPublic
		return f
	}
	where := ""
	if h := instances.GetHost(tx, prior.HostID); h != nil {
		where = " on host " + h.Name
	}
	advice := "Delete the instance, or see the host's driver and log."
	if operation.Of(op.Kind).Creates {
		advice = "Delete the instance and create it again once the cause is cured."
	}
	step := failedStep(prior)
	f.Message = fmt.Sprintf("%s failed at step %s%s: %s", op.Kind, step, where, op.Error)
	f.Public = fmt.Sprintf("%s failed at step %s: %s. %s", op.Kind, step, publicCause(op), operation.Of(op.Kind).Advice)
	if op.Error == instances.EndedByRestore { // the usual advice could erase a disk that is in use
		advice = "The guest may be intact: have an administrator check it before you rebuild or delete the instance."
		f.Public = fmt.Sprintf("%s has an unknown result, because the cluster's state was restored. %s", op.Kind,
			advice)
	}
	f.Details = fmt.Sprintf("operation %s, attempt %d. %s", op.ID, prior.Attempt, advice)
	return f
}

// publicCause words an error for who asked for the operation. What the request itself made
// impossible is told whole: only its author can put it right.
func publicCause(op *instances.Operation) string {
	if wasCancelled(op) {
		return cancelledCause
	}
	switch op.ErrorKind {
	case structs.KindInvalid, structs.KindNotSupported:
		return strings.TrimRight(op.Error, ". ")
	case structs.KindTimeout:
		return "it took longer than it may"
	case structs.KindUnavailable:
		return "the host or its hypervisor was not available"
	case structs.KindNotFound:
		return "the host misses something that it needs"
	}
	return "the host's hypervisor refused"
}

// failedStep is the step that made the operation fail: while it undoes, not the step that undoes.
func failedStep(op *instances.Operation) instances.StepName {
	if op.Status == instances.OpUndoing {
		for _, r := range slices.Backward(op.History) {
			if !r.Undo {
				return r.Step
			}
		}
	}
	return op.Step
}

// deleteInstance makes the instance deleted and gives back what it held. Its guest may still be on
// hosts that were lost; the record then stays on those hosts' lists until their clients say that
// the guest is gone.
func deleteInstance(tx *state.Txn, old *instances.Instance, left []structs.HostID, now structs.Time) {
	ins, before := old.Copy(), holds(tx, old)
	var hosts []structs.HostID
	for c := range instances.Claims(tx, ins.ID) {
		hosts = append(hosts, c.HostID)
	}
	for _, h := range hosts {
		instances.DeleteClaim(tx, ins.ID, h)
	}
	ins.VM, ins.Task, ins.Power, ins.OperationID, ins.Cleanup = instances.VMDeleted, instances.TaskNone,
		instances.PowerNoState, "", len(left) > 0
	if len(left) > 0 && left[0] != ins.HostID {
		ins.HostID, ins.Host = left[0], ""
		if h := instances.GetHost(tx, left[0]); h != nil {
			ins.Host = h.Name
		}
	}
	if len(left) > 1 {
		ins.AlsoOn = left[1]
	}
	endMigration(tx, ins, now)
	settleQuota(tx, ins, before)
	ins.TerminatedAt, ins.DeletedAt, ins.UpdatedAt = now, now, now
	ins.UserData, ins.Files = nil, nil
	removeOrphansOfMoves(tx, ins.ID)
	if ins.ShelvedImageID != "" {
		images.DropImage(tx, ins.ShelvedImageID)
	}
	jobs.SpareDevices(tx, ins.ID, now)
	holdAddresses(tx, ins, networks.DevicePorts(tx, string(ins.ID))...)
	if ins.Lifecycle.Has(instances.LeavesNothing) {
		volumes.RetireDisks(tx, ins.ID, now)
	}
	instances.PutInstance(tx, ins)
}
