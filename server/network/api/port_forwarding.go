package api

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

type forwardingAttribute = attribute[networks.PortForwarding, networks.PortForwarding]

// portForwardings serves the port forwardings of floating IPs.
type portForwardings = resource[structs.PortForwardingID, networks.PortForwarding, networks.PortForwarding]

func newPortForwardings(s *network.Service) *portForwardings {
	type entity = networks.PortForwarding
	external := portRangeAttributes("external_port", func(v *entity) *networks.PortRange { return &v.External })
	for i := range external {
		external[i].use |= sorts
	}
	external[0].filter = asInt
	external[1].filter = func(text string) (any, error) {
		ports, err := portRange(text)
		return rangeText(ports), err
	}
	k := newResource(s.PortForwardings, "port_forwarding", "port_forwardings",
		"/floatingips/{floatingip_id}/port_forwardings", external,
		portRangeAttributes("internal_port", func(v *entity) *networks.PortRange { return &v.Internal }),
		[]forwardingAttribute{
			{name: "id", use: sorts, filter: exactly, get: func(_ view, v *entity) any { return string(v.ID) }},
			{name: "description", use: creates | updates, def: "", filter: exactly,
				get: func(_ view, v *entity) any { return v.Description },
				set: with(text(1024), func(v *entity, d string) { v.Description = d })},
			{name: "project_id", use: creates | hidden, def: unset,
				set: with(text(255), func(v *entity, p string) { v.ProjectID = structs.ProjectID(p) })},
			{name: "protocol", use: creates | updates | sorts | required, filter: exactly,
				get: func(_ view, v *entity) any { return v.Protocol },
				set: with(text(40), func(v *entity, p string) { v.Protocol = strings.ToLower(p) })},
			{name: "internal_ip_address", use: creates | updates | required,
				get: func(_ view, v *entity) any { return v.FixedIP.String() },
				set: with(address, func(v *entity, a netip.Addr) { v.FixedIP = a })},
			{name: "internal_port_id", use: creates | updates | sorts | required, filter: exactly,
				get: func(_ view, v *entity) any { return string(v.PortID) },
				set: with(uuid[structs.PortID], func(v *entity, id structs.PortID) { v.PortID = id })},
		})
	k.parent = &parent[entity, entity]{variable: "floatingip_id", find: finder(s.FloatingIPs),
		of:  func(v *entity) string { return string(v.FloatingIPID) },
		set: func(v *entity, id string) { v.FloatingIPID = structs.FloatingIPID(id) }}
	k.validate = oneFormOfPorts
	return k
}

// oneFormOfPorts refuses a port and a range for the same side that differ. Clients send back both as they read them.
func oneFormOfPorts(o map[string]any) error {
	for _, name := range []string{"external_port", "internal_port"} {
		one, _ := portRange(o[name])
		if ports, _ := portRange(o[name+"_range"]); one.First != 0 && ports.First != 0 && one != ports {
			return httpapi.BadRequest("%s and %s_range differ (want only one of them)", name, name)
		}
	}
	return nil
}

// portRangeAttributes returns the two forms of a range: NAME for a single port, and NAME_range. null sets nothing.
func portRangeAttributes(name string, of func(*networks.PortForwarding) *networks.PortRange) []forwardingAttribute {
	type entity = networks.PortForwarding
	store := func(v *entity, ports networks.PortRange) { *of(v) = cmp.Or(ports, *of(v)) }
	return []forwardingAttribute{
		{name: name, use: creates | updates, def: nil,
			get: func(_ view, v *entity) any {
				if of(v).Len() > 1 {
					return nil
				}
				return int(of(v).First)
			},
			set: with(optional(integer(1, 65535)), func(v *entity, n int) {
				store(v, networks.PortRange{First: uint16(n), Last: uint16(n)})
			})},
		{name: name + "_range", use: creates | updates, def: nil,
			get: func(_ view, v *entity) any { return rangeText(*of(v)) },
			set: with(optional(portRange), store)},
	}
}

func rangeText(p networks.PortRange) string { return fmt.Sprintf("%d:%d", p.First, p.Last) }

// portRange accepts a port, and FIRST:LAST.
func portRange(raw any) (networks.PortRange, error) {
	from, to, isRange := strings.Cut(fmt.Sprint(raw), ":")
	if !isRange {
		to = from
	}
	first, errFirst := integer(1, 65535)(from)
	last, errLast := integer(first, 65535)(to)
	if errFirst != nil || errLast != nil {
		return networks.PortRange{}, fmt.Errorf("%s is not a range of ports (want, for example, 8000:8010)", show(raw))
	}
	return networks.PortRange{First: uint16(first), Last: uint16(last)}, nil
}

// forwardingsOf returns the attribute of a floating IP that lists its port forwardings.
func forwardingsOf(k *portForwardings) []floatingIPAttribute {
	return []floatingIPAttribute{{name: "port_forwardings", get: func(v view, f *networks.FloatingIP) any {
		all := []any{}
		for one := range networks.Forwardings(v, f.ID) {
			all = append(all, k.view(v, one, nil))
		}
		return all
	}}}
}
