package networks

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// FloatingIP is an address of an external network that a router translates to the address of a
// port.
type FloatingIP struct {
	structs.Meta
	Resource
	ID        structs.FloatingIPID `codec:"id"`
	NetworkID structs.NetworkID    `codec:"net"`
	Address   netip.Addr           `codec:"a"`

	// DNSName and DNSDomain, which has a final dot, are both set or both "".
	DNSName   string `codec:"dnsn,omitempty"`
	DNSDomain string `codec:"dnsd,omitempty"`

	// PortID is the port that it leads to, and FixedIP the address of that port; "" for none.
	PortID   structs.PortID   `codec:"port,omitempty"`
	FixedIP  netip.Addr       `codec:"fixed,omitempty"`
	RouterID structs.RouterID `codec:"router,omitempty"`
	// HomePortID is the port for which a job has allocated it. It outlasts that port, and ends when a user
	// changes PortID.
	HomePortID structs.PortID `codec:"home,omitempty"`
	// QoSPolicyID limits the bandwidth of the address.
	QoSPolicyID structs.QoSPolicyID `codec:"qos,omitempty"`
}

// FloatingIPSpec is a floating IP to be created. An invalid Address is chosen; an invalid FixedIP
// is the first IPv4 address of the port.
type FloatingIPSpec struct {
	FloatingIP FloatingIP       `codec:"f"`
	SubnetID   structs.SubnetID `codec:"s,omitempty"` // to choose the address from; "" for any
	// Entitled refuses the floating IP unless its network is still ExternalFor the project.
	Entitled bool `codec:"ent,omitempty"`
}

// FloatingIPCreateRequest creates all the floating IPs or none.
type FloatingIPCreateRequest struct {
	FloatingIPs []FloatingIPSpec `codec:"f"`
	Borrowed    Borrowed         `codec:"bor,omitempty"`
	Now         structs.Time     `codec:"now"`
}

// FloatingIPUpdateRequest replaces a floating IP. It fails with structs.IsChanged if
// FloatingIP.ModifyIndex is out of date.
type FloatingIPUpdateRequest struct {
	FloatingIP FloatingIP   `codec:"f"`
	Borrowed   Borrowed     `codec:"bor,omitempty"`
	Now        structs.Time `codec:"now"`
}

// FloatingIPDeleteRequest removes a floating IP and releases its address.
type FloatingIPDeleteRequest struct {
	ID      structs.FloatingIPID `codec:"id"`
	IfIndex uint64               `codec:"ix,omitempty"` // ModifyIndex that it must have; 0 is any
}

var floatingIPTable = state.NewTable("floating_ips", func(v *FloatingIP) []string { return []string{string(v.ID)} },
	state.NewIndex("qos", func(v *FloatingIP, keys *state.Keys) { addQoSKey(keys, v.QoSPolicyID) }),
	state.NewIndex("project", func(v *FloatingIP, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("port", func(v *FloatingIP, keys *state.Keys) {
		if v.PortID != "" {
			keys.Add(string(v.PortID))
		}
	}),
	state.NewIndex("router", func(v *FloatingIP, keys *state.Keys) {
		if v.RouterID != "" {
			keys.Add(string(v.RouterID))
		}
	}))

// GetFloatingIP returns a floating IP, or nil.
func GetFloatingIP(r state.Reader, id structs.FloatingIPID) *FloatingIP {
	return floatingIPTable.Get(r, string(id))
}

// FloatingIPs iterates over all floating IPs by id.
func FloatingIPs(r state.Reader) iter.Seq[*FloatingIP] { return floatingIPTable.All(r) }

// ProjectFloatingIPs iterates over the floating IPs of a project.
func ProjectFloatingIPs(r state.Reader, p structs.ProjectID) iter.Seq[*FloatingIP] {
	return floatingIPTable.Scan(r, "project", string(p))
}

// PortFloatingIPs iterates over the floating IPs that lead to a port.
func PortFloatingIPs(r state.Reader, id structs.PortID) iter.Seq[*FloatingIP] {
	return floatingIPTable.Scan(r, "port", string(id))
}

// routerFloatingIPs iterates over the floating IPs that a router translates.
func routerFloatingIPs(r state.Reader, id structs.RouterID) iter.Seq[*FloatingIP] {
	return floatingIPTable.Scan(r, "router", string(id))
}

// FloatingIPStatus returns ACTIVE if the floating IP leads to a port that its host has connected, or
// has port forwardings.
func FloatingIPStatus(r state.Reader, f *FloatingIP) PortStatus {
	if p := GetPort(r, f.PortID); p != nil && p.Status == PortActive || f.Forwards() {
		return PortActive
	}
	return PortDown
}

// floatingPortID returns the id of the port that holds the address on the external network.
func floatingPortID(id structs.FloatingIPID) structs.PortID {
	return structs.PortID(derivedID(string(id), "floating-ip"))
}

func floatingIPNotFound(id structs.FloatingIPID) error {
	return errorf(ReasonFloatingIPNotFound, "Floating IP %s could not be found", id)
}

// FloatingIPCreate creates floating IPs.
var FloatingIPCreate = fsm.RegisterOnce(142, "floating-ip-create",
	func(tx *state.Txn, r *FloatingIPCreateRequest) ([]*FloatingIP, error) {
		if err := r.Borrowed.check(tx); err != nil {
			return nil, err
		}
		var made []*FloatingIP
		for i := range r.FloatingIPs {
			f, err := CreateFloatingIP(tx, &r.FloatingIPs[i], r.Now)
			if err != nil {
				return nil, err
			}
			made = append(made, f)
		}
		return made, nil
	})

// CreateFloatingIP creates a floating IP as a part of a command. After an error its writes must be undone.
func CreateFloatingIP(tx *state.Txn, spec *FloatingIPSpec, now structs.Time) (*FloatingIP, error) {
	f := &spec.FloatingIP
	n := GetNetwork(tx, f.NetworkID)
	switch {
	case n == nil:
		return nil, networkNotFound(f.NetworkID)
	case !n.External:
		return nil, errorf(ReasonBadRequest, "Bad floatingip request: Network %s is not a valid external network.",
			n.ID)
	case spec.Entitled && !ExternalFor(tx, n, f.ProjectID):
		return nil, shareEnded(f.ProjectID)
	}
	if err := checkFloatingRecord(tx, &FloatingIP{}, f); err != nil {
		return nil, err
	}
	if err := takeQuota(tx, f.ProjectID, QuotaFloatingIP, 1); err != nil {
		return nil, err
	}
	port := PortSpec{Port: Port{ID: floatingPortID(f.ID), NetworkID: n.ID, DeviceID: string(f.ID),
		DeviceOwner: OwnerFloatingIP, Status: PortNone, NoSecurity: true,
		FixedIPs: []FixedIP{{SubnetID: spec.SubnetID, Address: f.Address}}}}
	if spec.SubnetID == "" && !f.Address.IsValid() {
		port.Port.FixedIPs = floatingWish(tx, n.ID)
	}
	if len(port.Port.FixedIPs) == 0 {
		return nil, errorf(ReasonBadRequest, "Bad floatingip request: Network %s does not contain any IPv4 subnet.",
			n.ID)
	}
	p, err := createPort(tx, &port, now)
	if err != nil {
		return nil, err
	}
	f.Address = p.FixedIPs[0].Address
	if !f.Address.Is4() || f.Address == GetSubnet(tx, p.FixedIPs[0].SubnetID).Gateway {
		return nil, errorf(ReasonBadRequest, "Bad floatingip request: %s cannot be a floating IP (want an IPv4 "+
			"address other than the gateway).", f.Address)
	}
	if err := associate(tx, f); err != nil {
		return nil, err
	}
	if err := checkQoSPolicy(tx, f.QoSPolicyID); err != nil {
		return nil, err
	}
	f.created(now)
	floatingIPTable.Put(tx, f)
	return f, nil
}

// floatingWish returns the wish for an IPv4 address of the network, from a subnet that has one
// left.
func floatingWish(r state.Reader, id structs.NetworkID) []FixedIP {
	for _, wish := range autoAddresses(r, &Port{NetworkID: id, DeviceOwner: OwnerFloatingIP}, true) {
		if GetSubnet(r, wish.SubnetID).IPVersion() == 4 {
			return []FixedIP{wish}
		}
	}
	return nil
}

// takesFloatingIPs reports whether floating IPs and port forwardings may lead to the port.
func (p *Port) takesFloatingIPs(r state.Reader) bool {
	if p.DeviceOwner == OwnerRouterInterface {
		return settings.Reached(r, fsm.FormatVersions)
	}
	return !p.ownService() && !p.ServesDevice()
}

// associate checks where the floating IP leads to, and finds the router between.
func associate(tx *state.Txn, f *FloatingIP) error {
	f.RouterID = ""
	if f.PortID == "" {
		f.FixedIP = netip.Addr{}
		return nil
	}
	p := GetPort(tx, f.PortID)
	if p == nil {
		return portNotFound(f.PortID)
	}
	if !p.takesFloatingIPs(tx) {
		return errorf(ReasonBadRequest, "Bad floatingip request: port %s belongs to %s.", p.ID, p.DeviceOwner)
	}
	i := slices.IndexFunc(p.FixedIPs, func(ip FixedIP) bool {
		return ip.Address == f.FixedIP || !f.FixedIP.IsValid() && ip.Address.Is4()
	})
	switch {
	case f.FixedIP.Is6():
		return errorf(ReasonBadRequest, "Bad floatingip request: Cannot process floating IP association with %s, "+
			"since that is not an IPv4 address.", f.FixedIP)
	case i < 0 && f.FixedIP.IsValid():
		return errorf(ReasonBadRequest, "Bad floatingip request: Port %s does not have fixed ip %s.", p.ID, f.FixedIP)
	case i < 0:
		return errorf(ReasonBadRequest, "Bad floatingip request: Cannot add floating IP to port %s that has no "+
			"fixed IPv4 addresses.", p.ID)
	}
	f.FixedIP = p.FixedIPs[i].Address
	if err := checkNoForwarding(tx, f); err != nil {
		return err
	}
	for other := range PortFloatingIPs(tx, p.ID) {
		if other.ID != f.ID && other.NetworkID == f.NetworkID && other.FixedIP == f.FixedIP {
			return errorf(ReasonFloatingIPAssociated,
				"Cannot associate floating IP %s (%s) with port %s using fixed IP %s, as that fixed IP already has "+
					"a floating IP on external network %s.", f.Address, f.ID, p.ID,
				f.FixedIP,
				f.NetworkID)
		}
	}
	f.RouterID = routerBetween(tx, p.FixedIPs[i].SubnetID, f.NetworkID, p.ProjectID)
	if f.RouterID == "" {
		return errorf(ReasonGatewayNotFound, "External network %s is not reachable from subnet %s.  Therefore, "+
			"cannot associate Port %s with a Floating IP.", f.NetworkID, p.FixedIPs[i].SubnetID, p.ID)
	}
	return nil
}

// routerBetween returns a router with an interface on the subnet and its gateway on the external
// network; "" if there is none. It prefers the router that has the gateway address of the subnet.
// Any other router must belong to the project or to the owner of the subnet, because every user of
// a shared network can connect one.
func routerBetween(r state.Reader, id structs.SubnetID, external structs.NetworkID,
	project structs.ProjectID) structs.RouterID {
	s := GetSubnet(r, id)
	if s.Gateway.IsValid() {
		if v := routerOf(r, AddressOwner(r, id, s.Gateway)); v != nil && v.ExternalID == external {
			return v.ID
		}
	}
	for p := range SubnetPorts(r, id) {
		v := routerOf(r, p)
		if v != nil && v.ExternalID == external && (v.ProjectID == project || v.ProjectID == s.ProjectID) {
			return v.ID
		}
	}
	return ""
}

// ExternalNetworkOf returns the external network of the router that is the gateway of a port's first IPv4
// subnet; "" if there is none, or if it is not ExternalFor the project of the port.
func ExternalNetworkOf(r state.Reader, p *Port) structs.NetworkID {
	i := slices.IndexFunc(p.FixedIPs, func(ip FixedIP) bool { return ip.Address.Is4() })
	if i < 0 {
		return ""
	}
	if s := GetSubnet(r, p.FixedIPs[i].SubnetID); s.Gateway.IsValid() {
		v := routerOf(r, AddressOwner(r, s.ID, s.Gateway))
		if v != nil && ExternalFor(r, GetNetwork(r, v.ExternalID), p.ProjectID) {
			return v.ExternalID
		}
	}
	return ""
}

// routerOf returns the router that p is an interface of, or nil. p may be nil.
func routerOf(r state.Reader, p *Port) *Router {
	if p == nil || p.DeviceOwner != OwnerRouterInterface {
		return nil
	}
	return GetRouter(r, structs.RouterID(p.DeviceID))
}

// FloatingIPUpdate replaces a floating IP.
var FloatingIPUpdate = fsm.RegisterOnce(143, "floating-ip-update",
	func(tx *state.Txn, r *FloatingIPUpdateRequest) (*FloatingIP, error) {
		if err := r.Borrowed.check(tx); err != nil {
			return nil, err
		}
		f := &r.FloatingIP
		old := GetFloatingIP(tx, f.ID)
		switch {
		case old == nil:
			return nil, floatingIPNotFound(f.ID)
		case old.ModifyIndex != f.ModifyIndex:
			return nil, structs.Changedf("floating IP %s was changed meanwhile", f.ID)
		}
		if err := checkFloatingRecord(tx, old, f); err != nil {
			return nil, err
		}
		if old.PortID != f.PortID {
			f.HomePortID = ""
		}
		if old.PortID != f.PortID || old.FixedIP != f.FixedIP {
			if err := associate(tx, f); err != nil {
				return nil, err
			}
		}
		if err := checkQoSPolicy(tx, f.QoSPolicyID); err != nil {
			return nil, err
		}
		f.changed(r.Now)
		floatingIPTable.Put(tx, f)
		return f, nil
	})

// FloatingIPDelete removes a floating IP.
var FloatingIPDelete = fsm.RegisterOnce(144, "floating-ip-delete",
	func(tx *state.Txn, r *FloatingIPDeleteRequest) (fsm.None, error) {
		f := GetFloatingIP(tx, r.ID)
		if f == nil {
			return fsm.None{}, floatingIPNotFound(r.ID)
		}
		if err := checkIndex(f.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		DeleteFloatingIP(tx, f)
		return fsm.None{}, nil
	})

// MoveFloatingIP lets a floating IP lead to another port. It does nothing if that is not possible.
func MoveFloatingIP(tx *state.Txn, old *FloatingIP, to structs.PortID, now structs.Time) {
	f := *old
	f.PortID, f.FixedIP = to, netip.Addr{}
	if f.HomePortID != "" {
		f.HomePortID = to
	}
	if associate(tx, &f) == nil {
		f.changed(now)
		floatingIPTable.Put(tx, &f)
	}
}

// Reaches reports whether a router connects a network to an external one, for the floating IPs of a project.
func Reaches(r state.Reader, id, external structs.NetworkID, project structs.ProjectID) bool {
	for s := range NetworkSubnets(r, id) {
		if routerBetween(r, s.ID, external, project) != "" {
			return true
		}
	}
	return false
}

// DeleteFloatingIP removes a floating IP and releases its address.
func DeleteFloatingIP(tx *state.Txn, f *FloatingIP) {
	if p := GetPort(tx, floatingPortID(f.ID)); p != nil {
		deletePort(tx, p)
	}
	clearForwardings(tx, f.ID)
	floatingIPTable.Delete(tx, string(f.ID))
	addUsage(tx, f.ProjectID, QuotaFloatingIP, -1)
}

// disassociate makes a floating IP lead nowhere.
func disassociate(tx *state.Txn, old *FloatingIP, now structs.Time) {
	clearForwardings(tx, old.ID)
	f := *old
	f.PortID, f.FixedIP, f.RouterID = "", netip.Addr{}, ""
	f.changed(now)
	floatingIPTable.Put(tx, &f)
}

// dropFloatingIPs ends the associations and port forwardings of the addresses that a port loses.
func dropFloatingIPs(tx *state.Txn, p *Port, keep []FixedIP, now structs.Time) {
	dropForwardings(tx, p, keep, now)
	for _, old := range slices.Collect(PortFloatingIPs(tx, p.ID)) {
		if slices.ContainsFunc(keep, func(ip FixedIP) bool { return ip.Address == old.FixedIP }) {
			continue
		}
		disassociate(tx, old, now)
	}
}
