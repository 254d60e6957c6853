package job

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/balancer"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const maxBalancers = 10 // blocks in a group

// parseBalancers reads the balancer blocks of a group of a service.
func parseBalancers(in scope, spec *api.GroupSpec, g *jobs.Group) {
	seen := map[string]bool{}
	for i, block := range atMost(in, "balancer", spec.Balancers, maxBalancers) {
		at := in.block("balancer", i, block.Name)
		at.label(block.Name, seen)
		if len(spec.Networks) == 0 {
			at.add("", "a balancer needs a network block")
		}
		if block.Port == 0 {
			at.add("port", "missing port (want the one at which clients connect, 1 to 65535)")
			continue
		}
		b := jobs.Balancer{Name: block.Name, Port: at.number("port", block.Port, 1, 65535),
			Protocol: strings.ToUpper(cmp.Or(block.Protocol, "tcp")),
			Drain:    at.duration("drain", block.Drain, lingerFor, lingerFor, time.Hour)}
		b.To = b.Port
		if block.To != 0 {
			b.To = at.number("to", block.To, 1, 65535)
		}
		if !slices.Contains([]string{networks.ProtocolTCP, networks.ProtocolHTTP, networks.ProtocolHTTPS}, b.Protocol) {
			at.add("protocol", `invalid protocol %.40q (want "tcp", "http" or "https")`, block.Protocol)
		}
		if slices.ContainsFunc(g.Balancers, func(o jobs.Balancer) bool { return o.Port == b.Port }) {
			at.add("port", "another balancer of the group has port %d", b.Port)
		}
		g.Balancers = append(g.Balancers, b)
	}
	if err := g.CheckMembers(g.Count); err != nil {
		in.add("count", "%v", err)
	}
}

// resolveBalancers sets the external networks of a group's balancers. was is the group that runs, or empty.
func (n *names) resolveBalancers(in scope, spec *api.GroupSpec, g, was *jobs.Group) {
	var used []string
	for _, b := range was.Balancers {
		used = append(used, string(b.FloatingFrom))
	}
	for i := range g.Balancers {
		b := &g.Balancers[i]
		at := in.block("balancer", i, b.Name)
		id := n.networks.find(at, "floating_ip", "network", spec.Balancers[i].FloatingIP, used...)
		b.FloatingFrom = structs.NetworkID(id)
	}
}

// checkBalancers notes the balancers of a group that the caller could not create. The job's command creates them.
func (s *Service) checkBalancers(in scope, rd state.Reader, caller policy.Caller, g *jobs.Group) error {
	for i, b := range g.Balancers {
		at := in.block("balancer", i, b.Name)
		if s.Network == nil {
			at.add("", "balancers do not work with an external Neutron")
			continue
		}
		if err := caller.Authorize(balancer.RuleCreate, caller.Own()); err != nil {
			return err
		}
		own := networks.Resource{ProjectID: caller.ProjectID}
		port := &networks.PortSpec{Port: networks.Port{Resource: own, NetworkID: g.Networks[0].ID}}
		if err := s.Network.Ports.Allow(rd, caller, port); err != nil {
			at.add("", "%v", err)
		}
		if b.FloatingFrom == "" {
			continue
		}
		floating := &networks.FloatingIPSpec{FloatingIP: networks.FloatingIP{Resource: own, NetworkID: b.FloatingFrom}}
		if err := s.Network.FloatingIPs.Allow(rd, caller, floating); err != nil {
			at.add("floating_ip", "%v", err)
		} else if n := networks.GetNetwork(rd, b.FloatingFrom); n != nil && !n.External {
			at.add("floating_ip", "this is no external network")
		} else if !networks.Reaches(rd, g.Networks[0].ID, b.FloatingFrom, caller.ProjectID) {
			at.add("floating_ip", "no router connects the first network of the group to this external network")
		}
	}
	return nil
}

// planBalancers notes the addresses that the submission of j gains, and those that its deployment gives up.
func planBalancers(p *api.JobPlan, j *jobs.Job, before, after state.Reader) {
	for i := range p.Groups {
		g := &p.Groups[i]
		for b := range networks.JobBalancers(after, j.ProjectID, j.Job) {
			switch old := networks.GetBalancer(before, b.ID); {
			case b.Group != g.Name:
			case old == nil && b.FloatingFrom == "":
				g.Gains = append(g.Gains, "a balancer with a new address")
			case old == nil:
				g.Gains = append(g.Gains, "a balancer with a new address and floating IP")
			case jobs.FloatingIPOf(before, old) == nil && jobs.FloatingIPOf(after, b) != nil:
				g.Gains = append(g.Gains, "a floating IP for the balancer at "+b.VIP.Address.String())
			}
		}
		p.Changed = p.Changed || len(g.Gains) > 0
		for b := range networks.JobBalancers(before, j.ProjectID, j.Job) {
			if b.Group != g.Name || j.Keeps(after, b) {
				continue
			}
			loss := "the balancer at " + b.VIP.Address.String()
			if f := jobs.FloatingIPOf(before, b); f != nil {
				loss += " and " + f.Address.String()
			}
			g.Losses = append(g.Losses, loss+" is deleted")
		}
	}
}

// Balancers returns the ports at which a group of a job is served.
func Balancers(rd state.Reader, k jobs.Key, group string) (all []api.JobBalancer) {
	for b := range networks.JobBalancers(rd, k.ProjectID, k.Job) {
		if b.Group != group {
			continue
		}
		status, floating := balancer.StatusOf(rd, b), jobs.FloatingIPOf(rd, b)
		for i := range b.Listeners {
			l := &b.Listeners[i]
			v := api.JobBalancer{Name: l.Name, Group: group, ID: string(b.ID), Protocol: strings.ToLower(l.Protocol),
				Address: netip.AddrPortFrom(b.VIP.Address, uint16(l.Port)).String(), Reason: status.Reason,
				Status: strings.ToLower(status.Listener(l))}
			if p := b.Pool(l.PoolID); p != nil {
				v.Serving = status.Serving(p)
			}
			if floating != nil {
				v.FloatingAddress = netip.AddrPortFrom(floating.Address, uint16(l.Port)).String()
			} else if b.FloatingFrom != "" {
				v.Reason = cmp.Or(v.Reason, "its floating IP was taken away: run the job for a new one")
			}
			all = append(all, v)
		}
	}
	slices.SortFunc(all, func(a, b api.JobBalancer) int { return cmp.Compare(a.Name, b.Name) })
	return all
}
