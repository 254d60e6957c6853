package api

import (
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

type floatingIPAttribute = attribute[networks.FloatingIP, networks.FloatingIPSpec]

func floatingIPAttributes() []floatingIPAttribute {
	type entity = networks.FloatingIP
	type spec = networks.FloatingIPSpec
	return []floatingIPAttribute{
		{name: "floating_ip_address", use: creates | sorts, def: nil, filter: asAddress,
			get: func(_ view, f *entity) any { return addressOrNull(f.Address) },
			set: with(optional(address), func(f *spec, a netip.Addr) { f.FloatingIP.Address = a })},
		{name: "subnet_id", use: creates | hidden, def: nil,
			set: with(optional(uuid[structs.SubnetID]), func(f *spec, id structs.SubnetID) { f.SubnetID = id })},
		{name: "floating_network_id", use: creates | sorts | required, filter: exactly,
			get: func(_ view, f *entity) any { return string(f.NetworkID) },
			set: with(uuid[structs.NetworkID], func(f *spec, id structs.NetworkID) { f.FloatingIP.NetworkID = id })},
		{name: "router_id", use: sorts, filter: exactly,
			get: func(_ view, f *entity) any { return orNull(f.RouterID) }},
		{name: "port_id", use: creates | updates, def: nil, filter: exactly,
			get: func(_ view, f *entity) any { return orNull(f.PortID) },
			set: with(optional(uuid[structs.PortID]), func(f *spec, id structs.PortID) { f.FloatingIP.PortID = id })},
		{name: "fixed_ip_address", use: creates | updates | sorts, def: nil, filter: asAddress,
			get: func(_ view, f *entity) any { return addressOrNull(f.FixedIP) },
			set: with(optional(address), func(f *spec, a netip.Addr) { f.FloatingIP.FixedIP = a })},
		{name: "status", use: sorts, filter: exactly,
			get: func(v view, f *entity) any { return string(networks.FloatingIPStatus(v, f)) }},
		qosPolicyID(func(f *spec) *entity { return &f.FloatingIP },
			func(f *entity) *structs.QoSPolicyID { return &f.QoSPolicyID }),
		{name: "port_details", get: portDetails},
	}
}

// portDetails describes the port that a floating IP leads to, for users who may not see the port
// itself.
func portDetails(v view, f *networks.FloatingIP) any {
	p := networks.GetPort(v, f.PortID)
	if p == nil {
		return nil
	}
	return map[string]any{"name": p.Name, "network_id": p.NetworkID, "mac_address": p.MAC,
		"admin_state_up": !p.AdminDown, "status": p.Status, "device_id": p.DeviceID, "device_owner": p.DeviceOwner}
}

// floatingIPs serves floating IPs.
type floatingIPs struct {
	*resource[structs.FloatingIPID, networks.FloatingIP, networks.FloatingIPSpec]
}

// update answers PUT /floatingips/{id}. An empty object disassociates the floating IP. Any other
// one keeps the association unless it has port_id, which chooses the fixed address anew.
func (s floatingIPs) update(r *httpapi.Request) (any, error) {
	o, err := decodeObject(r, s.name)
	if err != nil {
		return nil, err
	}
	port, hasPort := o["port_id"]
	if fixed := o["fixed_ip_address"]; fixed != nil && port == nil {
		return nil, network.FixedIPNeedsPort()
	}
	set, given, err := s.changes(o, updates)
	if err != nil {
		return nil, err
	}
	if hasPort || len(o) == 0 {
		reset := func(f *networks.FloatingIPSpec) { f.FloatingIP.PortID, f.FloatingIP.FixedIP = "", netip.Addr{} }
		set = append([]func(*networks.FloatingIPSpec){reset}, set...)
	}
	return s.apply(r, set, given)
}
