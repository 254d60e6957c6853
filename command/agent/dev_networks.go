package agent

import (
	"cmp"
	"context"
	"net/netip"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/network"
)

var devPrivateGateway = netip.MustParsePrefix("10.0.0.1/16") // room for load tests

// fillNetworks creates the networks that a development cluster lacks: an external one, which the
// machine itself routes and translates, and for the projects admin and demo one with a router to it.
func (a *agent) fillNetworks(ctx context.Context) error {
	if why := a.noNetworks(); why != "" {
		a.ui.Warn("Instances have no network on this machine: " + why)
		return nil
	}
	now := structs.TimeOf(time.Now())
	var public structs.NetworkID
	for _, name := range []string{"admin", "demo"} {
		r := a.server.Stale()
		p := identities.ProjectByName(r, identity.DefaultDomain, name)
		if p == nil || hasNetworks(r, p.ID) {
			continue
		}
		var err error
		if public == "" {
			if public, err = a.publicNetwork(ctx, p.ID, now); err != nil {
				return err
			}
		}
		if err := a.fillProject(ctx, p.ID, public, now); err != nil {
			return err
		}
	}
	return nil
}

// hasNetworks reports whether a project has a router, or a network that is not external.
func hasNetworks(r state.Reader, p structs.ProjectID) bool {
	for range networks.ProjectRouters(r, p) {
		return true
	}
	for n := range networks.ProjectNetworks(r, p) {
		if !n.External {
			return true
		}
	}
	return false
}

// publicNetwork returns the external network. It creates it for owner if there is none.
func (a *agent) publicNetwork(ctx context.Context, owner structs.ProjectID, now structs.Time) (structs.NetworkID,
	error) {
	for n := range networks.PublicNetworks(a.server.Stale()) {
		if n.External {
			return n.ID, nil
		}
	}
	public := networks.Network{ID: structs.NetworkID(uuid.NewV4().String()), External: true, IsDefault: true,
		MTU: 1500, Type: networks.TypeFlat, PhysicalNetwork: config.PublicNetwork}
	public.ProjectID, public.Name = owner, config.PublicNetwork
	gateway := netip.MustParsePrefix(cmp.Or(a.config.Client.Network.NATAddress, config.DefaultNATAddress))
	return public.ID, a.createNetwork(ctx, public, gateway, true, now)
}

// noNetworks returns why this machine cannot connect instances; "" if it can. Simulated hosts
// always can.
func (a *agent) noNetworks() string {
	if a.network == nil {
		return ""
	}
	missing := a.network.Facts().Missing
	return cmp.Or(missing[networks.TypeVXLAN], missing[networks.TypeFlat])
}

// createNetwork creates a network with one subnet. address is that of its gateway.
func (a *agent) createNetwork(ctx context.Context, n networks.Network, address netip.Prefix, noDHCP bool,
	now structs.Time) error {
	if _, err := networks.NetworkCreate.Propose(ctx, a.server, &networks.NetworkCreateRequest{
		Networks: []networks.Network{n}, Now: now}); err != nil {
		return err
	}
	cidr, gateway := address.Masked(), address.Addr()
	s := networks.Subnet{ID: structs.SubnetID(uuid.NewV4().String()), NetworkID: n.ID, CIDR: cidr, Gateway: gateway,
		Pools: network.DefaultPools(cidr, gateway), NoDHCP: noDHCP}
	s.ProjectID, s.Name = n.ProjectID, n.Name+"-subnet"
	_, err := networks.SubnetCreate.Propose(ctx, a.server, &networks.SubnetCreateRequest{
		Subnets: []networks.Subnet{s}, Now: now})
	return err
}

// fillProject gives a project its network and router, and lets ping and ssh in.
func (a *agent) fillProject(ctx context.Context, p structs.ProjectID, public structs.NetworkID,
	now structs.Time) error {
	private := networks.Network{ID: structs.NetworkID(uuid.NewV4().String()), MTU: 1450, Type: networks.TypeVXLAN}
	private.ProjectID, private.Name = p, PrivateNetwork
	if err := a.createNetwork(ctx, private, devPrivateGateway, false, now); err != nil {
		return err
	}
	router := networks.Router{ID: structs.RouterID(uuid.NewV4().String()), ExternalID: public}
	router.ProjectID, router.Name = p, Router
	if _, err := networks.RouterCreate.Propose(ctx, a.server, &networks.RouterCreateRequest{
		Routers: []networks.RouterSpec{{Router: router}}, Now: now}); err != nil {
		return err
	}
	for s := range networks.NetworkSubnets(a.server.Stale(), private.ID) {
		if _, err := networks.RouterInterfaceAdd.Propose(ctx, a.server, &networks.RouterInterfaceRequest{
			RouterID: router.ID, SubnetID: s.ID, Now: now}); err != nil {
			return err
		}
	}
	group, ssh := networks.DefaultGroupID(p), 22
	_, err := networks.SecurityGroupRuleCreate.Propose(ctx, a.server, &networks.SecurityGroupRuleCreateRequest{
		Rules: []networks.SecurityGroupRule{
			{ID: structs.SecurityGroupRuleID(uuid.NewV4().String()), GroupID: group, IPVersion: 4,
				Protocol: "icmp"},
			{ID: structs.SecurityGroupRuleID(uuid.NewV4().String()), GroupID: group, IPVersion: 4,
				Protocol: "tcp", PortMin: &ssh, PortMax: &ssh}}, Now: now})
	if structs.IsKind(err, structs.KindConflict) { // the rules have outlived the project's last network
		return nil
	}
	return err
}
