package job

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// place adds the instances of steps to a simulation, and gives an error to each step that it cannot.
func (s *Service) place(ctx context.Context, caller policy.Caller, sim *whatif.Simulation, creations []*step) {
	rd := sim.State()
	for len(creations) > 0 {
		first, n := creations[0], 1
		for n < len(creations) && first.isPlain(rd) && creations[n].isPlain(rd) &&
			creations[n].group(rd) == first.group(rd) && creations[n].slot.Run == first.slot.Run {
			n++
		}
		fit, err := s.fit(ctx, caller, sim, creations[:n])
		for _, st := range creations[fit:n] {
			st.err = err
		}
		creations = creations[n:]
	}
}

// isPlain reports whether the slot of a step has no ports, volumes or addresses that set it apart.
func (st *step) isPlain(rd state.Reader) bool {
	return len(st.slot.Ports)+len(st.slot.Volumes) == 0 && !slices.ContainsFunc(st.group(rd).Networks,
		func(n jobs.Network) bool { return addressOf(&n, st.slot.Index) != "" })
}

// fit adds the equal instances of steps to a simulation, and returns their number. The error says why no
// more fit.
func (s *Service) fit(ctx context.Context, caller policy.Caller, sim *whatif.Simulation, steps []*step) (int, error) {
	rd, first := sim.State(), steps[0]
	spec := filling(rd, first.group(rd), first.slot)
	kept := spec.Networks // Compute would look for these ports in the real state, where an instance may have them
	spec.Networks = instanceOf(first.group(rd), first.slot).Networks
	group, err := s.Compute.PlanGroup(ctx, caller, rd, spec, len(steps))
	if err != nil {
		return 0, err
	}
	for i := range group.Ports {
		if kept[i].PortID != "" {
			group.Ports[i] = networks.DevicePort{PortID: structs.PortID(kept[i].PortID)}
		}
	}
	for _, st := range steps {
		group.Slots = append(group.Slots, st.ref())
	}
	plan, err := sim.Fit(ctx, group)
	if err != nil {
		return 0, err
	}
	o := &plan.Outcomes[0]
	switch {
	case plan.Partial:
		return o.Placed, state.Interrupted(ctx)
	case o.Placed == len(steps) || o.Refusal != nil:
		return o.Placed, o.Refusal
	}
	var filters strings.Builder
	for _, f := range o.Explanation.Refused {
		fmt.Fprintf(&filters, "; %s refuses %d", f.Filter, f.Count)
		_, rule, ok := strings.Cut(f.Example, ": ") // without the host's name
		if ok && (f.Filter == "JobFilter" || strings.HasPrefix(rule, scheduler.NotServed)) {
			fmt.Fprintf(&filters, " (%s)", rule)
		}
	}
	return o.Placed, structs.Errorf(structs.KindNoCapacity, "it fits on none of %d hosts%s",
		o.Explanation.Hosts, &filters)
}
