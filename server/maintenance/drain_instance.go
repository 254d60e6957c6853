package maintenance

import (
	"cmp"
	"context"
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// followInstance brings the task of an instance up to date.
func (t *turn) followInstance(k *task) {
	ins := instances.GetInstance(t.rd, structs.InstanceID(k.ID))
	if ins == nil || ins.Deleted() {
		k.become(moves.Done, "")
		k.Host = ""
		return
	}
	k.ins, k.Name, k.ProjectID, k.Host = ins, ins.Name, ins.ProjectID, ins.Host
	here := ins.HostID == t.host.ID || instances.GetClaim(t.rd, ins.ID, t.host.ID) != nil
	if k.State == moves.Stays && (here || k.OperationID != "") || k.State == moves.Moving && !t.moveEnded(k) {
		return
	}
	m := instances.OpenMigration(t.rd, ins)
	// Like a cold migration, a resize waits for its confirmation. That decision is left to its owner.
	unconfirmed := ins.VM == instances.VMResized && m.Open() && m.Type == instances.MigrationCold
	switch {
	case !here:
		k.become(moves.Done, "")
	case unconfirmed && m.SourceID == t.host.ID && ins.OperationID == "" &&
		(t.stop == "" || k.State == moves.Moving && !t.drain.FromBackup(t.rd)):
		k.kind = instances.OpConfirmResize
	case t.stop != "":
		k.become(moves.Stays, t.stop)
	case ins.Occupied(t.rd):
		op := cmp.Or(instances.GetOperation(t.rd, ins.OperationID), &instances.Operation{})
		k.wait("", fmt.Sprintf("it waits for operation %s (%s)", ins.OperationID, op.Kind))
	case unconfirmed && moves.GetDrain(t.rd, m.SourceID).Active() && t.confirms(m):
		k.wait("", "it waits for the drain of host "+m.Source)
	case ins.VM == instances.VMResized && t.jobUpdates(ins):
		k.wait("", "it waits until its job has confirmed or reverted its resize")
	case ins.VM == instances.VMResized && m.Open():
		k.become(moves.Stays, fmt.Sprintf("its %s waits for `kilonova instance resize -confirm` or -revert", m.Type))
	case ins.HostID != t.host.ID:
		k.become(moves.Stays, "an interrupted move has left a claim on the host, until the instance's next operation")
	case t.hostIsDown():
		k.become(moves.Stays, "its host is down")
	default:
		t.chooseMove(k)
	}
}

func (k *task) wait(job, reason string) {
	k.become(moves.Waiting, reason)
	k.Job = job
}

// jobUpdates reports whether the job of an instance is resizing or rebuilding it, and the drain still waits for jobs.
func (t *turn) jobUpdates(ins *instances.Instance) bool {
	slot := jobs.SlotOf(t.rd, ins.ID)
	return slot != nil && slot.Task == jobs.TaskUpdate && !t.overdue
}

// confirms reports whether the drain of a migration's source has not given up on its confirmation.
func (t *turn) confirms(m *instances.Migration) bool {
	it := moves.GetItem(t.rd, m.SourceID, string(m.InstanceID))
	return it == nil || it.State != moves.Stays
}

// moveEnded notes the result of the drain's own operation. It returns false while that is running, and if
// the drain gives up.
func (t *turn) moveEnded(k *task) bool {
	op := instances.GetOperation(t.rd, k.OperationID)
	switch {
	case op == nil:
	case !op.Status.Final():
		return false
	case op.Status == instances.OpSucceeded && op.Kind == instances.OpLiveMigrate:
		k.Moved = moves.Live
	case op.Status == instances.OpSucceeded && op.Kind == instances.OpStop:
	case op.Status == instances.OpSucceeded:
		k.Moved = moves.Cold
	case k.ins.Task == instances.TaskDeleting: // which has ended the move, and empties the host too
	case t.refusedLive(op):
		k.NotLive = failure(op)
	default:
		k.become(moves.Stays, failure(op))
		return false
	}
	return true
}

// refusedLive reports whether the scheduler or the hosts' checks have refused a live migration. One that
// broke off or was aborted is no reason to restart the guest.
func (t *turn) refusedLive(op *instances.Operation) bool {
	m := instances.GetMigration(t.rd, op.MigrationID)
	return op.Kind == instances.OpLiveMigrate && op.Status == instances.OpFailed && m != nil &&
		m.Status == instances.MigrationError
}

// chooseMove decides how an idle instance leaves the host.
func (t *turn) chooseMove(k *task) {
	vm := k.ins.VM
	if vm != instances.VMActive && vm != instances.VMPaused && vm != instances.VMStopped {
		k.become(moves.Stays,
			fmt.Sprintf("an instance in the state %s cannot move (want active, paused or stopped)", vm))
		return
	}
	if err := commands.CheckMemoryCanMove(t.rd, k.ins, "live-migration"); err != nil && vm != instances.VMStopped {
		k.NotLive = err.Error()
	}
	k.become(moves.Pending, "")
	k.Job, k.kind, k.ready = "", instances.OpMigrate, true
	switch slot := jobs.SlotOf(t.rd, k.ins.ID); {
	case vm == instances.VMStopped && slot != nil && slot.Run > 0: // it has ended, and its job deletes it
		t.takeBudget(k, slot)
	case vm == instances.VMStopped:
	case k.NotLive == "":
		k.kind = instances.OpLiveMigrate
	case vm == instances.VMPaused || t.drain.NoRestart:
		k.become(moves.Stays, k.NotLive)
		k.ready = false
	case slot != nil && !k.stored.WaitsForJob() && !t.hasDestination(k.ins):
		k.become(moves.Stays, k.NotLive)
		k.ready = false
	case slot != nil:
		t.takeBudget(k, slot)
	}
}

// hasDestination reports whether a cold move could find a host. No slot leaves its service for one that cannot.
func (t *turn) hasDestination(ins *instances.Instance) bool {
	hosts, err := whatif.New(t.rd, t.now).Destinations(context.Background(), ins, instances.OpMigrate)
	return len(hosts) > 0 || err != nil // the move itself reports the error
}

// takeBudget makes the cold move of a running guest wait for its job.
func (t *turn) takeBudget(k *task, slot *jobs.Slot) {
	reason := "it waits for the budget of job " + slot.Job
	switch {
	case slot.Run > 0:
		reason = fmt.Sprintf("it waits for its end in run %d of job %s", slot.Run, slot.Job)
	case slot.State == jobs.SlotHeld:
		reason += ", and " + slot.Reason
	}
	if k.wait(slot.Job, reason); slot.MayMove() && slot.Leave == t.host.ID {
		k.slot = slot
	}
	k.ready = k.slot != nil || t.overdue
	if slot.Run > 0 && k.ins.VM != instances.VMStopped {
		k.kind = instances.OpStop // after a cold move, its guest would do its work a second time
	}
}

// groupMoves reports whether a member of the instance's server group is on its way to another host. It
// counts on both hosts meanwhile, so the instance might find none.
func (t *turn) groupMoves(ins *instances.Instance) bool {
	if ins.ServerGroupID == "" {
		return false
	}
	for other := range instances.GroupMembers(t.rd, ins.ServerGroupID) {
		if m := instances.OpenMigration(t.rd, other); m.Open() && m.DestID != other.HostID {
			return true
		}
	}
	return false
}

func (t *turn) moveInstance(ctx context.Context, p fsm.Proposer, k *task) error {
	r, it := compute.MoveRequest(t.rd, t.caller(), k.ins, k.kind, t.now), k.Item
	if k.slot != nil {
		r.Slot = new(k.slot.Ref())
	}
	if it.State, it.Reason, it.OperationID = moves.Moving, "", r.Operation.ID; k.kind != instances.OpConfirmResize {
		it.CopyGiB = copyGiB(k.ins, k.kind)
	}
	_, err := commands.DrainStep.Propose(ctx, p,
		&commands.DrainStepRequest{Drain: *t.drain, Items: []moves.Item{it}, Operation: r})
	return err
}
