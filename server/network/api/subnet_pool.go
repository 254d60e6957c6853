package api

import (
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// subnetPools serves subnet pools.
type subnetPools struct {
	*resource[structs.SubnetPoolID, networks.SubnetPool, networks.SubnetPool]
	service *network.Service
}

// prefixLength is a number that answers have as a string.
type prefixLength int

// MarshalText implements encoding.TextMarshaler.
func (n prefixLength) MarshalText() ([]byte, error) { return []byte(strconv.Itoa(int(n))), nil }

func newSubnetPools(s *network.Service) subnetPools {
	type entity = networks.SubnetPool
	length := func(name string, field func(*entity) *int) attribute[entity, entity] {
		return attribute[entity, entity]{name: name, use: creates | updates | sorts, def: unset,
			filter: func(text string) (any, error) {
				n, err := integer(0, 128)(text)
				return prefixLength(n), err
			},
			get: func(_ view, p *entity) any { return prefixLength(*field(p)) },
			set: with(integer(0, 128), func(p *entity, n int) { *field(p) = n })}
	}
	k := newResource(s.SubnetPools, "subnetpool", "subnetpools", "/subnetpools",
		commonAttributes(s.SubnetPools, true, true), []attribute[entity, entity]{
			{name: "prefixes", use: creates | updates | required,
				get: func(_ view, p *entity) any { return p.Prefixes },
				set: with(list(cidr), func(p *entity, all []netip.Prefix) { p.Prefixes = all })},
			{name: "default_quota", use: creates | updates | sorts, def: unset, filter: asInt,
				get: func(_ view, p *entity) any { return numberOrNull(p.Quota) },
				set: with(pointer(integer(0, 1<<31-1)), func(p *entity, n *int) { p.Quota = n })},
			{name: "ip_version", use: sorts, filter: asInt, get: func(_ view, p *entity) any { return p.IPVersion() }},
			length("default_prefixlen", func(p *entity) *int { return &p.DefaultBits }),
			length("min_prefixlen", func(p *entity) *int { return &p.MinBits }),
			length("max_prefixlen", func(p *entity) *int { return &p.MaxBits }),
			{name: "is_default", use: creates | updates | sorts, def: false, filter: asBool,
				get: func(_ view, p *entity) any { return p.IsDefault },
				set: with(boolean, func(p *entity, on bool) { p.IsDefault = on })},
			{name: "shared", use: creates | sorts, def: false, filter: asBool,
				get: sharedWithCaller(networks.PoolSharing),
				set: with(boolean, func(p *entity, on bool) { p.Shared = on })},
			{name: "address_scope_id", use: creates | updates | sorts, def: unset, filter: exactly,
				get: func(_ view, p *entity) any { return orNull(p.ScopeID) },
				set: with(optional(uuid[structs.AddressScopeID]),
					func(p *entity, id structs.AddressScopeID) { p.ScopeID = id })},
		})
	name := k.attribute("name")
	name.use |= required
	name.set = with(func(raw any) (string, error) {
		if raw == "" {
			return "", errors.New("it is empty")
		}
		return text(255)(raw)
	}, func(p *entity, name string) { p.Name = name })
	return subnetPools{k, s}
}

func (k subnetPools) allRoutes() []httpapi.Route {
	action := func(name, key string, do func(r *httpapi.Request, name string, value any) (any, error)) httpapi.Route {
		return httpapi.Route{Method: http.MethodPut, Path: k.path + "/{id}/" + name, Rule: network.Rule(name),
			Handler: func(r *httpapi.Request) (any, error) {
				value, err := decodeArgument(r, key)
				if err != nil {
					return nil, err
				}
				return do(r, name, value)
			}}
	}
	return slices.Concat(k.routes(), k.updateRoute(k.update), k.tagRoutes(), []httpapi.Route{
		action("add_prefixes", "prefixes", k.changePrefixes), action("remove_prefixes", "prefixes", k.changePrefixes),
		action("onboard_network_subnets", "network_id", k.onboard)})
}

func (k subnetPools) changePrefixes(r *httpapi.Request, action string, value any) (any, error) {
	prefixes, err := list(cidrOrAddress)(value)
	if err != nil {
		return nil, invalidValue("prefixes", err)
	}
	p, err := k.service.ChangePrefixes(r.Context(), r.Caller, action, structs.SubnetPoolID(r.Vars["id"]), prefixes)
	if err != nil {
		return nil, err
	}
	return map[string]any{"prefixes": p.Prefixes}, nil
}

func (k subnetPools) onboard(r *httpapi.Request, _ string, value any) (any, error) {
	id, err := uuid[structs.NetworkID](value)
	if err != nil {
		return nil, invalidValue("network_id", err)
	}
	moved, err := k.service.OnboardSubnets(r.Context(), r.Caller, structs.SubnetPoolID(r.Vars["id"]), id)
	all := []any{}
	for _, s := range moved {
		all = append(all, map[string]any{"id": s.ID, "cidr": s.CIDR})
	}
	return all, err
}

type addressScopes = resource[structs.AddressScopeID, networks.AddressScope, networks.AddressScope]

func newAddressScopes(s *network.Service) *addressScopes {
	type entity = networks.AddressScope
	return newResource(s.AddressScopes, "address_scope", "address_scopes", "/address-scopes",
		only(commonAttributes(s.AddressScopes, true, false), "id", "project_id", "name"), []attribute[entity, entity]{
			{name: "shared", use: creates | updates | sorts, def: false, filter: asBool,
				get: sharedWithCaller(networks.ScopeSharing),
				set: with(boolean, func(v *entity, on bool) { v.Shared = on })},
			{name: "ip_version", use: creates | sorts | required, filter: asInt,
				get: func(_ view, v *entity) any { return v.IPVersion },
				set: with(ipVersion, func(v *entity, version int) { v.IPVersion = version })},
		})
}
