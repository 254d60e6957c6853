package api

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
)

type networkAttribute = attribute[networks.Network, networks.Network]

func networkAttributes() []networkAttribute {
	type entity = networks.Network
	return []networkAttribute{
		{name: "subnets", get: subnetIDs},
		{name: "status", use: sorts, filter: exactly, get: func(view, *entity) any { return "ACTIVE" }},
		{name: "admin_state_up", use: creates | updates | sorts, def: true, filter: asBool,
			get: func(_ view, n *entity) any { return !n.AdminDown },
			set: with(inverted, func(n *entity, down bool) { n.AdminDown = down })},
		{name: "shared", use: creates | updates, def: false, filter: asBool,
			get: sharedWithCaller(networks.NetworkSharing),
			set: with(boolean, func(n *entity, on bool) { n.Shared = on })},
		{name: "router:external", use: creates | updates, def: false, filter: asBool,
			get: func(v view, n *entity) any { return network.ExternalFor(v, v.caller, n) },
			set: with(boolean, func(n *entity, on bool) { n.External = on })},
		{name: "is_default", use: creates | updates, def: false, filter: asBool,
			get: func(_ view, n *entity) any { return n.IsDefault },
			set: with(boolean, func(n *entity, on bool) { n.IsDefault = on })},
		{name: "mtu", use: creates | updates | sorts, def: 0, filter: asInt,
			get: func(_ view, n *entity) any { return n.MTU },
			set: with(integer(0, 1<<31-1), func(n *entity, mtu int) { n.MTU = mtu })},
		{name: "ipv4_address_scope",
			get: func(v view, n *entity) any { return orNull(networks.NetworkScope(v, n.ID, 4)) }},
		{name: "ipv6_address_scope",
			get: func(v view, n *entity) any { return orNull(networks.NetworkScope(v, n.ID, 6)) }},
		{name: "auto_floating_ip", use: creates | updates, def: false, filter: asBool,
			get: func(_ view, n *entity) any { return n.AutoFloatingIP },
			set: with(boolean, func(n *entity, on bool) { n.AutoFloatingIP = on })},
		qosPolicyID(func(n *entity) *entity { return n },
			func(n *entity) *structs.QoSPolicyID { return &n.QoSPolicyID }),
		{name: "l2_adjacency", get: func(view, *entity) any { return true }},
		{name: "port_security_enabled", use: creates | updates, def: true,
			get: func(_ view, n *entity) any { return !n.NoSecurity },
			set: with(inverted, func(n *entity, off bool) { n.NoSecurity = off })},
		{name: "availability_zones", get: func(v view, n *entity) any { return networks.ZonesOf(v, n) }},
		{name: "availability_zone_hints", use: creates | sorts, def: []string{},
			get: func(_ view, n *entity) any { return plain(n.ZoneHints) },
			set: with(unique(text(255)), func(n *entity, zones []string) { n.ZoneHints = zones })},
		{name: "segments", use: creates | updates, def: unset, set: setSegments}, // shown only if there are several
		{name: "provider:network_type", use: creates | updates, def: unset, filter: exactly,
			get: func(_ view, n *entity) any { return string(n.Type) },
			set: with(oneOf(networks.TypeLocal, networks.TypeFlat, networks.TypeVLAN, networks.TypeVXLAN),
				func(n *entity, t networks.NetworkType) { n.Type = t })},
		{name: "provider:physical_network", use: creates | updates, def: unset, filter: exactly,
			get: func(_ view, n *entity) any { return orNull(n.PhysicalNetwork) },
			set: with(optional(text(64)), func(n *entity, name string) { n.PhysicalNetwork = name })},
		{name: "provider:segmentation_id", use: creates | updates, def: unset, filter: asInt,
			get: func(_ view, n *entity) any {
				if n.SegmentationID == 0 {
					return nil
				}
				return n.SegmentationID
			},
			set: with(optional(integer(0, 1<<24-1)), func(n *entity, id int) { n.SegmentationID = id })},
	}
}

func subnetIDs(v view, n *networks.Network) any {
	ids := []string{}
	for _, s := range networks.SubnetsOf(v, n.ID) {
		ids = append(ids, string(s.ID))
	}
	return ids
}
