package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// MaxPlanCount is the largest number of instances in a plan.
const MaxPlanCount = 10_000

// PlanSpec describes instances that are not to be created, and changes of the cluster to assume.
type PlanSpec struct {
	CreateSpec // its name and counts have no effect
	// Count is the number of instances. 0 is a quick check of one instance: it does not count as a
	// simulation, finds no remedies, and fails like Create if a quota is exceeded.
	Count int
	// WithoutHosts take none of the instances, and there are AddHosts more like AddLike. Hosts are names or
	// ids. These fields are for administrators.
	WithoutHosts []string
	AddLike      string
	AddHosts     int
}

// Planned is the answer to a PlanSpec. It names hosts, which only administrators may see.
type Planned struct {
	whatif.Outcome
	Index       uint64            // of the state that was planned on
	Hosts       []*instances.Host // of each instance that fits
	QuotaAllows int               // see instances.QuotaAllows
	Remedies    []whatif.Remedy   // only for administrators
	Partial     bool              // the time ran out
}

// Explain says how many instances fit and where, why the others do not, and what would make them fit.
func (s *Service) Explain(ctx context.Context, caller policy.Caller, spec PlanSpec) (*Planned, error) {
	switch {
	case (len(spec.WithoutHosts) > 0 || spec.AddLike != "" || spec.AddHosts != 0) && !caller.IsAdmin():
		return nil, forbidden("Only administrators may plan with other hosts.")
	case spec.Count < 0 || spec.Count > MaxPlanCount:
		return nil, invalid("invalid count %d (want 1 to %d)", spec.Count, MaxPlanCount)
	case spec.AddHosts < 0 || spec.AddHosts > whatif.MaxAddedHosts || (spec.AddHosts == 0) != (spec.AddLike == ""):
		return nil, invalid("invalid hosts to add (want 1 to %d, and a host that they are like)", whatif.MaxAddedHosts)
	}
	ctx = nomadlike.WithReadScope(ctx)
	rd, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	group, err := s.PlanGroup(ctx, caller, rd, spec.CreateSpec, max(1, spec.Count))
	if err != nil {
		return nil, err
	}
	var p *Planned
	run := func(ctx context.Context, sim *whatif.Simulation) (err error) {
		p, err = explain(ctx, sim, &spec, group, caller.IsAdmin())
		return err
	}
	if spec.Count == 0 {
		err = s.simulate(ctx, run)
	} else {
		err = s.Simulate(ctx, run)
	}
	if err != nil {
		return nil, err
	}
	exhausted := structs.IsKind(p.Refusal, structs.KindQuota) || structs.IsKind(p.Refusal, structs.KindNoCapacity)
	if p.Refusal != nil && p.Placed == 0 && (spec.Count == 0 || !exhausted) {
		return nil, p.Refusal
	}
	return p, nil
}

// PlanGroup checks a request for count instances as Create does, and returns them for a simulation. Ports
// and volumes of external services are left out.
func (s *Service) PlanGroup(ctx context.Context, caller policy.Caller, rd state.Reader, spec CreateSpec,
	count int) (whatif.Group, error) {
	if err := caller.Authorize(RuleCreate, caller.Own()); err != nil {
		return whatif.Group{}, err
	}
	spec.MinCount, spec.MaxCount = 1, int64(count)
	if spec.NetworkChoice == NetworksAuto { // that could create a network
		spec.NetworkChoice = NetworksOnly
	}
	model, err := s.resolve(ctx, caller, rd, &spec)
	if err != nil {
		return whatif.Group{}, err
	}
	connected, err := s.Connector.Connect(ctx, caller, spec.NetworkChoice, spec.Networks, spec.SecurityGroups,
		spec.MaxCount)
	if err != nil {
		return whatif.Group{}, err
	}
	group := whatif.Group{Model: model.Instance, Count: count}
	if connected != nil {
		group.Ports = connected.own
	}
	if _, own := s.Disks.(*clusterVolumes); own && len(model.disks) > 0 {
		group.Disks = func(id structs.InstanceID) []volumes.DiskSpec { return disksFor(model.disks, id) }
	}
	return group, nil
}

func explain(ctx context.Context, sim *whatif.Simulation, spec *PlanSpec, group whatif.Group,
	admin bool) (*Planned, error) {
	rd := sim.State()
	without, err := assume(ctx, sim, spec)
	if err != nil {
		return nil, err
	}
	fork := sim.Fork()
	plan, err := fork.Fit(ctx, group)
	if err != nil {
		return nil, err
	}
	p := &Planned{Outcome: plan.Outcomes[0], Index: rd.Index(), Partial: plan.Partial,
		QuotaAllows: int(instances.QuotaAllows(rd, group.Model, int64(group.Count)))}
	for _, placed := range plan.Placements {
		p.Hosts = append(p.Hosts, instances.GetHost(sim.State(), placed.HostID))
	}
	if admin && spec.Count > 0 && plan.Missing > 0 {
		p.Remedies, err = sim.Remedies(ctx, []whatif.Group{group}, without)
		p.Partial = ctx.Err() != nil
	}
	return p, err
}

// assume changes the hosts of a simulation as the spec says, and returns those that it leaves out.
func assume(ctx context.Context, sim *whatif.Simulation, spec *PlanSpec) (without []*instances.Host, err error) {
	rd := sim.State()
	for _, name := range spec.WithoutHosts {
		h := FindHost(rd, name)
		if h == nil {
			return nil, invalid("Compute host %s could not be found.", name)
		}
		without = append(without, h)
	}
	if spec.AddHosts > 0 {
		like := FindHost(rd, spec.AddLike)
		if like == nil {
			return nil, invalid("Compute host %s could not be found.", spec.AddLike)
		}
		sim.AddHosts(like, spec.AddHosts)
	}
	return without, sim.SetDisabled(ctx, true, without...)
}
