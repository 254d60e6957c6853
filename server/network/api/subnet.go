package api

import (
	"fmt"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

type subnetAttribute = attribute[networks.Subnet, network.SubnetSpec]

func subnetAttributes() []subnetAttribute {
	type entity = networks.Subnet
	type spec = network.SubnetSpec
	mode := optional(oneOf(networks.ModeStateful, networks.ModeStateless, networks.ModeSLAAC))
	return []subnetAttribute{
		{name: "network_id", use: creates | sorts | required, filter: exactly,
			get: func(_ view, s *entity) any { return string(s.NetworkID) },
			set: with(uuid[structs.NetworkID], func(s *spec, id structs.NetworkID) { s.Subnet.NetworkID = id })},
		{name: "ip_version", use: creates | sorts | required, filter: asInt,
			get: func(_ view, s *entity) any { return s.IPVersion() },
			set: with(ipVersion, func(s *spec, version int) { s.IPVersion = version })},
		{name: "cidr", use: creates | sorts, def: unset, filter: asAddress,
			get: func(_ view, s *entity) any { return s.CIDR.String() },
			set: with(optional(cidr), func(s *spec, p netip.Prefix) { s.Subnet.CIDR = p })},
		{name: "subnetpool_id", use: creates | sorts, def: unset, filter: exactly,
			get: func(_ view, s *entity) any { return orNull(s.PoolID) },
			set: with(optional(uuid[structs.SubnetPoolID]),
				func(s *spec, id structs.SubnetPoolID) { s.Subnet.PoolID = id })},
		{name: "use_default_subnetpool", use: creates | hidden, def: false,
			set: with(boolean, func(s *spec, on bool) { s.DefaultPool = on })},
		{name: "prefixlen", use: creates | hidden, def: unset,
			set: with(integer(1, 128), func(s *spec, bits int) { s.Bits = bits })},
		{name: "segment_id", use: creates | updates | sorts, def: nil, filter: exactly,
			get: func(_ view, s *entity) any { return orNull(s.SegmentID) },
			set: with(optional(uuid[structs.SegmentID]),
				func(s *spec, id structs.SegmentID) { s.Subnet.SegmentID = id })},
		{name: "service_types", use: creates | updates, def: unset,
			get: func(_ view, s *entity) any { return plain(s.ServiceTypes) },
			set: with(unique(serviceType), func(s *spec, types []string) { s.Subnet.ServiceTypes = types })},
		{name: "gateway_ip", use: creates | updates | sorts, def: unset, filter: asAddress,
			get:    func(_ view, s *entity) any { return addressOrNull(s.Gateway) },
			set:    with(optional(address), func(s *spec, a netip.Addr) { s.Subnet.Gateway = a }),
			absent: func(s *spec) { s.AutoGateway = true }},
		{name: "allocation_pools", use: creates | updates, def: unset, get: pools,
			set:    with(list(pool), func(s *spec, list []networks.AddressRange) { s.Subnet.Pools = list }),
			absent: func(s *spec) { s.AutoPools = true }},
		{name: "dns_nameservers", use: creates | updates, def: unset,
			get: func(_ view, s *entity) any {
				all := []string{}
				for _, a := range s.NameServers {
					all = append(all, a.String())
				}
				return all
			},
			set: with(unique(address), func(s *spec, list []netip.Addr) { s.Subnet.NameServers = list })},
		{name: "host_routes", use: creates | updates, def: unset,
			get: func(_ view, s *entity) any { return routesOf(s.HostRoutes) },
			set: with(unique(route), func(s *spec, list []networks.Route) { s.Subnet.HostRoutes = list })},
		{name: "enable_dhcp", use: creates | updates | sorts, def: true, filter: asBool,
			get: func(_ view, s *entity) any { return !s.NoDHCP },
			set: with(inverted, func(s *spec, off bool) { s.Subnet.NoDHCP = off })},
		{name: "ipv6_ra_mode", use: creates | sorts, def: unset, filter: exactly,
			get: func(_ view, s *entity) any { return orNull(s.RAMode) },
			set: with(mode, func(s *spec, m networks.IPv6Mode) { s.Subnet.RAMode = m })},
		{name: "ipv6_address_mode", use: creates | sorts, def: unset, filter: exactly,
			get: func(_ view, s *entity) any { return orNull(s.AddressMode) },
			set: with(mode, func(s *spec, m networks.IPv6Mode) { s.Subnet.AddressMode = m })},
		{name: "ipv6_project_addresses", use: creates | updates | sparse, def: false, // not of Neutron
			get: func(_ view, s *entity) any {
				if s.ProjectAddresses {
					return true
				}
				return nil
			},
			set: with(boolean, func(s *spec, on bool) { s.Subnet.ProjectAddresses = on })},
		{name: "shared", use: hidden, filter: asBool, get: func(v view, s *entity) any {
			return networks.NetworkSharing.With(v, networks.GetNetwork(v, s.NetworkID), v.caller.ProjectID)
		}},
		{name: "router:external", filter: asBool, get: func(v view, s *entity) any {
			return network.ExternalFor(v, v.caller, networks.GetNetwork(v, s.NetworkID))
		}},
	}
}

func ipVersion(raw any) (int, error) {
	n, err := integer(4, 6)(raw)
	if err == nil && n == 5 {
		_, err = integer(4, 4)(raw)
	}
	return n, err
}

func serviceType(raw any) (string, error) {
	s, err := text(255)(raw)
	if err != nil || s == "" {
		return "", typed("InvalidSubnetServiceType", "Subnet service type %s does not correspond to a valid device "+
			"owner (want, for example, compute:nova).", raw)
	}
	return s, nil
}

// addressPool is an allocation pool in JSON.
type addressPool struct {
	Start netip.Addr `json:"start"`
	End   netip.Addr `json:"end"`
}

func pools(_ view, s *networks.Subnet) any {
	all := []addressPool{}
	for _, p := range s.Pools {
		all = append(all, addressPool{p.First, p.Last})
	}
	return all
}

func pool(raw any) (r networks.AddressRange, err error) {
	o, err := object(raw, "start!", "end!")
	if err != nil {
		return r, err
	}
	if r.First, err = address(o["start"]); err != nil {
		return r, err
	}
	r.Last, err = address(o["end"])
	return r, err
}

// nextHop is a route in JSON.
type nextHop struct {
	Destination netip.Prefix `json:"destination"`
	NextHop     netip.Addr   `json:"nexthop"`
}

func routesOf(list []networks.Route) []nextHop {
	all := []nextHop{}
	for _, r := range list {
		all = append(all, nextHop{r.Destination, r.NextHop})
	}
	return all
}

func route(raw any) (r networks.Route, err error) {
	o, err := object(raw, "destination!", "nexthop!")
	if err != nil {
		return r, err
	}
	if r.Destination, err = cidr(o["destination"]); err != nil {
		return r, err
	}
	if r.Destination != r.Destination.Masked() {
		return r, fmt.Errorf("%s is not a valid CIDR: did you mean %s?", show(o["destination"]), r.Destination.Masked())
	}
	r.NextHop, err = address(o["nexthop"])
	return r, err
}
