package api

import (
	"maps"
	"math/big"
	"net/http"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// availability serves the lists that say what the cloud has to offer.
type availability struct{ *network.Service }

func (a availability) routes() []httpapi.Route {
	const path = "/network-ip-availabilities"
	rule := network.Rule("get_network_ip_availability")
	return []httpapi.Route{
		{Method: http.MethodGet, Path: path, Rule: rule, Handler: a.list},
		{Method: http.MethodGet, Path: path + "/{network_id}", Rule: rule, Handler: a.show},
		{Method: http.MethodGet, Path: "/floatingip_pools", Rule: network.Rule("get_floatingip_pool"),
			Handler: a.pools},
		{Method: http.MethodGet, Path: "/service-providers", Rule: network.Rule("get_service_provider"),
			Handler: listProviders},
	}
}

// list answers GET /network-ip-availabilities. The filter ip_version selects the subnets that are counted.
func (a availability) list(r *httpapi.Request) (any, error) {
	versions := r.Query()["ip_version"]
	rd, found, err := a.CountableNetworks(r.Context(), r.Caller, r.Query()["network_id"])
	if err != nil {
		return nil, err
	}
	var all []map[string]any
	for _, n := range found {
		subnets := slices.DeleteFunc(networks.SubnetsOf(rd, n.ID), func(s *networks.Subnet) bool {
			return versions != nil && !slices.Contains(versions, strconv.Itoa(s.IPVersion()))
		})
		if versions == nil || len(subnets) > 0 {
			all = append(all, networkUse(rd, n, subnets))
		}
	}
	sortObjects(all, "network_id")
	return listObjects(r, "network_ip_availabilities", all, map[string]filter{"network_id": exactly,
		"network_name": exactly, "project_id": exactly, "tenant_id": exactly,
		"ip_version": func(text string) (any, error) { // nil matches all, because no answer has the key
			_, err := ipVersion(text)
			return nil, err
		}})
}

func (a availability) show(r *httpapi.Request) (any, error) {
	id := r.Vars["network_id"]
	rd, found, err := a.CountableNetworks(r.Context(), r.Caller, []string{id})
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, a.Networks.Missing(structs.NetworkID(id))
	}
	use := networkUse(rd, found[0], networks.SubnetsOf(rd, found[0].ID))
	return map[string]any{"network_ip_availability": pick(use, fields(r.Query()))}, nil
}

func networkUse(rd state.Reader, n *networks.Network, subnets []*networks.Subnet) map[string]any {
	var sum networks.AddressUse
	total, each := new(big.Int), []any{}
	for _, s := range subnets {
		var u networks.AddressUse
		u.Add(rd, s)
		sum.Add(rd, s)
		available := &u.PoolTotal
		if len(s.Pools) == 0 {
			available = &u.Total
		}
		total.Add(total, available)
		each = append(each, withUse(&u, available, map[string]any{"subnet_id": s.ID, "subnet_name": s.Name,
			"ip_version": s.IPVersion(), "cidr": s.CIDR}))
	}
	return withUse(&sum, total, map[string]any{"network_id": string(n.ID), "network_name": n.Name,
		"project_id": string(n.ProjectID), "tenant_id": string(n.ProjectID), "subnet_ip_availability": each})
}

// withUse adds the counts of addresses to an object.
func withUse(u *networks.AddressUse, total *big.Int, o map[string]any) map[string]any {
	maps.Copy(o, map[string]any{"total_ips": total, "used_ips": &u.Used, "ip_availability_details": map[string]any{
		"total_ips_in_subnet": &u.Total, "used_ips_in_subnet": &u.Used,
		"total_ips_in_allocation_pool": &u.PoolTotal, "used_ips_in_allocation_pool": &u.PoolUsed}})
	return o
}

// pools answers GET /floatingip_pools.
func (a availability) pools(r *httpapi.Request) (any, error) {
	subnets, err := a.FloatingIPPools(r.Context(), r.Caller)
	if err != nil {
		return nil, err
	}
	var all []map[string]any
	for _, s := range subnets {
		all = append(all, map[string]any{"subnet_id": s.ID, "subnet_name": s.Name, "network_id": s.NetworkID,
			"cidr": s.CIDR, "project_id": r.Caller.ProjectID, "tenant_id": r.Caller.ProjectID})
	}
	return listObjects(r, "floatingip_pools", all, nil)
}

// listProviders answers GET /service-providers. Routers are the only service, and have one implementation.
func listProviders(r *httpapi.Request) (any, error) {
	if err := r.Caller.Authorize(network.Rule("get_service_provider"), r.Caller.Own()); err != nil {
		return nil, err
	}
	return listObjects(r, "service_providers",
		[]map[string]any{{"service_type": "L3_ROUTER_NAT", "name": "kilonova", "default": true}}, nil)
}
