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
	var copied []string
	p, err = s.simulate(image.Assume(ctx, copies), caller,
		func(ctx context.Context, sim *whatif.Simulation) (_ *submission, err error) {
			copied, err = simulateCopies(ctx, sim, copies)
			if err != nil {
				return nil, err
			}
			return s.prepare(ctx, caller, sim.State(), spec)
		})
	if p != nil {
		p.Copies = copied
	}
	return p, err
}

// PlanRevert says what Revert would do, and changes nothing.
func (s *Service) PlanRevert(ctx context.Context, caller policy.Caller, name string,
	number uint64) (*api.JobPlan, error) {
	if err := caller.Authorize(RulePlan, caller.Own()); err != nil {
		return nil, err
	}
	return s.simulate(ctx, caller, func(ctx context.Context, sim *whatif.Simulation) (*submission, error) {
		return s.prepareRevert(ctx, caller, sim.State(), name, number)
	})
}

// simulate returns the plan of the submission that prepare returns.
func (s *Service) simulate(ctx context.Context, caller policy.Caller,
	prepare func(context.Context, *whatif.Simulation) (*submission, error)) (p *api.JobPlan, err error) {
	err = s.Compute.Simulate(nomadlike.WithReadScope(ctx), func(ctx context.Context, sim *whatif.Simulation) error {
		sub, err := prepare(ctx, sim)
		if err != nil {
			return err
		}
		p = s.plan(sim.State(), sub)
		if sub.isNew() {
			p.Changes = Changes(caller, sub.present, sub.version)
		}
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
	if err := s.checkQuota(rd, &sub.job, needs); err != nil {
		p.QuotaError = err.Error()
	}
	for _, g := range sub.groups {
		n := api.GroupPlan{Name: g.Name, Create: g.create, Remove: g.remove, Extra: g.extra, Drifted: len(g.drifted),
			InPlace: len(g.changed[jobs.InPlace]), Resize: len(g.changed[jobs.Resize]),
			Rebuild: len(g.changed[jobs.Rebuild]), Replace: len(g.changed[jobs.Replace])}
		p.Changed = p.Changed || n.InPlace+n.Resize+n.Rebuild+n.Replace > 0 || sub.job.Count(g.Name).Surplus > 0
		p.Groups = append(p.Groups, n)
	}
	for _, c := range sub.job.Counts[min(len(sub.job.Counts), len(sub.groups)):] {
		p.Groups = append(p.Groups, api.GroupPlan{Name: c.Group, Remove: c.Slots})
		p.Changed = true
	}
	return p
}

// rehearse commits a submission in a simulation, and brings all groups to their peak.
func (s *Service) rehearse(ctx context.Context, caller policy.Caller, sim *whatif.Simulation, sub *submission,
	p *api.JobPlan) error {
	r, before := sub.request(), sim.State()
	if r.Job.UpdatedAt, r.Job.Counts = s.Compute.Time(), slices.Clone(r.Job.Counts); sub.old != nil {
		r.IfIndex = sub.old.ModifyIndex
	}
	for i := 0; i < len(sub.groups) && !sub.version.Batch; i++ {
		r.Job.Counts[i].Extra = max(r.Job.Counts[i].Extra, sub.groups[i].extra)
	}
	if _, err := jobs.JobPut.Propose(ctx, sim, r); structs.IsKind(err, structs.KindQuota) { // of its balancers
		p.QuotaError = cmp.Or(p.QuotaError, err.Error())
		return nil
	} else if err != nil {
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
	fork := &preflight{s, unprivileged(caller), sim}
	for i, g := range sub.groups {
		if sub.version.Batch { // its groups can wait for each other
			fork.sim = sim.Fork()
		}
		play := &rehearsal{fork, j, run, g, &p.Groups[i]}
		play.fill(ctx)
		play.change(ctx)
		p.Groups[i].Losses = g.losses
		if caller.IsAdmin() {
			play.countHosts(before)
		}
	}
	planBalancers(p, j, before, sim.State())
	return nil
}

// rehearsal simulates the deployment or the run of one group.
type rehearsal struct {
	*preflight
	job   *jobs.Job
	run   uint64
	group *survey
	plan  *api.GroupPlan
}

// fill gives instances to the slots that are empty. An extra slot without room is left out of the plan if the
// deployment can do without it.
func (r *rehearsal) fill(ctx context.Context) {
	var steps []*step
	count := r.job.Count(r.group.Name)
	for slot := range jobs.GroupSlots(r.sim.State(), r.job.Key, r.run, r.group.Name) {
		st := &step{slot: slot, version: r.job.Version}
		if st.empty() && !count.IsSurplus(slot.Index) && (r.run == 0 || slot.Index < r.group.Batch.Parallel) {
			steps = append(steps, st)
		}
	}
	r.place(ctx, r.caller, r.sim, steps)
	needed := r.group.Update.Canary
	if r.group.Budget.MaxUnavailable.N == 0 {
		needed = max(needed, 1)
	}
	for _, st := range steps {
		switch {
		case st.err == nil:
		case r.run == 0 && st.slot.Index >= count.Slots+needed:
			r.plan.Extra = max(0, r.plan.Extra-1)
		default:
			r.refuse(st.err)
		}
	}
}

// change resizes, rebuilds and replaces slots, one after the other from the highest index.
func (r *rehearsal) change(ctx context.Context) {
	counts := [...]*int{jobs.Resize: &r.plan.Resize, jobs.Rebuild: &r.plan.Rebuild}
	for class := jobs.Resize; class <= jobs.Replace; class++ {
		for _, slot := range slices.Backward(r.group.changed[class]) {
			task, err := r.try(ctx, slot, r.job.Version, tasks[class], r.group.Update.Allow == jobs.Replace)
			switch {
			case ctx.Err() != nil:
				return
			case err != nil:
				r.refuse(err)
			case task != tasks[class]:
				*counts[class]--
				r.plan.Replace++
				r.group.lose(slot, "local disks are lost (replace, because a %s is not possible)", class)
			}
		}
	}
}

func (r *rehearsal) refuse(err error) {
	if structs.IsKind(err, structs.KindQuota) { // its figures include the simulated instances
		err = errors.New("a quota would be exceeded")
	}
	r.plan.Unplaced++
	r.plan.Reason = cmp.Or(r.plan.Reason, err.Error())
}

// countHosts notes the hosts of the instances that the rehearsal has placed since a state.
func (r *rehearsal) countHosts(before state.Reader) {
	rd := r.sim.State()
	for slot := range jobs.GroupSlots(rd, r.job.Key, r.run, r.group.Name) {
		old, ins := instances.GetInstance(before, slot.InstanceID), instances.GetInstance(rd, slot.InstanceID)
		if ins == nil || (old != nil && old.Generation == ins.Generation) {
			continue
		}
		if r.plan.Hosts == nil {
			r.plan.Hosts = map[string]int{}
		}
		r.plan.Hosts[ins.Host]++
	}
}
