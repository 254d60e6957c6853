package whatif

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// Group is a number of equal instances that do not exist yet.
type Group struct {
	Model *instances.Instance // without an id
	Count int
	Ports []networks.DevicePort // of each instance
	// Disks returns the volumes of one instance, with ids of their own. It may be nil.
	Disks func(structs.InstanceID) []volumes.DiskSpec
	// Slots has the slot of each instance of a job, whose rules then count. It may be nil.
	Slots []instances.SlotRef
}

// Placement is the host of one instance of a group.
type Placement struct {
	Group      int // its position in the arguments of Fit
	InstanceID structs.InstanceID
	HostID     structs.HostID
}

// Outcome says how far a group fits.
type Outcome struct {
	Placed int
	// Decision is that for the first instance without a host, or else for the first instance.
	Decision
	// Refusal is the error with which the cluster would refuse the next instance, such as KindQuota.
	Refusal error
	Best    []scheduler.Weight // the best hosts for the first instance
}

// Plan is the result of Fit.
type Plan struct {
	Placements []Placement // in an order in which the cluster accepts them
	Outcomes   []Outcome   // by group
	Missing    int         // instances without a placement
	Partial    bool        // the context has ended, so more may fit
}

// Fit creates and places the instances of the groups, as far as quotas and hosts allow. They stay in the
// simulation as instances that are being built.
func (s *Simulation) Fit(ctx context.Context, groups ...Group) (*Plan, error) {
	plan, order := &Plan{Outcomes: make([]Outcome, len(groups))}, make([]int, len(groups))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return largestFirst(groups[a].Model, groups[b].Model) })
	for _, i := range order {
		g, o := &groups[i], &plan.Outcomes[i]
		o.Explanation = &instances.Explanation{Hosts: instances.CountHosts(s.State())}
		for ; o.Placed < g.Count; o.Placed++ {
			if plan.Partial = ctx.Err() != nil; plan.Partial {
				break
			}
			before, id := s.State(), structs.InstanceID(s.newID())
			host, err := s.fitOne(ctx, g, id, o)
			if err != nil {
				return nil, err
			}
			if host == "" {
				s.revert(before)
				break
			}
			plan.Placements = append(plan.Placements, Placement{i, id, host})
		}
		plan.Missing += g.Count - o.Placed
	}
	return plan, nil
}

// fitOne creates and places one instance of a group, and returns its host. If the instance does not fit, it
// returns "" and records the reason in o.
func (s *Simulation) fitOne(ctx context.Context, g *Group, id structs.InstanceID, o *Outcome) (structs.HostID, error) {
	if o.Refusal = s.create(ctx, g, id, o.Placed); o.Refusal != nil {
		return "", nil
	}
	req, err := s.request(id)
	if err != nil {
		return "", err
	}
	if o.Placed == 0 {
		planner, err := s.scheduler()
		if err != nil {
			return "", err
		}
		o.Best = planner.Best(req, keptHosts)
	}
	d, err := s.place(ctx, *req)
	if o.Placed == 0 || d.HostID == "" {
		o.Decision = d
	}
	// The placement also chooses the stores of new volumes, so only here can a volume lack room.
	for a := range volumes.InstanceDisks(s.State(), id) {
		if a.Volume(s.State()).Status == volumes.Error {
			o.Refusal = structs.Errorf(structs.KindNoCapacity, "No volume store has room for the next volume.")
			return "", err
		}
	}
	return d.HostID, err
}

func (s *Simulation) create(ctx context.Context, g *Group, id structs.InstanceID, nth int) error {
	ins := *g.Model
	ins.ID = id
	op := s.operation(&ins, instances.OpBuild)
	req := instances.InstanceCreateRequest{Instances: []instances.Instance{ins}, MinCount: 1, Now: s.now,
		Operations: []instances.Operation{op},
		Evaluations: []instances.Evaluation{{ID: structs.EvaluationID(s.newID()), InstanceID: id, OperationID: op.ID,
			Status: instances.EvalPending}}}
	if g.Slots != nil {
		req.Slot = &g.Slots[nth]
	}
	if g.Disks != nil {
		req.Disks = [][]volumes.DiskSpec{g.Disks(id)}
	}
	if len(g.Ports) == 0 {
		_, err := commands.InstanceCreate.Propose(ctx, s, &req)
		return err
	}
	_, err := commands.InstanceConnectedCreate.Propose(ctx, s, commands.WithPorts(&req, g.Ports, s.newID))
	return err
}

func (s *Simulation) operation(ins *instances.Instance, kind instances.OperationKind) instances.Operation {
	return instances.Operation{ID: structs.OperationID(s.newID()), InstanceID: ins.ID, ProjectID: ins.ProjectID,
		UserID: ins.UserID, Kind: kind}
}

// rest returns the groups without the instances that a plan for them has placed.
func rest(groups []Group, p *Plan) []Group {
	groups = slices.Clone(groups)
	for i := range groups {
		groups[i].Count -= p.Outcomes[i].Placed
	}
	return groups
}
