package job

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/external/neutron"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// neutronSlot has the ports and floating IPs of a slot in an external Neutron. The state has no record of
// them. They carry the slot's mark, so that every call finds what an earlier one has made.
type neutronSlot struct {
	api  *neutron.API
	slot *jobs.Slot
	// keepsFloating leaves the floating IPs on the ports that stay: see jobs.Slot.KeepsFloatingIPs.
	keepsFloating bool
}

func (s *Service) inNeutron(caller policy.Caller, slot *jobs.Slot, keepsFloating bool) neutronSlot {
	return neutronSlot{s.Neutron.As(caller.Token.Reveal()), slot, keepsFloating}
}

func (n neutronSlot) marked() url.Values {
	return url.Values{"tenant_id": {string(n.slot.ProjectID)}, "description": {n.slot.Mark()}}
}

// provide makes the slot have the ports of a group and no others, and returns their ids in its order.
func (n neutronSlot) provide(ctx context.Context, g *jobs.Group, floating bool) (ids []string, err error) {
	free, err := neutron.List[neutron.Port](ctx, n.api, n.marked())
	if err != nil {
		return nil, err
	}
	ports := make([]*neutron.Port, len(g.Networks))
	for i, want := range g.Networks {
		address := addressOf(&want, n.slot.Index)
		if at := slices.IndexFunc(free, func(p neutron.Port) bool {
			return p.Name == n.portName(i) && p.NetworkID == string(want.ID) && (address == "" ||
				slices.ContainsFunc(p.FixedIPs, func(ip neutron.FixedIP) bool { return ip.Address == address }))
		}); at >= 0 {
			ports[i] = new(free[at])
			free = slices.Delete(free, at, at+1)
		}
	}
	if err := n.remove(ctx, free); err != nil {
		return nil, err
	}
	for i, p := range ports {
		want := g.Networks[i]
		if !floating {
			want.FloatingFrom = ""
		}
		if p, err = n.port(ctx, p, i, &want); err == nil {
			err = n.floatingIP(ctx, p.ID, want.FloatingFrom)
		}
		if err != nil {
			return nil, err
		}
		ids = append(ids, p.ID)
	}
	return ids, nil
}

func (n neutronSlot) portName(i int) string { return n.slot.Name() + "-" + strconv.Itoa(i) }

// port creates a port if p is nil, or else gives it its security groups.
func (n neutronSlot) port(ctx context.Context, p *neutron.Port, i int, want *jobs.Network) (*neutron.Port, error) {
	body := map[string]any{}
	if want.SecurityGroups != nil {
		body["security_groups"] = want.SecurityGroups
	}
	switch {
	case p == nil:
		body["network_id"], body["tenant_id"] = want.ID, n.slot.ProjectID
		body["name"], body["description"] = n.portName(i), n.slot.Mark()
		if address := addressOf(want, n.slot.Index); address != "" {
			body["fixed_ips"] = []neutron.FixedIP{{Address: address}}
		}
		return neutron.Create[neutron.Port](ctx, n.api, body)
	case want.SecurityGroups != nil && !slices.Equal(sorted(p.Groups), want.SecurityGroups):
		if !p.Secure() {
			body["port_security_enabled"] = true
		}
		return neutron.Update[neutron.Port](ctx, n.api, p.ID, body)
	}
	return p, nil
}

// floatingIP makes a port have a floating IP of a network, or for "" none of the slot's.
func (n neutronSlot) floatingIP(ctx context.Context, port string, from structs.NetworkID) error {
	all, err := neutron.List[neutron.FloatingIP](ctx, n.api, url.Values{"port_id": {port}})
	found := false
	for _, f := range all {
		found = found || f.NetworkID == string(from)
		if f.NetworkID != string(from) && f.Description == n.slot.Mark() && !n.keepsFloating {
			err = cmp.Or(err, neutron.Delete[neutron.FloatingIP](ctx, n.api, f.ID))
		}
	}
	if err == nil && !found && from != "" {
		_, err = neutron.Create[neutron.FloatingIP](ctx, n.api, map[string]any{"floating_network_id": from,
			"port_id": port, "tenant_id": n.slot.ProjectID, "description": n.slot.Mark()})
	}
	return err
}

// remove deletes ports with the slot's floating IPs, except for those that an instance has.
func (n neutronSlot) remove(ctx context.Context, ports []neutron.Port) error {
	n.keepsFloating = false
	for _, p := range ports {
		if p.DeviceID != "" {
			continue
		}
		if err := n.floatingIP(ctx, p.ID, ""); err != nil {
			return err
		}
		if err := neutron.Delete[neutron.Port](ctx, n.api, p.ID); err != nil {
			return err
		}
	}
	return nil
}

// compareExternalPorts is comparePorts and compareFloatingIPs with what the state knows of Neutron's ports.
func (d *difference) compareExternalPorts(rd state.Reader, j *jobs.Job, slot *jobs.Slot, g *jobs.Group) {
	ports, was := networks.ExternalPorts(rd, slot.InstanceID), slot.Spec(rd).Networks
	if len(ports) < len(g.Networks) || len(was) != len(g.Networks) {
		d.note("network", true)
		return
	}
	for i, n := range g.Networks {
		p := &ports[i]
		var groups []string
		for _, group := range p.Groups {
			groups = append(groups, string(group.ID))
		}
		d.note("network", !portSuits(&networks.Port{NetworkID: p.NetworkID, FixedIPs: p.FixedIPs}, &n, slot.Index))
		d.note("security_groups", n.SecurityGroups != nil && !slices.Equal(sorted(groups), n.SecurityGroups))
		d.note("floating_ip", n.FloatingFrom != was[i].FloatingFrom ||
			n.FloatingFrom != "" && len(p.FloatingIPs) == 0 && !slot.IsExtra(j))
	}
	for _, p := range ports[len(g.Networks):] {
		d.extraPorts = append(d.extraPorts, p.ID)
	}
	d.note("attachments", len(d.extraPorts) > 0)
}

// nameDefaultGroups gives the networks of a group that name no security group the default one, if they
// have port security. Otherwise a port could not go back to it.
func (s *Service) nameDefaultGroups(ctx context.Context, caller policy.Caller, known *names, g *jobs.Group) error {
	for i, n := range g.Networks {
		if n.SecurityGroups != nil || n.ID == "" {
			continue
		}
		found, err := neutron.Show[neutron.Network](ctx, s.Neutron.As(caller.Token.Reveal()), string(n.ID))
		if err != nil {
			return err
		}
		if found.Secure() {
			g.Networks[i].SecurityGroups = known.securityGroups[networks.DefaultGroupName]
		}
	}
	return nil
}
