package compute

import (
	"cmp"
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/whatif"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Rules of the reports on capacity.
var (
	RuleCapacity = policy.Define("kilonova:capacity:show", policy.Admin)
	RuleFailover = policy.Define("kilonova:capacity:failover", policy.Admin)
)

// FlavorRoom is the room for one flavor in one zone.
type FlavorRoom struct {
	Flavor *instances.Flavor
	Zone   string
	whatif.Room
}

// Capacity counts how many more instances of each flavor fit into each zone, and returns the index of the
// state. zone and project, a name or an id, may be "". With a project, its flavors and its quota count.
func (s *Service) Capacity(ctx context.Context, caller policy.Caller, zone,
	project string) (all []FlavorRoom, index uint64, err error) {
	if err := caller.Authorize(RuleCapacity, caller.Own()); err != nil {
		return nil, 0, err
	}
	err = s.Simulate(ctx, func(ctx context.Context, sim *whatif.Simulation) error {
		rd := sim.State()
		owner, err := findProject(rd, project)
		if err != nil {
			return err
		}
		var zones []string
		for h := range instances.Hosts(rd) {
			if (zone == "" || zone == h.Zone) && !slices.Contains(zones, h.Zone) {
				zones = append(zones, h.Zone)
			}
		}
		if slices.Sort(zones); zone != "" && zones == nil {
			return invalid("No host is in the availability zone %q.", zone)
		}
		index = rd.Index()
		sim.IgnoreIO()
		for _, f := range slices.SortedFunc(instances.Flavors(rd), smallestFirst) {
			if owner != "" && !f.Grants(owner) {
				continue
			}
			for _, z := range zones {
				room, err := sim.Room(ctx, &instances.Instance{ProjectID: owner, Flavor: *f, PinnedZone: z})
				if err != nil {
					return err
				}
				all = append(all, FlavorRoom{f, z, room})
			}
		}
		return nil
	})
	return all, index, err
}

func smallestFirst(a, b *instances.Flavor) int {
	return cmp.Or(cmp.Compare(a.MemoryMiB, b.MemoryMiB), cmp.Compare(a.VCPUs, b.VCPUs), cmp.Compare(a.Name, b.Name))
}

// findProject returns the id of the project with an id or a name, and "" for "". The projects of an external
// Keystone are not in the state, so without any projects every id is accepted.
func findProject(rd state.Reader, asked string) (structs.ProjectID, error) {
	id := structs.ProjectID(asked)
	if asked == "" || identities.GetProject(rd, id) != nil {
		return id, nil
	}
	var named []structs.ProjectID
	external := true
	for p := range identities.Projects(rd) {
		if external = false; p.Name == asked {
			named = append(named, p.ID)
		}
	}
	switch {
	case external:
		return id, nil
	case len(named) == 1:
		return named[0], nil
	}
	return "", invalid("%d projects have the id or name %q (want exactly one).", len(named), asked)
}

// Failover is the result of the loss of each host or zone in turn.
type Failover struct {
	Index   uint64 // of the state
	Domains []*whatif.Domain
	Partial bool // the time ran out, so domains are missing
}

// Failover simulates the loss of each host, or of each zone, and the evacuation of its instances.
func (s *Service) Failover(ctx context.Context, caller policy.Caller, byZone bool) (f Failover, err error) {
	if err := caller.Authorize(RuleFailover, caller.Own()); err != nil {
		return f, err
	}
	err = s.Simulate(ctx, func(ctx context.Context, sim *whatif.Simulation) (err error) {
		f.Index = sim.State().Index()
		all := whatif.Domains(sim.State(), func(h *instances.Host) string {
			if byZone {
				return h.Zone
			}
			return h.Name
		})
		sim.IgnoreIO()
		f.Domains, err = sim.Failover(ctx, all)
		f.Partial = len(f.Domains) < len(all)
		return err
	})
	return f, err
}
