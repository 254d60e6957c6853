package job

import (
	"context"
	"fmt"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// checkFit simulates the creations of a turn, and gives an error to each that the cluster would refuse
// or that would end without a host. So slots that are blocked write nothing to the log.
func (s *Service) checkFit(ctx context.Context, caller policy.Caller, rd state.Reader, v *jobs.Version,
	creations []*work) {
	sim := whatif.New(rd, s.Compute.Time())
	full := map[string]error{} // of the groups that no host has room for
	for len(creations) > 0 {
		slot, n := creations[0].slot, 1
		for len(slot.Ports) == 0 && n < len(creations) && creations[n].slot.Group == slot.Group &&
			len(creations[n].slot.Ports) == 0 { // slots without ports of their own are equal
			n++
		}
		fit, err := 0, full[slot.Group]
		if err == nil {
			fit, err = s.fit(ctx, caller, sim, v, slot, n)
		}
		if structs.IsKind(err, structs.KindNoCapacity) {
			full[slot.Group] = err
		}
		for _, w := range creations[fit:n] {
			w.err = err
		}
		creations = creations[n:]
	}
}

// fit adds up to n instances like that of a slot to a simulation. The error says why no more fit.
func (s *Service) fit(ctx context.Context, caller policy.Caller, sim *whatif.Simulation, v *jobs.Version,
	slot *jobs.Slot, n int) (int, error) {
	rd := sim.State()
	group, err := s.Compute.PlanGroup(ctx, caller, rd, filling(rd, v, slot), n)
	if err != nil {
		return 0, err
	}
	plan, err := sim.Fit(ctx, group)
	if err != nil {
		return 0, err
	}
	o := &plan.Outcomes[0]
	switch {
	case plan.Partial:
		return 0, state.Interrupted(ctx)
	case o.Placed == n || o.Refusal != nil:
		return o.Placed, o.Refusal
	}
	var filters strings.Builder
	for _, f := range o.Explanation.Refused {
		fmt.Fprintf(&filters, "; %s refuses %d", f.Filter, f.Count)
	}
	return o.Placed, structs.Errorf(structs.KindNoCapacity, "it fits on none of %d hosts%s",
		o.Explanation.Hosts, &filters)
}
