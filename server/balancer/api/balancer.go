package api

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"
	"strconv"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/balancer"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// absentOfBalancer has the fields of Octavia that this cloud lacks, with the values that ask for nothing.
var absentOfBalancer = object{"flavor_id": nil, "vip_qos_policy_id": nil, "availability_zone": nil,
	"additional_vips": []object{}, "vip_sg_ids": []string{}, "vip_vnic_type": "normal", "pools": []object{}}

func (h handlers) balancerRoutes() []httpapi.Route {
	k := &resource{handlers: h, kind: balancer.Balancers, one: "loadbalancer", many: "loadbalancers",
		views:  func(v *view, _ string) []object { return []object{v.balancer()} },
		change: func(b *networks.Balancer, _, _ string, f fields) error { return decodeBalancer(b, f) }}
	const item = "/lbaas/loadbalancers/{id}"
	return append(k.readRoutes(), []httpapi.Route{
		{Method: http.MethodPost, Path: k.path(), Rule: balancer.RuleCreate, Body: anyObject,
			Status: http.StatusCreated, Handler: k.createBalancer},
		{Method: http.MethodDelete, Path: item, Rule: k.kind.Delete, Status: http.StatusNoContent,
			Handler: h.deleteBalancer},
		{Method: http.MethodGet, Path: item + "/status", Rule: balancer.RuleStatus, Handler: h.statuses},
		{Method: http.MethodGet, Path: item + "/statuses", Rule: balancer.RuleStatus, Handler: h.statuses},
		{Method: http.MethodGet, Path: item + "/stats", Rule: balancer.RuleStats, Handler: k.stats},
		{Method: http.MethodPut, Path: item + "/failover", Rule: balancer.RuleFailover, Status: http.StatusAccepted,
			Handler: func(r *httpapi.Request) (any, error) {
				return nil, h.Failover(r.Context(), r.Caller, r.Vars["id"])
			}},
	}...)
}

func partOf(b *networks.Balancer) *networks.Part {
	return &networks.Part{ID: string(b.ID), Name: b.Name, Description: b.Description, Tags: b.Tags,
		AdminDown: b.AdminDown, CreatedAt: b.CreatedAt, UpdatedAt: b.UpdatedAt}
}

func (v *view) balancer() object {
	port := networks.GetPort(v.rd, v.PortID)
	o := v.part(partOf(v.Balancer), v.status.Balancer(), absentOfBalancer, object{
		"vip_address": v.VIP.Address.String(), "vip_subnet_id": v.VIP.SubnetID, "vip_port_id": v.PortID,
		"vip_network_id": port.NetworkID, "provider": cmp.Or(v.Provider, providers[0]),
		"listeners": ids(v.Listeners, func(l networks.Listener) string { return l.ID }),
		"pools":     ids(v.Pools, func(p networks.Pool) string { return p.ID }),
		// Octavia has none of the following.
		"reason": v.status.Reason, "job": v.Job})
	floating := []string{}
	for f := range networks.PortFloatingIPs(v.rd, v.PortID) {
		floating = append(floating, f.Address.String())
	}
	o["floating_ips"] = floating
	if v.admin {
		o["host"] = cmp.Or(instances.GetHost(v.rd, port.Binding.HostID), &instances.Host{}).Name
	}
	return o
}

func decodeBalancer(b *networks.Balancer, f fields, further ...any) error {
	p := partOf(b)
	err := f.decode(p, absentOfBalancer, further...)
	b.Name, b.Description = p.Name, p.Description
	b.Tags, b.AdminDown = p.Tags, p.AdminDown
	return err
}

func (k *resource) createBalancer(r *httpapi.Request) (any, error) {
	f, err := bodyOf[fields](r, k.one)
	if err != nil {
		return nil, err
	}
	var owner struct {
		ProjectID structs.ProjectID `json:"project_id"`
		TenantID  structs.ProjectID `json:"tenant_id"`
	}
	var in struct {
		NetworkID structs.NetworkID `json:"vip_network_id"`
		SubnetID  structs.SubnetID  `json:"vip_subnet_id"`
		PortID    structs.PortID    `json:"vip_port_id"`
		Address   netip.Addr        `json:"vip_address"`
		Provider  string            `json:"provider"`
		Listeners []fields          `json:"listeners"`
	}
	var b networks.Balancer
	if err := f.take(&owner); err != nil {
		return nil, err
	}
	if err := decodeBalancer(&b, f, &in); err != nil {
		return nil, err
	}
	if in.Provider != "" && !slices.Contains(providers, in.Provider) {
		return nil, httpapi.BadRequest("Provider '%.80s' is not enabled (want amphora or octavia).", in.Provider)
	}
	b.ProjectID, b.Provider = cmp.Or(owner.ProjectID, owner.TenantID), in.Provider
	for _, nested := range in.Listeners {
		if _, err := addListener(&b, "", nested); err != nil {
			return nil, err
		}
	}
	rd, made, err := k.Create(r.Context(), r.Caller, b,
		balancer.VIP{NetworkID: in.NetworkID, SubnetID: in.SubnetID, PortID: in.PortID, Address: in.Address})
	if err != nil {
		return nil, err
	}
	return object{k.one: newView(r, rd, made).whole()}, nil
}

// whole returns a balancer with its parts in place of their ids, as the answer to its creation has it.
func (v *view) whole() object {
	o, pools := v.balancer(), v.pools("")
	for i, pool := range pools {
		p := &v.Pools[i]
		pool["members"] = v.members(p.ID)
		if p.Monitor != nil {
			pool["healthmonitor"] = v.monitor(p)
		}
	}
	o["listeners"], o["pools"] = v.listeners(""), pools
	return o
}

func (h handlers) deleteBalancer(r *httpapi.Request) (any, error) {
	cascade, err := flag(r, "cascade")
	if err != nil {
		return nil, err
	}
	return nil, h.Delete(r.Context(), r.Caller, r.Vars["id"], cascade)
}

// flag returns a parameter that is false by default.
func flag(r *httpapi.Request, name string) (bool, error) {
	on, err := strconv.ParseBool(cmp.Or(r.Query().Get(name), "false"))
	if err != nil {
		return false, httpapi.BadRequest("Invalid input for parameter %s (want true or false).", name)
	}
	return on, nil
}

// statuses answers with the tree of a balancer's parts. Each has all its fields.
func (h handlers) statuses(r *httpapi.Request) (any, error) {
	rd, b, err := h.Find(r.Context(), r.Caller, balancer.RuleStatus,
		balancer.Ref{Kind: balancer.Balancers, ID: r.Vars["id"]})
	if err != nil {
		return nil, err
	}
	tree := newView(r, rd, b).whole()
	pools, _ := tree["pools"].([]object)
	listeners, _ := tree["listeners"].([]object)
	for _, pool := range pools {
		if monitor, has := pool["healthmonitor"]; has {
			pool["health_monitor"] = monitor // as Octavia names it here; gophercloud reads the other name
		}
	}
	for _, l := range listeners {
		l["pools"] = slices.DeleteFunc(slices.Clone(pools), func(p object) bool {
			return p["id"] != l["default_pool_id"]
		})
	}
	return object{"statuses": object{"loadbalancer": tree}}, nil
}

// stats answers for a balancer or for one listener.
func (k *resource) stats(r *httpapi.Request) (any, error) {
	rd, b, err := k.Find(r.Context(), r.Caller, r.Route.Rule, k.ref(r))
	if err == nil {
		_, err = k.answer(r, rd, b, r.Vars["id"])
	}
	if err != nil {
		return nil, err
	}
	traffic, err := k.Traffic(r.Context(), rd, b)
	var sum networks.ListenerStats
	for id, one := range traffic {
		if k.kind == balancer.Balancers || id == r.Vars["id"] {
			sum = sum.Plus(one)
		}
	}
	return object{"stats": object{"active_connections": sum.Active, "total_connections": sum.Connections,
		"bytes_in": sum.BytesIn, "bytes_out": sum.BytesOut, "request_errors": sum.Errors}}, err
}
