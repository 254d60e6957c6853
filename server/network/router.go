package network

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *Service) routerKind() kind[structs.RouterID, networks.Router, networks.RouterSpec] {
	return kind[structs.RouterID, networks.Router, networks.RouterSpec]{
		name: "router", quota: networks.QuotaRouter,
		get: networks.GetRouter, all: networks.Routers, owned: networks.ProjectRouters,
		missing: func(id structs.RouterID) error {
			return notFound(networks.ReasonRouterNotFound, "Router %s could not be found", id)
		},
		id:     func(v *networks.Router) *structs.RouterID { return &v.ID },
		record: func(v *networks.RouterSpec) *networks.Router { return &v.Router },
		spec:   func(v *networks.Router) *networks.RouterSpec { return &networks.RouterSpec{Router: *v} },
		check:  s.checkRouter,
		create: func(ctx context.Context, list []networks.RouterSpec, at structs.Time) ([]*networks.Router, error) {
			return networks.RouterCreate.Propose(ctx, s.core, &networks.RouterCreateRequest{Routers: list,
				Borrowed: borrowedIn(ctx), Now: at})
		},
		update: func(ctx context.Context, v *networks.RouterSpec, at structs.Time) (*networks.Router, error) {
			return networks.RouterUpdate.Propose(ctx, s.core, &networks.RouterUpdateRequest{RouterSpec: *v,
				Borrowed: borrowedIn(ctx), Now: at})
		},
		remove: func(ctx context.Context, _ policy.Caller, id structs.RouterID, ifIndex uint64) error {
			_, err := networks.RouterDelete.Propose(ctx, s.core, &networks.RouterDeleteRequest{ID: id, IfIndex: ifIndex,
				Now: now()})
			return err
		},
	}
}

func (s *Service) checkRouter(rd state.Reader, caller policy.Caller, old *networks.Router, spec *networks.RouterSpec,
	_ Given) error {
	v := &spec.Router
	if v.ExternalID != "" && (old == nil || old.ExternalID != v.ExternalID) {
		if err := s.usableExternal(rd, caller, v.ExternalID); err != nil {
			return err
		}
		spec.Entitled = networks.ExternalFor(rd, networks.GetNetwork(rd, v.ExternalID), v.ProjectID)
	}
	if p := networks.GatewayPort(rd, v.ID); old != nil && p != nil {
		spec.SetExternal = spec.SetExternal && !namesTheSame(spec.External, p.FixedIPs)
		spec.External = KeepOrder(p.FixedIPs, spec.External)
	}
	if err := checkGatewayAddresses(rd, spec); err != nil {
		return err
	}
	if len(v.Routes) > networks.MaxRoutes {
		return invalid("RoutesExhausted", "Unable to complete operation for %s. The number of routes exceeds the "+
			"maximum %d.", v.ID, networks.MaxRoutes)
	}
	return checkZones(rd, v.ZoneHints)
}

// checkGatewayAddresses refuses to give a router the address of its own next hop, which all routers on
// the external network need. The command checks an address that a port has already.
func checkGatewayAddresses(rd state.Reader, spec *networks.RouterSpec) error {
	for _, wish := range spec.External {
		for s := range networks.NetworkSubnets(rd, spec.Router.ExternalID) {
			if s.Gateway.IsValid() && wish.Address == s.Gateway && networks.AddressOwner(rd, s.ID, s.Gateway) == nil {
				return invalid(networks.ReasonBadRequest, "Bad router request: External IP %s is the same as the "+
					"gateway IP.", wish.Address)
			}
		}
	}
	return nil
}

// namesTheSame reports whether the wishes name the subnets and addresses of a gateway, and no others. Neutron
// takes that as no change, also if a subnet is named twice.
func namesTheSame(wishes, have []networks.FixedIP) bool {
	named := func(ips []networks.FixedIP) map[any]bool {
		set := map[any]bool{structs.SubnetID(""): true, netip.Addr{}: true}
		for _, ip := range ips {
			set[ip.SubnetID], set[ip.Address] = true, true
		}
		return set
	}
	return maps.Equal(named(wishes), named(have))
}

// AddInterface connects a router to a subnet, or to the subnets of a port, and returns the port.
func (s *Service) AddInterface(ctx context.Context, caller policy.Caller, id structs.RouterID, subnet structs.SubnetID,
	port structs.PortID) (*networks.Port, error) {
	rd, err := s.authorizeRouter(ctx, caller, "add_router_interface", id)
	switch {
	case err != nil:
		return nil, err
	case subnet != "" && port != "":
		return nil, invalid(networks.ReasonBadRequest, "Bad router request: Cannot specify both subnet-id and port-id.")
	case subnet == "" && port == "":
		return nil, invalid(networks.ReasonBadRequest,
			"Bad router request: Either subnet_id or port_id must be specified.")
	}
	if err := s.ownsInterface(rd, caller, subnet, port); err != nil {
		return nil, err
	}
	return networks.RouterInterfaceAdd.Propose(ctx, s.core, &networks.RouterInterfaceRequest{RouterID: id,
		SubnetID: subnet, PortID: port, Now: now()})
}

// ownsInterface refuses subnets, ports and networks of other projects, also shared ones. The router
// could answer for their gateway address, and send into them from any address.
func (s *Service) ownsInterface(rd state.Reader, caller policy.Caller, subnet structs.SubnetID,
	port structs.PortID) error {
	if subnet != "" {
		v, err := s.Subnets.find(rd, caller, subnet)
		if err == nil && v.ProjectID != caller.ProjectID && !anyProject(caller) {
			err = invalid(networks.ReasonBadRequest, "Bad router request: Cannot add interface to router because "+
				"subnet %s is not owned by project making the request", subnet)
		}
		return err
	}
	p, err := s.Ports.find(rd, caller, port)
	switch {
	case err != nil || anyProject(caller):
		return err
	case p.ProjectID != caller.ProjectID:
		return s.Ports.Missing(port)
	case networks.GetNetwork(rd, p.NetworkID).ProjectID != caller.ProjectID:
		return invalid(networks.ReasonBadRequest, "Bad router request: Cannot add interface to router because "+
			"network %s is not owned by project making the request; an administrator can add it", p.NetworkID)
	}
	return nil
}

// RemoveInterface disconnects a router from a subnet or a port, and returns the port, which is
// deleted.
func (s *Service) RemoveInterface(ctx context.Context, caller policy.Caller, id structs.RouterID,
	subnet structs.SubnetID, port structs.PortID) (*networks.Port, error) {
	if _, err := s.authorizeRouter(ctx, caller, "remove_router_interface", id); err != nil {
		return nil, err
	}
	if subnet == "" && port == "" {
		return nil, invalid(networks.ReasonBadRequest,
			"Bad router request: Either subnet_id or port_id must be specified.")
	}
	return networks.RouterInterfaceRemove.Propose(ctx, s.core, &networks.RouterInterfaceRequest{RouterID: id,
		SubnetID: subnet, PortID: port, Now: now()})
}

// authorizeRouter authorizes an action on a router, and returns the state that it was read from.
func (s *Service) authorizeRouter(ctx context.Context, caller policy.Caller, action string,
	id structs.RouterID) (state.Reader, error) {
	rd, v, err := s.Routers.Find(ctx, caller, id)
	if err != nil {
		return nil, err
	}
	return rd, caller.Authorize(rules[action], s.Routers.Target(rd, v))
}

// AddRoutes adds routes to a router, and leaves out those that it has.
func (s *Service) AddRoutes(ctx context.Context, caller policy.Caller, id structs.RouterID,
	routes []networks.Route) (*networks.Router, error) {
	return s.changeRoutes(ctx, caller, "add_extraroutes", id, func(have []networks.Route) []networks.Route {
		for _, r := range routes {
			if !slices.Contains(have, r) {
				have = append(have, r)
			}
		}
		return have
	})
}

// RemoveRoutes removes routes from a router, and ignores those that it does not have.
func (s *Service) RemoveRoutes(ctx context.Context, caller policy.Caller, id structs.RouterID,
	routes []networks.Route) (*networks.Router, error) {
	return s.changeRoutes(ctx, caller, "remove_extraroutes", id, func(have []networks.Route) []networks.Route {
		return slices.DeleteFunc(have, func(r networks.Route) bool { return slices.Contains(routes, r) })
	})
}

// changeRoutes replaces the routes of a router by those that change makes of its argument.
func (s *Service) changeRoutes(ctx context.Context, caller policy.Caller, action string, id structs.RouterID,
	change func([]networks.Route) []networks.Route) (*networks.Router, error) {
	return fsm.Retry(ctx, s.core, func(rd state.Reader) (*networks.Router, error) {
		old, err := s.Routers.find(rd, caller, id)
		if err != nil {
			return nil, err
		}
		if err := caller.Authorize(rules[action], s.Routers.Target(rd, old)); err != nil {
			return nil, err
		}
		spec := &networks.RouterSpec{Router: *old}
		spec.Router.Routes = change(slices.Clone(old.Routes))
		if err := s.checkRouter(rd, caller, old, spec, nil); err != nil {
			return nil, err
		}
		return networks.RouterUpdate.Propose(ctx, s.core, &networks.RouterUpdateRequest{RouterSpec: *spec, Now: now()})
	})
}
