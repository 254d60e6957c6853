package legacy

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/network"
)

var ruleBulk = httpapi.Admin("os_compute_api:os-floating-ips-bulk")

// maxFreeFloatingIPs bounds the free addresses in the list of all floating IPs.
const maxFreeFloatingIPs = 4096

var (
	bulkCreateSchema = request.Schema(`{"type": "object", "additionalProperties": false,
		"required": ["floating_ips_bulk_create"], "properties": {"floating_ips_bulk_create": {"type": "object",
		"additionalProperties": false, "required": ["ip_range"], "properties": {"ip_range": @text, "pool": @text255}}}}`)
	bulkDeleteSchema = request.Schema(`{"type": "object", "additionalProperties": false, "required": ["ip_range"],
		"properties": {"ip_range": @text}}`)
)

func init() {
	revivals = append(revivals, func(s *service) []httpapi.Route {
		const path = "/os-floating-ips-bulk"
		list := s.withNetworks(listAllFloatingIPs)
		return []httpapi.Route{
			{Method: http.MethodGet, Path: path, Rule: ruleBulk, Query: anyQuery, Handler: list},
			{Method: http.MethodGet, Path: path + "/{id}", Rule: ruleBulk, Query: anyQuery, Handler: list},
			{Method: http.MethodPost, Path: path, Rule: ruleBulk, Body: bulkCreateSchema,
				Handler: s.withNetworks(addFloatingRange)},
			{Method: http.MethodPut, Path: path + "/{id}", Rule: ruleBulk, Body: bulkDeleteSchema,
				Handler: s.withNetworks(removeFloatingRange)},
		}
	})
}

type floatingIPInfo struct {
	Address   netip.Addr `json:"address"`
	Pool      string     `json:"pool"`
	Interface any        `json:"interface"`
	Project   any        `json:"project_id"`
	Instance  any        `json:"instance_uuid"`
	FixedIP   any        `json:"fixed_ip"`
}

// listAllFloatingIPs lists the allocated and the free floating IPs, or those of the instances of the host in the path.
func listAllFloatingIPs(r *httpapi.Request, n *network.Service) (any, error) {
	rd, found, err := n.FloatingIPs.List(r.Context(), r.Caller, network.Query[networks.FloatingIP]{})
	if err != nil {
		return nil, err
	}
	host, all := r.Vars["id"], []floatingIPInfo{}
	for _, f := range found {
		p := cmp.Or(networks.GetPort(rd, f.PortID), &networks.Port{})
		v := floatingIPInfo{Address: f.Address, Pool: poolOf(rd, f.NetworkID), Project: f.ProjectID,
			Instance: textOrNull(p.DeviceID)}
		if f.FixedIP.IsValid() {
			v.FixedIP = f.FixedIP
		}
		if host == "" || host == p.Binding.Host {
			all = append(all, v)
		}
	}
	if host == "" {
		subnets, err := n.FloatingIPPools(r.Context(), r.Caller)
		if err != nil {
			return nil, err
		}
		most := len(all) + maxFreeFloatingIPs
		for _, s := range subnets {
			for _, a := range networks.SomeFreeAddresses(rd, s.ID, most-len(all)) {
				all = append(all, floatingIPInfo{Address: a, Pool: poolOf(rd, s.NetworkID)})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b floatingIPInfo) int { return a.Address.Compare(b.Address) })
	return map[string]any{"floating_ip_info": all}, nil
}

func poolOf(rd state.Reader, id structs.NetworkID) string {
	return cmp.Or(cmp.Or(networks.GetNetwork(rd, id), &networks.Network{}).Name, string(id))
}

type floatingRange struct {
	Range string `json:"ip_range"`
	Pool  string `json:"pool"`
}

// change adds or removes the range, which is a CIDR or one address.
func (f *floatingRange) change(r *httpapi.Request, n *network.Service, add bool) error {
	cidr, err := netip.ParsePrefix(f.Range)
	if err != nil {
		if cidr, err = netip.ParsePrefix(f.Range + "/32"); err != nil {
			return httpapi.BadRequest("%.80q is not a valid IP network.", f.Range)
		}
	}
	external, err := n.ChangeFloatingRange(r.Context(), r.Caller, f.Pool, cidr, add)
	if err == nil {
		f.Pool = cmp.Or(external.Name, string(external.ID))
	}
	return err
}

func addFloatingRange(r *httpapi.Request, n *network.Service) (any, error) {
	b, err := body.Decode[struct {
		Create floatingRange `json:"floating_ips_bulk_create"`
	}](r)
	if err != nil {
		return nil, err
	}
	err = b.Create.change(r, n, true)
	return b, err
}

func removeFloatingRange(r *httpapi.Request, n *network.Service) (any, error) {
	if r.Vars["id"] != "delete" {
		return nil, structs.Errorf(structs.KindNotFound, "Unknown action")
	}
	b, err := body.Decode[floatingRange](r)
	if err != nil {
		return nil, err
	}
	return map[string]any{"floating_ips_bulk_delete": b.Range}, b.change(r, n, false)
}
