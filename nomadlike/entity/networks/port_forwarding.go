package networks

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// PortForwarding leads ports of a floating IP to an address of a port. The floating IP then has a router
// and no port, and the gateway host of the router translates it.
type PortForwarding struct {
	structs.Meta
	Resource // ProjectID is that of the floating IP
	Forward

	ID           structs.PortForwardingID `codec:"id"`
	FloatingIPID structs.FloatingIPID     `codec:"fip"`
	PortID       structs.PortID           `codec:"port"`
}

// Forward is the translation of a PortForwarding. Internal is one port, or as many as External.
type Forward struct {
	Protocol string     `codec:"proto"` // tcp or udp
	External PortRange  `codec:"ext"`
	FixedIP  netip.Addr `codec:"fixed"`
	Internal PortRange  `codec:"int"`
}

// PortRange is a range of TCP or UDP ports with both ends. The zero value is no range.
type PortRange struct {
	First uint16 `codec:"a"`
	Last  uint16 `codec:"z"`
}

// Len returns the number of ports.
func (p PortRange) Len() int { return int(p.Last) - int(p.First) + 1 }

// Overlaps reports whether two ranges have a port in common.
func (p PortRange) Overlaps(o PortRange) bool { return p.First <= o.Last && o.First <= p.Last }

// Shifts reports whether a range leads to a range with other numbers. Hosts need an entry for each of its ports.
func (f *Forward) Shifts() bool { return f.Internal.Len() > 1 && f.Internal != f.External }

// Target returns the internal port for an external one.
func (f *Forward) Target(external uint16) uint16 {
	return min(f.Internal.First+(external-f.External.First), f.Internal.Last)
}

// Limits of one floating IP.
const (
	maxForwardings  = 200
	maxShiftedPorts = 4096
)

// Reasons of port forwardings.
const (
	ReasonForwardingNotFound Reason = "PortForwardingNotFound"
	ReasonFloatingIPForwards Reason = "FipInUseByPortForwarding"
	ReasonFloatingIPHasPort  Reason = "FipInUseByPort"
	ReasonPortHasForwarding  Reason = "PortHasPortForwarding"
	ReasonPortHasFloatingIP  Reason = "PortHasBindingFloatingIP"
)

// PortForwardingPutRequest creates or replaces all the port forwardings or none. One that exists must have
// its ModifyIndex, or the request fails with structs.IsChanged.
type PortForwardingPutRequest struct {
	Forwardings []PortForwarding `codec:"f"`
	Now         structs.Time     `codec:"now"`
}

var forwardingTable = state.NewTable("port_forwardings",
	func(v *PortForwarding) []string { return []string{string(v.ID)} },
	state.NewIndex("floating_ip", func(v *PortForwarding, keys *state.Keys) { keys.Add(string(v.FloatingIPID)) }),
	state.NewIndex("port", func(v *PortForwarding, keys *state.Keys) { keys.Add(string(v.PortID)) }))

// GetPortForwarding returns a port forwarding, or nil.
func GetPortForwarding(r state.Reader, id structs.PortForwardingID) *PortForwarding {
	return forwardingTable.Get(r, string(id))
}

// Forwardings iterates over the port forwardings of a floating IP.
func Forwardings(r state.Reader, id structs.FloatingIPID) iter.Seq[*PortForwarding] {
	return forwardingTable.Scan(r, "floating_ip", string(id))
}

// PortForwardings iterates over the port forwardings that lead to a port.
func PortForwardings(r state.Reader, id structs.PortID) iter.Seq[*PortForwarding] {
	return forwardingTable.Scan(r, "port", string(id))
}

// Forwards reports whether the floating IP has port forwardings.
func (f *FloatingIP) Forwards() bool { return f.PortID == "" && f.RouterID != "" }

// ForwardingNotFound returns the error for a port forwarding that does not exist.
func ForwardingNotFound(id structs.PortForwardingID) error {
	return errorf(ReasonForwardingNotFound, "Port Forwarding %s could not be found.", id)
}

// PortForwardingPut creates or replaces port forwardings.
var PortForwardingPut = fsm.RegisterOnce(630, "port-forwarding-put",
	func(tx *state.Txn, r *PortForwardingPutRequest) ([]*PortForwarding, error) {
		var made []*PortForwarding
		for i := range r.Forwardings {
			v := &r.Forwardings[i]
			if err := putForwarding(tx, v, r.Now); err != nil {
				return nil, err
			}
			made = append(made, v)
		}
		return made, nil
	})

func putForwarding(tx *state.Txn, v *PortForwarding, now structs.Time) error {
	if err := stamp(v, GetPortForwarding(tx, v.ID), now); err != nil {
		return err
	}
	f := GetFloatingIP(tx, v.FloatingIPID)
	if f == nil {
		return floatingIPNotFound(v.FloatingIPID)
	}
	if err := v.check(); err != nil {
		return err
	}
	router, err := forwardingRouter(tx, f, v)
	if err != nil {
		return err
	}
	if err := checkOtherForwardings(tx, f, v, router); err != nil {
		return err
	}
	v.ProjectID = f.ProjectID
	forwardingTable.Put(tx, v)
	touchFloatingIP(tx, f, router, now)
	return nil
}

func badForwarding(format string, args ...any) error {
	return errorf(ReasonBadRequest, "Bad port_forwarding request: "+format, args...)
}

func (f *Forward) check() error {
	switch {
	case f.Protocol != "tcp" && f.Protocol != "udp":
		return badForwarding("protocol %s cannot be forwarded (want tcp or udp).", f.Protocol)
	case f.External.First == 0 || f.External.Len() < 1:
		return badForwarding("external_port or external_port_range is required.")
	case f.Internal.First == 0 || f.Internal.Len() < 1:
		return badForwarding("internal_port or internal_port_range is required.")
	case f.Internal.Len() != 1 && f.Internal.Len() != f.External.Len():
		return badForwarding("%d external ports cannot lead to %d internal ones (want as many, or one).",
			f.External.Len(), f.Internal.Len())
	}
	return nil
}

// forwardingRouter checks where a port forwarding leads to, and returns the router between.
func forwardingRouter(r state.Reader, f *FloatingIP, v *PortForwarding) (structs.RouterID, error) {
	p := GetPort(r, v.PortID)
	switch {
	case f.PortID != "":
		return "", errorf(ReasonFloatingIPHasPort, "Floating IP %s is associated with port %s: disassociate it first.",
			f.ID, f.PortID)
	case p == nil:
		return "", portNotFound(v.PortID)
	case !p.takesFloatingIPs(r):
		return "", badForwarding("port %s belongs to %s.", p.ID, p.DeviceOwner)
	}
	i := slices.IndexFunc(p.FixedIPs, func(ip FixedIP) bool { return ip.Address == v.FixedIP })
	if i < 0 || !v.FixedIP.Is4() {
		return "", badForwarding("%s is not an IPv4 address of port %s.", v.FixedIP, p.ID)
	}
	for other := range PortFloatingIPs(r, p.ID) {
		if other.FixedIP == v.FixedIP { // replies would leave by that floating IP, on the host of the port
			return "", errorf(ReasonPortHasFloatingIP, "Cannot forward to address %s of port %s, which has "+
				"floating IP %s.", v.FixedIP, p.ID, other.Address)
		}
	}
	router := routerBetween(r, p.FixedIPs[i].SubnetID, f.NetworkID, p.ProjectID)
	if router == "" {
		return "", badForwarding("External network %s is not reachable from subnet %s.", f.NetworkID,
			p.FixedIPs[i].SubnetID)
	}
	return router, nil
}

// checkOtherForwardings refuses ports that are forwarded already, a second router, and too many forwardings.
func checkOtherForwardings(r state.Reader, f *FloatingIP, v *PortForwarding, router structs.RouterID) error {
	all := []*PortForwarding{v}
	for o := range Forwardings(r, f.ID) {
		switch {
		case o.ID == v.ID:
			continue
		case router != f.RouterID:
			return badForwarding("floating IP %s forwards ports through router %s, which does not serve port %s.",
				f.ID, f.RouterID, v.PortID)
		case o.Protocol == v.Protocol && o.External.Overlaps(v.External):
			return badForwarding("the external ports collide with those of port forwarding %s.", o.ID)
		}
		all = append(all, o)
	}
	others := 0
	for o := range PortForwardings(r, v.PortID) {
		if o.ID == v.ID {
			continue
		}
		if others++; o.Protocol == v.Protocol && o.FixedIP == v.FixedIP && o.Internal.Overlaps(v.Internal) {
			return badForwarding("the internal ports collide with those of port forwarding %s.", o.ID)
		}
	}
	shifted := 0
	for _, o := range all {
		if o.Shifts() {
			shifted += o.External.Len()
		}
	}
	switch {
	case len(all) > maxForwardings || others >= maxForwardings:
		return errorf(ReasonOverQuota, "Quota exceeded for resources: ['port_forwarding']. A floating IP and a port "+
			"can have at most %d.", maxForwardings)
	case shifted > maxShiftedPorts:
		return badForwarding("%d ports of the floating IP would lead to ranges with other numbers (want at most %d).",
			shifted, maxShiftedPorts)
	}
	return nil
}

// touchFloatingIP counts a change of the port forwardings of a floating IP, so that its router gets them.
func touchFloatingIP(tx *state.Txn, old *FloatingIP, router structs.RouterID, now structs.Time) {
	f := *old
	f.RouterID = router
	f.changed(now)
	floatingIPTable.Put(tx, &f)
}

// PortForwardingDelete removes a port forwarding.
var PortForwardingDelete = fsm.RegisterOnce(631, "port-forwarding-delete",
	func(tx *state.Txn, r *DeleteRequest[structs.PortForwardingID]) (fsm.None, error) {
		v := GetPortForwarding(tx, r.ID)
		if v == nil {
			return fsm.None{}, ForwardingNotFound(r.ID)
		}
		if err := checkIndex(v.Meta, r.IfIndex); err != nil {
			return fsm.None{}, err
		}
		deleteForwarding(tx, v, r.Now)
		return fsm.None{}, nil
	})

func deleteForwarding(tx *state.Txn, v *PortForwarding, now structs.Time) {
	forwardingTable.Delete(tx, string(v.ID))
	f := GetFloatingIP(tx, v.FloatingIPID)
	router := f.RouterID
	if forwardingTable.First(tx, "floating_ip", string(f.ID)) == nil {
		router = ""
	}
	touchFloatingIP(tx, f, router, now)
}

// clearForwardings removes the port forwardings of a floating IP that is deleted or loses its router.
func clearForwardings(tx *state.Txn, id structs.FloatingIPID) {
	for _, v := range slices.Collect(Forwardings(tx, id)) {
		forwardingTable.Delete(tx, string(v.ID))
	}
}

// dropForwardings removes the port forwardings that lead to addresses which a port loses.
func dropForwardings(tx *state.Txn, p *Port, keep []FixedIP, now structs.Time) {
	for _, v := range slices.Collect(PortForwardings(tx, p.ID)) {
		if !slices.ContainsFunc(keep, func(ip FixedIP) bool { return ip.Address == v.FixedIP }) {
			deleteForwarding(tx, v, now)
		}
	}
}

// checkNoForwarding refuses to associate a floating IP if it or its fixed IP has port forwardings.
func checkNoForwarding(r state.Reader, f *FloatingIP) error {
	if forwardingTable.First(r, "floating_ip", string(f.ID)) != nil {
		return errorf(ReasonFloatingIPForwards, "Floating IP %s in use by Port Forwarding resources.", f.ID)
	}
	for v := range PortForwardings(r, f.PortID) {
		if v.FixedIP == f.FixedIP {
			return errorf(ReasonPortHasForwarding, "Cannot associate floating IP to port %s because it already has "+
				"port forwarding %s.", f.PortID, v.ID)
		}
	}
	return nil
}

// leadsInto reports whether the floating IP or one of its port forwardings leads to an address of a prefix.
func (f *FloatingIP) leadsInto(r state.Reader, p netip.Prefix) bool {
	for v := range Forwardings(r, f.ID) {
		if p.Contains(v.FixedIP) {
			return true
		}
	}
	return p.Contains(f.FixedIP)
}

// HostForwardedIP is a floating IP with port forwardings, on the gateway host. It has no FixedIP.
type HostForwardedIP struct {
	HostFloatingIP
	Forwards []Forward `codec:"fw,omitempty"`
}

// addForwarded adds a floating IP with those of its port forwardings that the egress modes allow.
func (h *HostRouter) addForwarded(r state.Reader, v *Router, f *FloatingIP) {
	p := GetPort(r, floatingPortID(f.ID))
	if p == nil {
		return
	}
	ip := HostForwardedIP{HostFloatingIP: HostFloatingIP{ID: f.ID, Address: f.Address, MAC: p.MAC,
		Generation: max(f.ModifyIndex, v.ModifyIndex), Limits: qosLimits(r, f.QoSPolicyID)}}
	for one := range Forwardings(r, f.ID) {
		if floats(h.Egress, one.FixedIP) {
			ip.Forwards = append(ip.Forwards, one.Forward)
		}
	}
	h.Forwarded = append(h.Forwarded, ip)
}
