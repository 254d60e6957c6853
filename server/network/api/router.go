package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

type routerAttribute = attribute[networks.Router, networks.RouterSpec]

func routerAttributes() []routerAttribute {
	type entity = networks.Router
	type spec = networks.RouterSpec
	return []routerAttribute{
		{name: "admin_state_up", use: creates | updates | sorts, def: true, filter: asBool,
			get: func(_ view, v *entity) any { return !v.AdminDown },
			set: with(inverted, func(v *spec, down bool) { v.Router.AdminDown = down })},
		{name: "status", use: sorts, get: func(view, *entity) any { return "ACTIVE" }},
		{name: "external_gateway_info", use: creates | updates, def: nil, get: gatewayInfo,
			set: with(gateway, func(v *spec, g gatewayWish) {
				v.Router.ExternalID, v.Router.NoSNAT = g.network, g.noSNAT
				v.External, v.SetExternal = g.addresses, len(g.addresses) > 0
				if g.setQoS || g.network == "" {
					v.Router.QoSPolicyID = g.qos
				}
			})},
		{name: "availability_zones", get: func(v view, r *entity) any {
			zones := []string{}
			if a := networks.GetAgent(v, r.GatewayHostID); a != nil && a.Zone != "" {
				zones = append(zones, a.Zone)
			}
			return zones
		}},
		{name: "availability_zone_hints", use: creates, def: []string{},
			get: func(_ view, v *entity) any { return plain(v.ZoneHints) },
			set: with(unique(text(255)), func(v *spec, zones []string) { v.Router.ZoneHints = zones })},
		{name: "routes", use: updates, get: func(_ view, v *entity) any { return routesOf(v.Routes) },
			set: with(unique(route), func(v *spec, list []networks.Route) { v.Router.Routes = list })},
	}
}

func gatewayInfo(v view, r *networks.Router) any {
	if r.ExternalID == "" {
		return nil
	}
	ips := []fixedIP{}
	if p := networks.GatewayPort(v, r.ID); p != nil {
		ips = fixedIPsOf(p.FixedIPs)
	}
	info := map[string]any{"network_id": r.ExternalID, "external_fixed_ips": ips, "enable_snat": !r.NoSNAT}
	if r.QoSPolicyID != "" {
		info["qos_policy_id"] = r.QoSPolicyID
	}
	return info
}

// gatewayWish is the gateway that a request wants. The zero value is none.
type gatewayWish struct {
	network   structs.NetworkID
	addresses []networks.FixedIP
	noSNAT    bool
	qos       structs.QoSPolicyID
	setQoS    bool // otherwise the gateway keeps its policy
}

func gateway(raw any) (g gatewayWish, err error) {
	if o, ok := raw.(map[string]any); raw == nil || ok && len(o) == 0 {
		return g, nil
	}
	o, err := object(raw, "network_id!", "external_fixed_ips", "enable_snat", "qos_policy_id")
	if err != nil {
		return g, err
	}
	if g.network, err = uuid[structs.NetworkID](o["network_id"]); err != nil {
		return g, err
	}
	if g.addresses, err = list(fixedIPWish)(o["external_fixed_ips"]); err != nil {
		return g, err
	}
	_, g.setQoS = o["qos_policy_id"]
	if g.qos, err = optional(uuid[structs.QoSPolicyID])(o["qos_policy_id"]); err != nil {
		return g, err
	}
	if on, has := o["enable_snat"]; has {
		g.noSNAT, err = inverted(on)
	}
	return g, err
}

// routers serves the actions on routers.
type routers struct {
	*network.Service
	*resource[structs.RouterID, networks.Router, networks.RouterSpec]
}

func (s routers) actions() []httpapi.Route {
	action := func(name string, h httpapi.Handler) httpapi.Route {
		return httpapi.Route{Method: http.MethodPut, Path: "/routers/{id}/" + name, Rule: network.Rule(name),
			Handler: h}
	}
	return []httpapi.Route{
		action("add_router_interface", s.addInterface), action("remove_router_interface", s.removeInterface),
		action("add_extraroutes", s.addRoutes), action("remove_extraroutes", s.removeRoutes),
	}
}

func routerID(r *httpapi.Request) structs.RouterID { return structs.RouterID(r.Vars["id"]) }

// interfaceOf decodes the subnet and the port of a router interface, which have no key around them.
func interfaceOf(r *httpapi.Request) (subnet structs.SubnetID, port structs.PortID, err error) {
	raw, err := decodeAny(r)
	if err != nil {
		return "", "", err
	}
	o, _ := raw.(map[string]any) // Neutron ignores other keys
	if id, has := o["subnet_id"]; has && id != nil {
		if subnet, err = uuid[structs.SubnetID](id); err != nil {
			return "", "", httpapi.BadRequest("Invalid input for subnet_id. Reason: %s.", err)
		}
	}
	if id, has := o["port_id"]; has && id != nil {
		if port, err = uuid[structs.PortID](id); err != nil {
			return "", "", httpapi.BadRequest("Invalid input for port_id. Reason: %s.", err)
		}
	}
	return subnet, port, nil
}

// interfaceView describes a router interface. subnet is the one that the request names, or "".
func interfaceView(r *httpapi.Request, p *networks.Port, subnet structs.SubnetID) any {
	ids := []string{}
	for _, ip := range p.FixedIPs {
		ids = append(ids, string(ip.SubnetID))
	}
	if subnet == "" && len(p.FixedIPs) > 0 {
		subnet = p.FixedIPs[0].SubnetID
	}
	return map[string]any{"id": routerID(r), "project_id": p.ProjectID, "port_id": p.ID,
		"network_id": p.NetworkID, "subnet_id": subnet, "subnet_ids": ids}
}

// addInterface answers PUT /routers/{id}/add_router_interface.
func (s routers) addInterface(r *httpapi.Request) (any, error) {
	subnet, port, err := interfaceOf(r)
	if err != nil {
		return nil, err
	}
	p, err := s.AddInterface(r.Context(), r.Caller, routerID(r), subnet, port)
	if err != nil {
		return nil, err
	}
	return interfaceView(r, p, subnet), nil
}

// removeInterface answers PUT /routers/{id}/remove_router_interface.
func (s routers) removeInterface(r *httpapi.Request) (any, error) {
	subnet, port, err := interfaceOf(r)
	if err != nil {
		return nil, err
	}
	p, err := s.RemoveInterface(r.Context(), r.Caller, routerID(r), subnet, port)
	if err != nil {
		return nil, err
	}
	return interfaceView(r, p, subnet), nil
}

// routesIn decodes the routes that an action adds or removes.
func routesIn(r *httpapi.Request) ([]networks.Route, error) {
	o, err := decodeObject(r, "router")
	if err != nil {
		return nil, err
	}
	if _, err := object(o, "routes!"); err != nil {
		return nil, httpapi.BadRequest("Invalid input for router: %s", err)
	}
	routes, err := list(route)(o["routes"])
	if err != nil {
		return nil, httpapi.BadRequest("Invalid input for routes. Reason: %s.", err)
	}
	return routes, nil
}

// addRoutes answers PUT /routers/{id}/add_extraroutes.
func (s routers) addRoutes(r *httpapi.Request) (any, error) {
	routes, err := routesIn(r)
	if err != nil {
		return nil, err
	}
	v, err := s.AddRoutes(r.Context(), r.Caller, routerID(r), routes)
	return s.answer(r, v, err)
}

// removeRoutes answers PUT /routers/{id}/remove_extraroutes.
func (s routers) removeRoutes(r *httpapi.Request) (any, error) {
	routes, err := routesIn(r)
	if err != nil {
		return nil, err
	}
	v, err := s.RemoveRoutes(r.Context(), r.Caller, routerID(r), routes)
	return s.answer(r, v, err)
}
