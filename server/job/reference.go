package job

import (
	"context"
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
	"github.com/kilonova-cloud/kilonova/server/image/signature"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// warningTimeout limits the wait for external services while a job is shown.
const warningTimeout = 2 * time.Second

// checkReferences reads what the next instance of a slot needs, and Compute.PlanGroup does not look at.
func (s *Service) checkReferences(ctx context.Context, caller policy.Caller, rd state.Reader, g *jobs.Group,
	slot *jobs.Slot) error {
	for _, n := range g.Networks {
		if err := s.checkNetwork(ctx, caller, rd, &n); err != nil {
			return err
		}
	}
	if s.Cinder == nil {
		return nil
	}
	storage := s.Cinder.As(caller.Token.Reveal())
	for _, v := range g.Volumes {
		var err error
		if id := slot.Volume(v.Name); id != "" {
			err = storage.CheckReattachable(ctx, id, slot.InstanceID)
		} else if v.TypeID != "" {
			err = storage.CheckType(ctx, string(v.TypeID))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) checkNetwork(ctx context.Context, caller policy.Caller, rd state.Reader, n *jobs.Network) error {
	if s.Neutron == nil {
		from := networks.GetNetwork(rd, n.FloatingFrom)
		if n.FloatingFrom != "" && (from == nil || !network.ExternalFor(rd, caller, from)) {
			return conflict("the network %s of its floating IP is gone, or not external", n.FloatingFrom)
		}
		return nil
	}
	client := s.Neutron.As(caller.Token.Reveal())
	for _, id := range n.SecurityGroups {
		if _, err := neutron.Show[neutron.SecurityGroup](ctx, client, id); err != nil {
			return err
		}
	}
	if n.FloatingFrom == "" {
		return nil
	}
	_, err := neutron.Show[neutron.Network](ctx, client, string(n.FloatingFrom))
	return err
}

// Warnings returns why versions of a job cannot be built: its own, those of its slots, and the one that a revert
// would go back to. It tries one slot for each group and version, and leaves out what no service has answered.
func (s *Service) Warnings(ctx context.Context, rd state.Reader, j *jobs.Job) (warnings []string) {
	if j.Goal == jobs.Purged {
		return nil
	}
	ctx, cancel := context.WithTimeout(signature.InAHurry(nomadlike.WithReadScope(ctx)), warningTimeout)
	defer cancel()
	p, err := s.newPreflight(ctx, rd, j)
	if err != nil {
		if refusal(err) && ctx.Err() == nil {
			warnings = append(warnings, err.Error())
		}
		return warnings
	}
	needed, samples := map[uint64]bool{j.Version: true}, map[string]*jobs.Slot{}
	if stable := jobs.StableVersion(rd, j.Key); stable != nil {
		needed[stable.Number] = true
	}
	settled := Status(rd, j) != api.JobChanging // otherwise its extra slots take room, and its slots say why
	for slot := range jobs.Slots(rd, j.Key) {
		needed[slot.Version] = needed[slot.Version] || !slot.Ended()
		if settled && slot.Run == 0 && slot.Serves(rd) {
			samples[slot.Group] = slot
		}
	}
	for v := range state.Where(jobs.Versions(rd, j.Key), func(v *jobs.Version) bool { return needed[v.Number] }) {
		for _, g := range v.Groups {
			err := p.build(ctx, v, &g, samples[g.Name])
			if err != nil && refusal(err) && ctx.Err() == nil {
				warnings = append(warnings, fmt.Sprintf("group %s of version %d cannot be built: %s", g.Name, v.Number,
					reasonOf(err)))
			}
		}
	}
	return warnings
}

// build returns why a slot could get no instance of a group. If slot is nil, quotas and hosts do not count.
func (p *preflight) build(ctx context.Context, v *jobs.Version, g *jobs.Group, slot *jobs.Slot) error {
	if slot != nil {
		fork := &preflight{p.Service, p.caller, p.sim.Fork()}
		return fork.replace(ctx, slot, v.Number)
	}
	rd, first := p.sim.State(), &jobs.Slot{Key: v.Key, Group: g.Name}
	if _, err := p.Compute.PlanGroup(ctx, p.caller, rd, instanceOf(g, first), 1); err != nil {
		return err
	}
	return p.checkReferences(ctx, p.caller, rd, g, first)
}
