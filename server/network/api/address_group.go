package api

import (
	"context"
	"net/http"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// addressGroups serves address groups.
type addressGroups struct {
	*resource[structs.AddressGroupID, networks.AddressGroup, networks.AddressGroup]
}

func newAddressGroups(s *network.Service) addressGroups {
	type entity = networks.AddressGroup
	k := newResource(s.AddressGroups, "address_group", "address_groups", "/address-groups",
		commonAttributes(s.AddressGroups, true, false), []attribute[entity, entity]{
			{name: "addresses", use: creates, def: unset,
				get: func(_ view, g *entity) any { return append([]netip.Prefix{}, g.Addresses...) },
				set: with(list(cidr), func(g *entity, all []netip.Prefix) { g.Addresses = all })},
			{name: "shared", use: hidden},
		})
	description := k.attribute("description") // differs from that of the other kinds
	description.use |= sorts
	description.set = with(text(1024), func(g *entity, d string) { g.Description = d })
	return addressGroups{k}
}

// addressChange adds or removes addresses.
type addressChange func(context.Context, policy.Caller, structs.AddressGroupID,
	[]netip.Prefix) (*networks.AddressGroup, error)

// action returns the route PUT /address-groups/{id}/NAME.
func (k addressGroups) action(name string, change addressChange) []httpapi.Route {
	handler := func(r *httpapi.Request) (any, error) {
		value, err := decodeArgument(r, "addresses")
		if err != nil {
			return nil, err
		}
		prefixes, err := list(cidrOrAddress)(value)
		if err != nil {
			return nil, httpapi.BadRequest("Invalid input for addresses. Reason: %s.", err)
		}
		g, err := change(r.Context(), r.Caller, structs.AddressGroupID(r.Vars["id"]), prefixes)
		return k.answer(r, g, err)
	}
	return []httpapi.Route{{Method: http.MethodPut, Path: k.path + "/{id}/" + name, Rule: network.Rule(name),
		Handler: handler}}
}
