package networks

import (
	"iter"
	"net/netip"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// MaxRoutes limits the extra routes of a router, as in Neutron.
const MaxRoutes = 30

// Router forwards packets between subnets, and to an external network.
type Router struct {
	structs.Meta
	Resource
	ID        structs.RouterID `codec:"id"`
	AdminDown bool             `codec:"down,omitempty"`
	ZoneHints []string         `codec:"zones,omitempty"`
	Routes    []Route          `codec:"routes,omitempty"`

	ExternalID structs.NetworkID `codec:"ext,omitempty"` // external network of the gateway; "" without one
	NoSNAT     bool              `codec:"nosnat,omitempty"`
	// QoSPolicyID limits the bandwidth of the gateway.
	QoSPolicyID structs.QoSPolicyID `codec:"qos,omitempty"`
	// GatewayHostID is the host that translates the addresses of ports without a floating IP. The
	// leader chooses it. GatewayGeneration rises with each choice.
	GatewayHostID     structs.HostID `codec:"gwh,omitempty"`
	GatewayGeneration uint64         `codec:"gwg,omitempty"`
	// Gateways counts the gateway ports that the router has had.
	Gateways int `codec:"gws,omitempty"`
	// Egress is empty if all subnets have EgressOpen and no Routes. EC2's route tables set it.
	Egress []Egress `codec:"egress,omitempty"`
}

// RouterSpec is a router to be created or changed.
type RouterSpec struct {
	Router Router `codec:"r"`
	// External has the wished addresses on the external network; empty for any. They count only if
	// the router gets another gateway or SetExternal is set.
	External    []FixedIP `codec:"ips,omitempty"`
	SetExternal bool      `codec:"set,omitempty"`
	// Entitled refuses a new gateway unless its network is still ExternalFor the project.
	Entitled bool `codec:"ent,omitempty"`
}

// RouterCreateRequest creates all the routers or none.
type RouterCreateRequest struct {
	Routers  []RouterSpec `codec:"r"`
	Borrowed Borrowed     `codec:"bor,omitempty"`
	Now      structs.Time `codec:"now"`
}

// RouterUpdateRequest replaces a router. It fails with structs.IsChanged if Router.ModifyIndex is
// out of date.
type RouterUpdateRequest struct {
	RouterSpec
	Borrowed Borrowed     `codec:"bor,omitempty"`
	Now      structs.Time `codec:"now"`
}

// RouterDeleteRequest removes a router with its gateway. ReasonRouterInUse: it has interfaces.
type RouterDeleteRequest struct {
	ID      structs.RouterID `codec:"id"`
	IfIndex uint64           `codec:"ix,omitempty"` // ModifyIndex that it must have; 0 is any
	Now     structs.Time     `codec:"now"`
}

// RouterInterfaceRequest adds or removes an interface of a router. With SubnetID alone, the
// interface has the gateway address of the subnet.
type RouterInterfaceRequest struct {
	RouterID structs.RouterID `codec:"r"`
	SubnetID structs.SubnetID `codec:"s,omitempty"`
	PortID   structs.PortID   `codec:"p,omitempty"`
	Now      structs.Time     `codec:"now"`
}

// RouterGatewayHostRequest moves the address translation of a router to a host. It is KindConflict
// if Generation is out of date.
type RouterGatewayHostRequest struct {
	ID         structs.RouterID `codec:"id"`
	HostID     structs.HostID   `codec:"h"`
	Generation uint64           `codec:"g"`
}

var routerTable = state.NewTable("routers", func(v *Router) []string { return []string{string(v.ID)} },
	state.NewIndex("qos", func(v *Router, keys *state.Keys) { addQoSKey(keys, v.QoSPolicyID) }),
	state.NewIndex("project", func(v *Router, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("gateway_host", func(v *Router, keys *state.Keys) {
		if v.GatewayHostID != "" {
			keys.Add(string(v.GatewayHostID))
		}
	}))

// GetRouter returns a router, or nil.
func GetRouter(r state.Reader, id structs.RouterID) *Router { return routerTable.Get(r, string(id)) }

// Routers iterates over all routers by id.
func Routers(r state.Reader) iter.Seq[*Router] { return routerTable.All(r) }

// ProjectRouters iterates over the routers of a project.
func ProjectRouters(r state.Reader, p structs.ProjectID) iter.Seq[*Router] {
	return routerTable.Scan(r, "project", string(p))
}

// RouterInterfaces returns the ports by which a router is connected to subnets.
func RouterInterfaces(r state.Reader, id structs.RouterID) []*Port {
	return slices.DeleteFunc(DevicePorts(r, string(id)), func(p *Port) bool {
		return p.DeviceOwner != OwnerRouterInterface
	})
}

// NetworkInterfaces iterates over the interfaces that routers have on a network.
func NetworkInterfaces(r state.Reader, id structs.NetworkID) iter.Seq[*Port] {
	return portTable.Scan(r, "router", string(id), OwnerRouterInterface)
}

// GatewayPort returns the port of a router on its external network, or nil.
func GatewayPort(r state.Reader, id structs.RouterID) *Port {
	for _, p := range DevicePorts(r, string(id)) {
		if p.DeviceOwner == OwnerRouterGateway {
			return p
		}
	}
	return nil
}

// interfaceSubnets iterates over the subnets of a router's interfaces.
func interfaceSubnets(r state.Reader, id structs.RouterID) iter.Seq2[*Port, *Subnet] {
	return func(yield func(*Port, *Subnet) bool) {
		for _, p := range RouterInterfaces(r, id) {
			for _, ip := range p.FixedIPs {
				if s := GetSubnet(r, ip.SubnetID); s != nil && !yield(p, s) {
					return
				}
			}
		}
	}
}

// RouterCreate creates routers.
var RouterCreate = fsm.RegisterOnce(136, "router-create",
	func(tx *state.Txn, r *RouterCreateRequest) ([]*Router, error) {
		if err := r.Borrowed.check(tx); err != nil {
			return nil, err
		}
		var made []*Router
		for i := range r.Routers {
			spec := &r.Routers[i]
			v := &spec.Router
			if err := takeQuota(tx, v.ProjectID, QuotaRouter, 1); err != nil {
				return nil, err
			}
			v.created(r.Now)
			if err := setGateway(tx, &Router{ID: v.ID}, spec, r.Now); err != nil {
				return nil, err
			}
			routerTable.Put(tx, v)
			made = append(made, v)
		}
		return made, nil
	})

// setGateway makes the gateway port as spec wishes. old is the router as it was.
func setGateway(tx *state.Txn, old *Router, spec *RouterSpec, now structs.Time) error {
	v := &spec.Router
	if err := checkQoSPolicy(tx, v.QoSPolicyID); err != nil {
		return err
	}
	if old.ExternalID == v.ExternalID && !(spec.SetExternal && v.ExternalID != "") {
		return nil
	}
	port := GatewayPort(tx, v.ID)
	if old.ExternalID != v.ExternalID && port != nil {
		if err := gatewayIsFree(tx, old); err != nil {
			return err
		}
		deletePort(tx, port)
		port = nil
	}
	if v.ExternalID == "" {
		v.GatewayHostID = ""
		return nil
	}
	n := GetNetwork(tx, v.ExternalID)
	switch {
	case n == nil:
		return networkNotFound(v.ExternalID)
	case !n.External:
		return errorf(ReasonBadRequest, "Bad router request: Network %s is not an external network.", n.ID)
	case spec.Entitled && !ExternalFor(tx, n, v.ProjectID):
		return shareEnded(v.ProjectID)
	}
	for s := range NetworkSubnets(tx, n.ID) {
		if err := checkOverlap(tx, v, s); err != nil {
			return err
		}
	}
	if port != nil {
		p := port.Copy()
		p.FixedIPs = spec.External
		if err := chooseAddresses(tx, p, port.FixedIPs); err != nil {
			return err
		}
		p.changed(now)
		portTable.Put(tx, p)
		return nil
	}
	v.Gateways++
	gw := PortSpec{AutoAddresses: len(spec.External) == 0, Port: Port{
		ID:        structs.PortID(derivedID(string(v.ID), "gateway-"+strconv.Itoa(v.Gateways))),
		NetworkID: n.ID, DeviceID: string(v.ID), DeviceOwner: OwnerRouterGateway, FixedIPs: spec.External,
		Status: PortActive, NoSecurity: true}}
	p, err := createPort(tx, &gw, now)
	if err == nil && len(p.FixedIPs) == 0 && !settings.Reached(tx, fsm.FormatVersions) {
		return errorf(ReasonBadRequest, "Bad router request: network %s has no subnet with free addresses", n.ID)
	}
	return err
}

// addressGateways gives an address of a new subnet to the gateways on its network that have none. It
// skips routers with an interface that overlaps with the subnet.
func addressGateways(tx *state.Txn, s *Subnet, now structs.Time) {
	if !s.Serves(OwnerRouterGateway) || !settings.Reached(tx, fsm.FormatVersions) {
		return
	}
	for _, old := range slices.Collect(portTable.Scan(tx, "router", string(s.NetworkID), OwnerRouterGateway)) {
		v := GetRouter(tx, structs.RouterID(old.DeviceID))
		if v == nil || len(old.FixedIPs) > 0 || checkOverlap(tx, v, s) != nil {
			continue
		}
		a, ok := takeAddress(tx, s, derivedNumber(string(old.ID)))
		if !ok {
			return
		}
		p := old.Copy()
		p.FixedIPs = []FixedIP{{s.ID, a}}
		p.changed(now)
		portTable.Put(tx, p)
		touchRouter(tx, v, now)
	}
}

// gatewayIsFree refuses to remove a gateway that floating IPs need.
func gatewayIsFree(r state.Reader, v *Router) error {
	for f := range routerFloatingIPs(r, v.ID) {
		return errorf(ReasonGatewayHasFloatingIP, "Gateway cannot be updated for router %s, since a gateway to "+
			"external network %s is required by one or more floating IPs, for example %s.", v.ID, v.ExternalID,
			f.Address)
	}
	return nil
}

// RouterUpdate replaces a router.
var RouterUpdate = fsm.RegisterOnce(137, "router-update",
	func(tx *state.Txn, r *RouterUpdateRequest) (*Router, error) {
		if err := r.Borrowed.check(tx); err != nil {
			return nil, err
		}
		v := &r.Router
		old := GetRouter(tx, v.ID)
		switch {
		case old == nil:
			return nil, routerNotFound(v.ID)
		case old.ModifyIndex != v.ModifyIndex:
			return nil, structs.Changedf("router %s was changed meanwhile", v.ID)
		}
		v.Gateways = old.Gateways
		if err := setGateway(tx, old, &r.RouterSpec, r.Now); err != nil {
			return nil, err
		}
		if !slices.Equal(old.Routes, v.Routes) || old.ExternalID != v.ExternalID || r.SetExternal {
			if err := checkRoutes(tx, v); err != nil {
				return nil, err
			}
		}
		v.changed(r.Now)
		routerTable.Put(tx, v)
		return v, nil
	})

// checkRoutes wants the next hop of each route on a subnet of the router, and not to be the router.
func checkRoutes(r state.Reader, v *Router) error {
	for _, route := range v.Routes {
		if route.Destination.Addr().Is4() != route.NextHop.Is4() {
			return errorf(ReasonInvalidRoutes, "Invalid format for routes: [{'destination': '%s', 'nexthop': "+
				"'%s'}], the addresses have different IP versions", route.Destination, route.NextHop)
		}
		if !reaches(r, v.ID, route.NextHop) {
			return errorf(ReasonInvalidRoutes, "Invalid format for routes: [{'destination': '%s', 'nexthop': "+
				"'%s'}], the nexthop is not connected with router", route.Destination, route.NextHop)
		}
		if routerHas(r, v.ID, route.NextHop) {
			return errorf(ReasonInvalidRoutes, "Invalid format for routes: [{'destination': '%s', 'nexthop': "+
				"'%s'}], the nexthop is used by router", route.Destination, route.NextHop)
		}
	}
	return nil
}

// reaches reports whether an address is on a subnet of the router or of its gateway.
func reaches(r state.Reader, id structs.RouterID, a netip.Addr) bool {
	for _, p := range DevicePorts(r, string(id)) {
		for _, ip := range p.FixedIPs {
			if s := GetSubnet(r, ip.SubnetID); s != nil && s.usable(a) {
				return true
			}
		}
	}
	return false
}

func routerHas(r state.Reader, id structs.RouterID, a netip.Addr) bool {
	return slices.ContainsFunc(DevicePorts(r, string(id)), func(p *Port) bool {
		return slices.ContainsFunc(p.FixedIPs, func(ip FixedIP) bool { return ip.Address == a })
	})
}

// RouterDelete removes a router.
var RouterDelete = fsm.RegisterOnce(138, "router-delete",
	func(tx *state.Txn, r *RouterDeleteRequest) (fsm.None, error) {
		v := GetRouter(tx, r.ID)
		if v == nil {
			return fsm.None{}, routerNotFound(r.ID)
		}
		if err := checkIndex(v.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		if ports := RouterInterfaces(tx, r.ID); len(ports) > 0 {
			return fsm.None{}, errorf(ReasonRouterInUse,
				"Router %s still has ports, for example %s: remove its interfaces first", r.ID, ports[0].ID)
		}
		deleteRouter(tx, v)
		return fsm.None{}, nil
	})

// deleteRouter removes a router with its ports.
func deleteRouter(tx *state.Txn, v *Router) {
	for _, p := range DevicePorts(tx, string(v.ID)) {
		deletePort(tx, p)
	}
	routerTable.Delete(tx, string(v.ID))
	addUsage(tx, v.ProjectID, QuotaRouter, -1)
}

// RouterInterfaceAdd connects a router to a subnet, and returns the port.
var RouterInterfaceAdd = fsm.RegisterOnce(139, "router-interface-add",
	func(tx *state.Txn, r *RouterInterfaceRequest) (*Port, error) {
		v := GetRouter(tx, r.RouterID)
		if v == nil {
			return nil, routerNotFound(r.RouterID)
		}
		add := addSubnet
		if r.PortID != "" {
			add = addPort
		}
		p, err := add(tx, v, r)
		if err != nil {
			return nil, err
		}
		if err := checkExits(tx, p.NetworkID); err != nil {
			return nil, err
		}
		touchRouter(tx, v, r.Now)
		return p, nil
	})

// touchRouter counts a change of the interfaces of a router.
func touchRouter(tx *state.Txn, old *Router, now structs.Time) {
	v := *old
	v.changed(now)
	routerTable.Put(tx, &v)
}

// addSubnet makes a port with the gateway address of the subnet.
func addSubnet(tx *state.Txn, v *Router, r *RouterInterfaceRequest) (*Port, error) {
	s := GetSubnet(tx, r.SubnetID)
	switch {
	case s == nil:
		return nil, subnetNotFound(r.SubnetID)
	case !s.Gateway.IsValid():
		return nil, errorf(ReasonBadRequest, "Bad router request: Subnet for router interface must have a gateway IP.")
	}
	if err := checkInterface(tx, v, s); err != nil {
		return nil, err
	}
	spec := PortSpec{Port: Port{
		ID:        structs.PortID(derivedID(string(v.ID)+string(s.ID), "interface-"+strconv.FormatInt(v.Revision, 10))),
		NetworkID: s.NetworkID, DeviceID: string(v.ID), DeviceOwner: OwnerRouterInterface,
		FixedIPs: []FixedIP{{s.ID, s.Gateway}}, Status: PortActive, NoSecurity: true}}
	spec.Port.ProjectID = v.ProjectID
	return createPort(tx, &spec, r.Now)
}

// addPort gives a port that has no device to the router.
func addPort(tx *state.Txn, v *Router, r *RouterInterfaceRequest) (*Port, error) {
	old := GetPort(tx, r.PortID)
	switch {
	case old == nil:
		return nil, portNotFound(r.PortID)
	case old.DeviceID != "":
		return nil, errorf(ReasonPortInUse, "Unable to complete operation on port %s for network %s. Port already "+
			"has an attached device %s.", old.ID, old.NetworkID, old.DeviceID)
	case old.TrunkID != "":
		return nil, old.inTrunk()
	case len(old.FixedIPs) == 0:
		return nil, errorf(ReasonBadRequest, "Bad router request: Router port must have at least one fixed IP.")
	}
	for f := range PortFloatingIPs(tx, old.ID) {
		return nil, errorf(ReasonPortInUse, "Unable to complete operation on port %s for network %s. It has floating "+
			"IP %s: disassociate it first.", old.ID, old.NetworkID, f.Address)
	}
	for f := range PortForwardings(tx, old.ID) {
		return nil, errorf(ReasonPortInUse, "Unable to complete operation on port %s for network %s. It has port "+
			"forwarding %s: delete it first.", old.ID, old.NetworkID, f.ID)
	}
	for _, ip := range old.FixedIPs {
		if err := checkInterface(tx, v, GetSubnet(tx, ip.SubnetID)); err != nil {
			return nil, err
		}
	}
	p := old.Copy()
	p.DeviceID, p.DeviceOwner, p.Status = string(v.ID), OwnerRouterInterface, PortActive
	p.NoSecurity, p.Groups, p.AddressPairs = true, nil, nil
	p.changed(r.Now)
	portTable.Put(tx, p)
	return p, nil
}

// checkInterface refuses an interface on a subnet that overlaps with the router's external network
// or with another interface.
func checkInterface(r state.Reader, v *Router, s *Subnet) error {
	for other := range NetworkSubnets(r, v.ExternalID) {
		if other.CIDR.Overlaps(s.CIDR) {
			return errorf(ReasonBadRequest, "Bad router request: Cidr %s of subnet %s overlaps with cidr %s of "+
				"external subnet %s.", s.CIDR, s.ID, other.CIDR, other.ID)
		}
	}
	return checkOverlap(r, v, s)
}

// checkOverlap refuses a subnet that the router has, or whose addresses overlap with one that it
// has.
func checkOverlap(r state.Reader, v *Router, s *Subnet) error {
	for p, other := range interfaceSubnets(r, v.ID) {
		if other.ID == s.ID {
			return errorf(ReasonBadRequest, "Bad router request: Router already has a port on subnet %s.", s.ID)
		}
		if other.CIDR.Overlaps(s.CIDR) {
			return errorf(ReasonBadRequest, "Bad router request: Cidr %s of subnet %s overlaps with cidr %s of "+
				"subnet %s (port %s).", s.CIDR, s.ID, other.CIDR, other.ID, p.ID)
		}
	}
	return nil
}

// RouterInterfaceRemove disconnects a router from a subnet, and returns the port, which is deleted.
var RouterInterfaceRemove = fsm.RegisterOnce(140, "router-interface-remove",
	func(tx *state.Txn, r *RouterInterfaceRequest) (*Port, error) {
		v := GetRouter(tx, r.RouterID)
		if v == nil {
			return nil, routerNotFound(r.RouterID)
		}
		p, err := interfaceOf(tx, v, r)
		if err != nil {
			return nil, err
		}
		for _, ip := range p.FixedIPs {
			if err := interfaceIsFree(tx, v, GetSubnet(tx, ip.SubnetID)); err != nil {
				return nil, err
			}
		}
		deletePort(tx, p)
		sweepAfter(tx, p)
		touchRouter(tx, v, r.Now)
		return p, nil
	})

// interfaceOf returns the port that the request names by itself, by its subnet, or by both.
func interfaceOf(r state.Reader, v *Router, req *RouterInterfaceRequest) (*Port, error) {
	onSubnet := func(p *Port) bool {
		return slices.ContainsFunc(p.FixedIPs, func(ip FixedIP) bool { return ip.SubnetID == req.SubnetID })
	}
	for _, p := range RouterInterfaces(r, v.ID) {
		switch {
		case req.PortID == "" && onSubnet(p), p.ID == req.PortID && (req.SubnetID == "" || onSubnet(p)):
			return p, nil
		case p.ID == req.PortID:
			return nil, errorf(ReasonPortMismatch, "Subnet on port %s does not match the requested subnet %s.", p.ID,
				req.SubnetID)
		}
	}
	if req.PortID != "" {
		return nil, errorf(ReasonInterfaceNotFound, "Router %s does not have an interface with id %s", v.ID, req.PortID)
	}
	return nil, errorf(ReasonInterfaceNotForSubnet, "Router %s has no interface on subnet %s", v.ID, req.SubnetID)
}

// interfaceIsFree refuses to disconnect a subnet that floating IPs or routes need.
func interfaceIsFree(r state.Reader, v *Router, s *Subnet) error {
	for f := range routerFloatingIPs(r, v.ID) {
		if f.leadsInto(r, s.CIDR) {
			return errorf(ReasonInterfaceHasFloatingIP,
				"Router interface for subnet %s on router %s cannot be deleted, as it is required by one or more "+
					"floating IPs.", s.ID, v.ID)
		}
	}
	for _, route := range v.Routes {
		if s.CIDR.Contains(route.NextHop) {
			return errorf(ReasonInterfaceHasRoute, "Router interface for subnet %s on router %s cannot be deleted, "+
				"as it is required by one or more routes.", s.ID, v.ID)
		}
	}
	return nil
}

// RouterGatewayHost moves the address translation of a router to a host.
var RouterGatewayHost = fsm.RegisterOnce(141, "router-gateway-host",
	func(tx *state.Txn, r *RouterGatewayHostRequest) (fsm.None, error) {
		old := GetRouter(tx, r.ID)
		if old == nil {
			return fsm.None{}, routerNotFound(r.ID)
		}
		if old.GatewayGeneration != r.Generation {
			return fsm.None{}, structs.Changedf("the gateway of router %s was moved meanwhile", r.ID)
		}
		v := *old
		v.GatewayHostID = r.HostID
		v.GatewayGeneration++
		routerTable.Put(tx, &v)
		return fsm.None{}, nil
	})
