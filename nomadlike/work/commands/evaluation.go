package commands

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// PlanApply commits placements, each checked against the newest state: two schedulers may propose
// the same room, one is told no here and tries again.
var PlanApply = fsm.Register(15, "plan-apply",
	func(tx *state.Txn, r *instances.PlanApplyRequest) ([]instances.PlacementResult, error) {
		results := make([]instances.PlacementResult, len(r.Placements))
		settings := settings.GetClusterSettings(tx)
		for i := range r.Placements {
			results[i] = applyPlacement(tx, settings, &r.Placements[i], r.Now)
		}
		return results, nil
	})

func applyPlacement(tx *state.Txn, settings *settings.ClusterSettings, p *instances.Placement,
	now structs.Time) instances.PlacementResult {
	op, ins := instances.GetOperation(tx, p.OperationID), instances.GetInstance(tx, p.InstanceID)
	if op == nil || ins == nil || ins.OperationID != op.ID || op.Status != instances.OpRunning ||
		op.Step != instances.StepPlace {
		endEvaluation(tx, p, instances.EvalFailed, now)
		return instances.PlacementResult{Stale: true, Reason: "the operation no longer wants a place"}
	}
	if p.HostID == "" {
		endEvaluation(tx, p, instances.EvalFailed, now)
		noValidHost(tx, ins, op, p.Explanation, now)
		return instances.PlacementResult{Applied: true}
	}
	h := instances.GetHost(tx, p.HostID)
	if h == nil {
		return instances.PlacementResult{Reason: "host is gone"}
	}
	if ok, why := h.Schedulable(); !ok {
		return instances.PlacementResult{Reason: why}
	}
	if why := moveRefuses(tx, op, h); why != "" {
		return instances.PlacementResult{Reason: why}
	}
	if ins.PinnedZone != "" && ins.PinnedZone != h.Zone && (ins.RequestedHost == "" || operation.Moves(op.Kind)) {
		return instances.PlacementResult{Reason: "the host is no longer in zone " + ins.PinnedZone}
	}
	why := cmp.Or(instances.GroupRefuses(tx, ins, h, moves.BindingHosts), jobs.Refuses(tx, ins.ID, h))
	if why != "" {
		return instances.PlacementResult{Reason: why}
	}
	flavor := cmp.Or(op.Args.NewFlavor, &ins.Flavor)
	if why := scheduler.FlavorRefuses(tx, ins.ID, flavor.ID, h.ID); why != "" {
		return instances.PlacementResult{Reason: why}
	}
	assigned, err := assign(tx, ins, flavor, op, h)
	if assigned != nil {
		err = instances.CheckHardwareKnown(tx, h.ID)
	}
	if err != nil {
		return instances.PlacementResult{Reason: err.Error()}
	}
	extras, err := chooseExtras(tx, ins, flavor, h)
	if err != nil {
		return instances.PlacementResult{Reason: err.Error()}
	}
	want := share{scheduler.ResourcesWith(flavor, assigned), instances.Holdings(nil).With(flavor, assigned),
		instances.Extras(nil).With(flavor, extras)}
	if why := h.UnitsRefuse(want.resources); why != "" {
		return instances.PlacementResult{Reason: why}
	}
	usage := instances.GetHostUsage(tx, h.ID)
	if h.Whole(settings) && usage.Instances > 0 {
		return instances.PlacementResult{Reason: "another placement took the machine"}
	}
	used := usage.Used
	if h.ID == ins.HostID { // a resize where it is
		had := ins.Assignment(tx)
		want = want.with(&ins.Flavor, had, heldExtras(tx, ins, h.ID))
		used = used.Sub(scheduler.ResourcesWith(&ins.Flavor, had))
	}
	if !used.Add(want.resources).Fits(h.Capacity(settings)) {
		return instances.PlacementResult{Reason: "another placement took the room"}
	}
	place(tx, ins.Copy(), op, h, want, now)
	endEvaluation(tx, p, instances.EvalComplete, now)
	return instances.PlacementResult{Applied: true}
}

func place(tx *state.Txn, ins *instances.Instance, op *instances.Operation, h *instances.Host, want share,
	now structs.Time) {
	ins.RaiseGeneration(tx)
	cluster := settings.GetClusterSettings(tx)
	if whole := h.Whole(cluster); whole != op.Args.BareMetal {
		op = op.Copy()
		op.Args.BareMetal = whole
	}
	op = operation.Placed(op, h.ID, ins.Generation, now)
	op.MaxPlacements = cluster.MaxAttempts
	if slot := jobs.SlotOf(tx, ins.ID); slot != nil && cluster.Format >= fsm.FormatOwners {
		op.AtMostOnce = slot.Run > 0 && op.Kind == instances.OpBuild
	}
	step, _ := operation.Lookup(op)
	ins.Task, ins.UpdatedAt = step.Task, now
	switch {
	case !operation.Moves(op.Kind):
		ins.HostID, ins.Host, ins.Zone = h.ID, h.Name, h.Zone
	case operation.Of(op.Kind).FromDown:
		networks.PrepareDevice(tx, ins.ID, h.ID, now)
		volumes.BindInstance(tx, ins.ID, h.ID, now) // fences the old guest before the new one starts
	default:
		ins.PrepareDevices(tx, h.ID, now)
	}
	instances.PutInstance(tx, ins)
	instances.PutOperation(tx, op)
	trackMigration(tx, op, now)
	instances.PutBuildingClaim(tx, &instances.Claim{InstanceID: ins.ID, HostID: h.ID, ProjectID: ins.ProjectID,
		UserID: ins.UserID, Resources: want.resources, Hardware: want.hardware, Extras: want.extras,
		Generation: ins.Generation, OperationID: op.ID, Stop: ins.StopOnPartition})
	trackPresence(tx, op)
	trackBoot(tx, op)
	hostIsLost(tx, op, now)
}

// moveRefuses says why an instance that has a host may not go to h: the state may have changed
// since that was planned. It is scheduler's rule.
func moveRefuses(tx *state.Txn, op *instances.Operation, h *instances.Host) string {
	if !operation.Moves(op.Kind) {
		return ""
	}
	return scheduler.MoveRefuses(scheduler.MoveOf(tx, op), h)
}

// endEvaluation finishes an evaluation. One that has nothing to tell is dropped at once.
func endEvaluation(tx *state.Txn, p *instances.Placement, st instances.EvaluationStatus, now structs.Time) {
	old := instances.GetEvaluation(tx, p.EvaluationID)
	if old == nil {
		return
	}
	if st == instances.EvalComplete && (p.Explanation == nil || len(p.Explanation.Refused) == 0) {
		instances.DeleteEvaluation(tx, old.ID)
		return
	}
	e := *old
	e.Status, e.UpdatedAt, e.Result = st, now, p.Explanation
	instances.PutEvaluation(tx, &e)
}

func noValidHost(tx *state.Txn, ins *instances.Instance, op *instances.Operation, x *instances.Explanation,
	now structs.Time) {
	why, public := NoValidHost(x), refusals(x, false)
	o := instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: op.Attempt, Generation: op.Generation,
		Error: why, ErrorKind: structs.KindNoCapacity}
	if n := len(op.AvoidHosts); n > 0 && op.Error != "" {
		o.Error = fmt.Sprintf("%s (after the build failed on %d of them: %s)", why, n, op.Error)
		public = fmt.Sprintf("%s (After the build failed on %d of them: %s.)", public, n, publicCause(op))
	}
	advance(tx, o, now)
	if got := instances.GetInstance(tx, ins.ID); got != nil && got.Fault != nil &&
		(got.VM == instances.VMError || got.Deleted()) {
		failed, fault := got.Copy(), *got.Fault
		fault.Public = public
		failed.Fault = &fault
		instances.PutInstance(tx, failed)
	}
}

// noHostPublic is Nova's sentence, all that users are told where nothing is known of who refused.
const noHostPublic = "No valid host was found. There are not enough hosts available."

// NoValidHost words why no host was found: Nova's sentence, then how many hosts each filter refused
// and an example.
func NoValidHost(x *instances.Explanation) string {
	if x == nil || x.Hosts == 0 {
		return "No valid host was found. There are no hosts: start a client, and see `kilonova host status`."
	}
	return refusals(x, true)
}

// refusals says how many hosts each filter refused; the examples name hosts and what they have
// free, which is for administrators.
func refusals(x *instances.Explanation, examples bool) string {
	if x == nil || len(x.Refused) == 0 {
		return noHostPublic
	}
	parts := make([]string, len(x.Refused))
	for i, f := range x.Refused {
		parts[i] = fmt.Sprintf("%s refused %d", f.Filter, f.Count)
		if examples {
			parts[i] += " (" + f.Example + ")"
		}
	}
	return fmt.Sprintf("%s Of %d hosts, %s.", noHostPublic, x.Hosts, strings.Join(parts, "; "))
}

// Reap removes finished records.
var Reap = fsm.Register(17, "reap", func(tx *state.Txn, r *instances.ReapRequest) (fsm.None, error) {
	for _, id := range r.Operations {
		if op := instances.GetOperation(tx, id); op != nil && op.Status.Final() {
			instances.DeleteOperation(tx, id)
		}
	}
	for _, id := range r.Evaluations {
		if e := instances.GetEvaluation(tx, id); e != nil && e.Status != instances.EvalPending {
			instances.DeleteEvaluation(tx, id)
		}
	}
	for _, id := range r.Instances {
		if ins := instances.GetInstance(tx, id); ins != nil && ins.Deleted() && !ins.Cleanup {
			instances.KeepUsage(tx, ins)
			instances.DeleteInstance(tx, id)
		}
	}
	for _, id := range r.Migrations {
		if m := instances.GetMigration(tx, id); m != nil && !m.Open() {
			instances.DeleteMigration(tx, id)
		}
	}
	for _, id := range r.Revocations {
		identities.DeleteRevocation(tx, id)
	}
	return fsm.None{}, nil
})
