package api

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// hostRoutes returns the routes of hosts, which exist up to 2.42. Their ids are the names of hosts.
func (s *service) hostRoutes() []httpapi.Route {
	admin := func(verb string) *policy.Rule { return httpapi.Admin("os_compute_api:os-hosts:" + verb) }
	const one = "/os-hosts/{id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/os-hosts", Max: 42, Rule: admin("list"), Query: hostListQuery,
			Handler: s.listHosts},
		{Method: http.MethodGet, Path: one, Max: 42, Rule: admin("show"), Query: hostQuery, Handler: s.showHost},
		{Method: http.MethodPut, Path: one, Max: 42, Rule: compute.RuleUpdateHost, Body: hostUpdateSchema,
			Handler: s.updateHost},
		{Method: http.MethodGet, Path: one + "/startup", Max: 42, Rule: admin("start"), Query: hostQuery,
			Handler: s.powerHost},
		{Method: http.MethodGet, Path: one + "/shutdown", Max: 42, Rule: admin("shutdown"), Query: hostQuery,
			Handler: s.powerHost},
		{Method: http.MethodGet, Path: one + "/reboot", Max: 42, Rule: admin("reboot"), Query: hostQuery,
			Handler: s.powerHost},
	}
}

// listHosts lists the enabled services, without the prefix "nova-" of their names.
func (s *service) listHosts(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	zone := body.Last(r.Query()["zone"])
	list := []map[string]any{}
	for _, entry := range serviceEntries(r.Core, rd) {
		if !entry.disabled && (zone == "" || entry.zone == zone) {
			list = append(list, map[string]any{
				"host_name": entry.name, "service": strings.TrimPrefix(entry.binary, "nova-"), "zone": entry.zone})
		}
	}
	return map[string]any{"hosts": list}, nil
}

// namedHost returns the compute host whose name is in the path, and the state that it was read
// from. Servers are not compute hosts.
func namedHost(r *httpapi.Request) (state.Reader, *instances.Host, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return rd, nil, err
	}
	h := instances.HostByName(rd, r.Vars["id"])
	if h == nil {
		return rd, nil, httpapi.NotFound("Host '%s' is not mapped to any cell", r.Vars["id"])
	}
	return rd, h, nil
}

// hostResource has resources of a host: its total, its usage, or the usage of a project's
// instances.
type hostResource struct {
	Host    string `json:"host"`
	Project string `json:"project"`
	CPU     int64  `json:"cpu"`
	Memory  int64  `json:"memory_mb"`
	Disk    int64  `json:"disk_gb"`
}

func (h *hostResource) add(f *instances.Flavor) {
	h.CPU, h.Memory, h.Disk = h.CPU+int64(f.VCPUs), h.Memory+f.MemoryMiB, h.Disk+f.LocalRootGiB()+f.EphemeralGiB
}

// showHost returns the resources of a host: its total, its present usage, the sum of its instances'
// flavors, and that sum for each project.
func (s *service) showHost(r *httpapi.Request) (any, error) {
	rd, h, err := namedHost(r)
	if err != nil {
		return nil, err
	}
	n := capacityOf(rd, h)
	most, by := hostResource{Host: h.Name, Project: "(used_max)"}, map[string]*hostResource{}
	for i := range instances.InstancesOnHost(rd, h.ID) {
		if i.Deleted() {
			continue
		}
		p := string(i.ProjectID)
		if by[p] == nil {
			by[p] = &hostResource{Host: h.Name, Project: p}
		}
		most.add(&i.Flavor)
		by[p].add(&i.Flavor)
	}
	resources := []hostResource{{h.Name, "(total)", n["vcpus"], n["memory_mb"], n["local_gb"]},
		{h.Name, "(used_now)", n["vcpus_used"], n["memory_mb_used"], n["local_gb_used"]}, most}
	for _, p := range slices.Sorted(maps.Keys(by)) {
		resources = append(resources, *by[p])
	}
	list := make([]map[string]any, len(resources))
	for i, resource := range resources {
		list[i] = map[string]any{"resource": resource}
	}
	return map[string]any{"host": list}, nil
}

type hostUpdateBody struct {
	Status      string `json:"status"`
	Maintenance string `json:"maintenance_mode"`
}

// updateHost changes the status first and then the maintenance mode. As in Nova, the new status
// stays if the host refuses maintenance.
func (s *service) updateHost(r *httpapi.Request) (any, error) {
	body, err := body.Decode[hostUpdateBody](r)
	if err != nil {
		return nil, err
	}
	_, h, err := namedHost(r)
	if err != nil {
		return nil, err
	}
	v := map[string]any{"host": h.Name}
	if body.Status != "" {
		off := !strings.EqualFold(body.Status, "enable")
		if _, err := s.UpdateHost(r.Context(), r.Caller, compute.RuleUpdateHost, h.ID,
			compute.HostChange{Disabled: &off}); err != nil {
			return nil, err
		}
		v["status"] = map[bool]string{false: "enabled", true: "disabled"}[off]
	}
	if body.Maintenance != "" {
		on := strings.EqualFold(body.Maintenance, "enable")
		if err := s.SetHostMaintenance(r.Context(), r.Caller, h, on); err != nil {
			return nil, err
		}
		v["maintenance_mode"] = map[bool]string{false: "off_maintenance", true: "on_maintenance"}[on]
	}
	return v, nil
}

// powerHost handles GET /os-hosts/{id}/startup, shutdown and reboot. In Nova's API these actions
// are GET requests.
func (s *service) powerHost(r *httpapi.Request) (any, error) {
	_, h, err := namedHost(r)
	if err != nil {
		return nil, err
	}
	action := r.Route.Path[strings.LastIndexByte(r.Route.Path, '/')+1:]
	if err := s.PowerHost(r.Context(), r.Caller, r.Route.Rule, h, action); err != nil {
		return nil, err
	}
	return map[string]any{"host": h.Name, "power_action": action}, nil
}
