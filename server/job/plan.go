package job

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Plan says what Run would do, and changes nothing. It has the errors of Run, except that a job which
// exceeds a quota only does not fit.
func (s *Service) Plan(ctx context.Context, caller policy.Caller, spec *api.JobSpec) (*api.JobPlan, error) {
	return s.PlanWithCopies(ctx, caller, spec, "")
}

// PlanWithCopies is Plan as if the images that this region lacks had been copied from another one, unless that is "".
func (s *Service) PlanWithCopies(ctx context.Context, caller policy.Caller, spec *api.JobSpec,
	region string) (p *api.JobPlan, err error) {
	if err := caller.Authorize(RulePlan, caller.Own()); err != nil {
		return nil, err
	}
	copies, err := s.missingImages(ctx, caller, spec, region)
	if err != nil {
		return nil, err
	}
	ctx = image.Assume(ctx, copies)
	err = s.Compute.Simulate(nomadlike.WithReadScope(ctx), func(ctx context.Context, sim *whatif.Simulation) error {
		copied, err := simulateCopies(ctx, sim, copies)
		if err != nil {
			return err
		}
		rd := sim.State()
		sub, err := s.prepare(ctx, caller, rd, spec)
		if err != nil {
			return err
		}
		p = s.plan(rd, sub)
		p.Copies = copied
		sim.IgnoreIO() // slots wait for that
		if err := s.rehearse(ctx, caller, sim, sub, p); err != nil && ctx.Err() == nil {
			return err
		}
		p.Partial = ctx.Err() != nil
		p.Fits = p.QuotaError == "" && !p.Partial &&
			!slices.ContainsFunc(p.Groups, func(g api.GroupPlan) bool { return g.Unplaced > 0 })
		return nil
	})
	return p, err
}

// plan returns the part of a plan that needs no simulation.
func (s *Service) plan(rd state.Reader, sub *submission) *api.JobPlan {
	needs := peak(sub.version, sub.groups)
	limits, used := instances.QuotaRoom(rd, sub.job.ProjectID, sub.job.Owner.UserID)
	p := &api.JobPlan{CheckIndex: sub.checkIndex(), Index: rd.Index(), Changes: []api.JobChange{},
		Changed:       sub.isNew() || sub.old.Goal != jobs.Running || sub.version.RunsAtOnce(),
		PeakInstances: used.Instances + needs.Instances, InstanceQuota: limits.Instances}
	if sub.isNew() {
		p.Changes = Changes(sub.present, sub.version)
	}
	if err := s.checkQuota(rd, &sub.job, needs); err != nil {
		p.QuotaError = err.Error()
	}
	for _, g := range sub.groups {
		n := api.GroupPlan{Name: g.Name, Create: g.create, Remove: g.remove, Extra: g.extra, Drifted: len(g.drifted),
			InPlace: len(g.changed[jobs.InPlace]), Resize: len(g.changed[jobs.Resize]),
			Rebuild: len(g.changed[jobs.Rebuild]), Replace: len(g.changed[jobs.Replace])}
		p.Changed = p.Changed || n.InPlace+n.Resize+n.Rebuild+n.Replace > 0
		p.Groups = append(p.Groups, n)
	}
	for _, c := range sub.job.Counts[min(len(sub.job.Counts), len(sub.groups)):] {
		p.Groups = append(p.Groups, api.GroupPlan{Name: c.Group, Remove: c.Slots})
	}
	return p
}

// rehearse commits a submission in a simulation, and brings all groups to their peak. A resized instance
// needs the room of a new one, because it is replaced if it cannot move.
func (s *Service) rehearse(ctx context.Context, caller policy.Caller, sim *whatif.Simulation, sub *submission,
	p *api.JobPlan) error {
	r := sub.request()
	if r.Job.UpdatedAt, r.Job.Counts = s.Compute.Time(), slices.Clone(r.Job.Counts); sub.old != nil {
		r.IfIndex = sub.old.ModifyIndex
	}
	for i := 0; i < len(sub.groups) && !sub.version.Batch; i++ {
		r.Job.Counts[i].Extra = max(r.Job.Counts[i].Extra, sub.groups[i].extra)
	}
	if _, err := jobs.JobPut.Propose(ctx, sim, r); err != nil {
		return err
	}
	j, run := jobs.Get(sim.State(), sub.job.Key), uint64(0)
	if sub.version.Batch {
		if run = sub.job.LastRun + 1; !sub.version.RunsAtOnce() {
			if _, err := jobs.RunStart.Propose(ctx, sim,
				&jobs.RunRequest{Run: jobs.Run{Key: j.Key, Version: j.Version}}); err != nil {
				return err
			}
		}
	}
	for i, g := range sub.groups {
		play := &rehearsal{s, caller, sim, j, run, g, &p.Groups[i]}
		if sub.version.Batch { // its groups can wait for each other
			play.sim = sim.Fork()
		}
		play.fill(ctx, slices.Collect(jobs.GroupSlots(sim.State(), j.Key, run, g.Name))...)
		if err := play.replace(ctx, slices.Concat(g.changed[jobs.Resize], g.changed[jobs.Replace])); err != nil {
			return err
		}
	}
	return nil
}

// rehearsal simulates the deployment or the run of one group.
type rehearsal struct {
	*Service
	caller policy.Caller
	sim    *whatif.Simulation
	job    *jobs.Job
	run    uint64
	group  *survey
	plan   *api.GroupPlan
}

// fill gives instances to the slots that are empty, and counts them in the plan.
func (r *rehearsal) fill(ctx context.Context, slots ...*jobs.Slot) {
	var steps []*step
	for _, slot := range slots {
		if st := (&step{slot: slot, version: r.job.Version}); st.empty() &&
			(r.run == 0 || slot.Index < r.group.Batch.Parallel) {
			steps = append(steps, st)
		}
	}
	r.place(ctx, unprivileged(r.caller), r.sim, steps)
	for _, st := range steps {
		if structs.IsKind(st.err, structs.KindQuota) { // its figures include the simulated instances
			st.err = errors.New("a quota would be exceeded")
		}
		if st.err != nil {
			r.plan.Unplaced, r.plan.Reason = r.plan.Unplaced+1, cmp.Or(r.plan.Reason, st.err.Error())
		}
	}
	if !r.caller.IsAdmin() {
		return
	}
	rd := r.sim.State()
	for _, st := range steps {
		if ins := instances.GetInstance(rd, jobs.GetSlot(rd, r.job.Key, st.ref()).InstanceID); ins != nil {
			if r.plan.Hosts == nil {
				r.plan.Hosts = map[string]int{}
			}
			r.plan.Hosts[ins.Host]++
		}
	}
}

// replace gives slots new instances, one after the other from the highest index.
func (r *rehearsal) replace(ctx context.Context, slots []*jobs.Slot) error {
	slices.SortFunc(slots, func(a, b *jobs.Slot) int { return b.Index - a.Index })
	for _, old := range slots {
		empty, err := vacated(ctx, r.sim, old)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		r.fill(ctx, empty)
	}
	return nil
}
