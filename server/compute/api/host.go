package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The API shows a host as a hypervisor and as a nova-compute service. Both have the host's number
// as their id before 2.53, and its UUID from then on.

func (s *service) hypervisorRoutes() []httpapi.Route {
	admin := func(verb string) *policy.Rule { return httpapi.Admin("os_compute_api:os-hypervisors:" + verb) }
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/os-hypervisors", Rule: admin("list"), Query: hypervisorListQuery,
			Handler: s.listHypervisors},
		{Method: http.MethodGet, Path: "/os-hypervisors/detail", Rule: admin("list-detail"), Query: hypervisorListQuery,
			Handler: s.listHypervisors},
		{Method: http.MethodGet, Path: "/os-hypervisors/statistics", Max: 87, Rule: admin("statistics"),
			Query: request.NoQuery, Handler: s.hypervisorStatistics},
		{Method: http.MethodGet, Path: "/os-hypervisors/{id}", Rule: admin("show"), Query: hypervisorQuery,
			Handler: s.showHypervisor},
		{Method: http.MethodGet, Path: "/os-hypervisors/{id}/uptime", Max: 87, Rule: admin("uptime"),
			Query: request.NoQuery, Handler: s.hypervisorUptime},
		{Method: http.MethodGet, Path: "/os-hypervisors/{id}/search", Max: 52, Rule: admin("search"),
			Query: request.NoQuery, Handler: s.searchHypervisors},
		{Method: http.MethodGet, Path: "/os-hypervisors/{id}/servers", Max: 52, Rule: admin("servers"),
			Query: request.NoQuery, Handler: s.searchHypervisors},
	}
}

// hostKeyOf returns the id of a host in responses: its number before 2.53, its UUID from then on.
func hostKeyOf(r *httpapi.Request, h *instances.Host) any {
	if r.Version < 53 {
		return h.Num
	}
	return h.ID
}

// hostIDText is hostKeyOf as text, for markers and links.
func hostIDText(r *httpapi.Request, h *instances.Host) string {
	if r.Version < 53 {
		return strconv.FormatInt(h.Num, 10)
	}
	return string(h.ID)
}

// hostState returns Nova's state of a compute service, up or down. A suspect host is up until its
// lease ends.
func hostState(h *instances.Host) string {
	if h.ForcedDown || h.Status == instances.HostDown {
		return "down"
	}
	return "up"
}

// hostEnabled returns Nova's status of a compute service, enabled or disabled.
func hostEnabled(h *instances.Host) string {
	if hostDisabled(h) {
		return "disabled"
	}
	return "enabled"
}

// hostDisabled reports whether a host gets no new instances: because an operator has disabled it,
// or because its driver is unhealthy. Nova's compute service also disables itself while its
// hypervisor is unreachable.
func hostDisabled(h *instances.Host) bool { return h.Disabled || !h.DriverHealthy }

// autoReason is the prefix of the reason if a service has disabled itself, as in Nova.
const autoReason = "AUTO: "

// disabledReason returns why a host is disabled, or nil.
func disabledReason(h *instances.Host) any {
	switch {
	case h.Disabled && h.DisabledReason != "":
		return h.DisabledReason
	case h.Disabled || h.DriverHealthy:
		return nil
	}
	return autoReason + cmp.Or(h.DriverHealth, "the driver is unhealthy")
}

// hostsByNumber returns the hosts in the order of their registration.
func hostsByNumber(rd state.Reader) []*instances.Host {
	return slices.SortedFunc(instances.Hosts(rd), func(a, b *instances.Host) int { return int(a.Num - b.Num) })
}

// hypervisorView builds the views of hypervisors in one response (api-ref, Show Hypervisor
// Details).
type hypervisorView struct {
	r       *httpapi.Request
	rd      state.Reader
	detail  bool
	servers bool // include the instances of each host
	uptimes map[structs.HostID]*string
}

// uptimeWait is how long a list waits for the uptimes of its hosts.
const uptimeWait = 5 * time.Second

// withUptimes asks the hosts for their uptimes if the view has them. A host that does not answer
// has none.
func (w hypervisorView) withUptimes(hosts ...*instances.Host) hypervisorView {
	if !w.detail || w.r.Version < 88 {
		return w
	}
	ctx, cancel := context.WithTimeout(w.r.Context(), uptimeWait)
	defer cancel()
	var mu sync.Mutex
	var calls errgroup.Group
	calls.SetLimit(32)
	w.uptimes = map[structs.HostID]*string{}
	for _, h := range hosts {
		calls.Go(func() error {
			if text, err := w.r.Core.HostUptime(ctx, h.ID); err == nil {
				mu.Lock()
				defer mu.Unlock()
				w.uptimes[h.ID] = &text
			}
			return nil
		})
	}
	_ = calls.Wait() // no call returns an error
	return w
}

func (w hypervisorView) view(h *instances.Host) map[string]any {
	v := map[string]any{"id": hostKeyOf(w.r, h), "hypervisor_hostname": compute.NodeName(h), "state": hostState(h),
		"status": hostEnabled(h)}
	if w.detail {
		w.addDetail(v, h)
	}
	if w.servers {
		list := []map[string]any{}
		for i := range instances.InstancesOnHost(w.rd, h.ID) {
			if !i.Deleted() {
				list = append(list, map[string]any{"name": i.HypervisorName(), "uuid": i.ID})
			}
		}
		if len(list) > 0 || w.r.Version >= 75 {
			v["servers"] = list
		}
	}
	return v
}

func (w hypervisorView) addDetail(v map[string]any, h *instances.Host) {
	v["hypervisor_type"], v["hypervisor_version"], v["host_ip"] = h.HypervisorType, h.HypervisorVersion, nil
	if ip, _, err := net.SplitHostPort(h.RPCAddr); err == nil && ip != "" {
		v["host_ip"] = ip
	}
	v["service"] = map[string]any{"id": hostKeyOf(w.r, h), "host": h.Name, "disabled_reason": disabledReason(h)}
	if w.r.Version >= 88 {
		v["uptime"] = w.uptimes[h.ID]
		return
	}
	for k, n := range capacityOf(w.rd, h) {
		v[k] = n
	}
	info := cpuInfo(h)
	switch {
	case w.r.Version >= 28 && info == nil:
		v["cpu_info"] = struct{}{}
	case w.r.Version >= 28:
		v["cpu_info"] = info
	case info == nil:
		v["cpu_info"] = ""
	default:
		b, err := json.Marshal(info)
		if err == nil {
			v["cpu_info"] = string(b)
		}
	}
}

func cpuInfo(h *instances.Host) map[string]any {
	c := &h.CPUInfo
	if c.Arch == "" && c.Model == "" {
		return nil
	}
	features := c.Features
	if features == nil {
		features = []string{}
	}
	return map[string]any{"arch": c.Arch, "model": c.Model, "vendor": c.Vendor, "features": features,
		"topology": map[string]int{"cores": c.Cores, "threads": c.Threads, "sockets": c.Sockets}}
}

// capacityOf returns the total, used and free resources of a host, which the API shows before 2.88.
// Memory and disk that are reserved for the host count as used.
func capacityOf(rd state.Reader, h *instances.Host) map[string]int64 {
	u := instances.GetHostUsage(rd, h.ID)
	ram, disk := u.Used.MemoryMiB+h.Reserved.MemoryMiB, u.Used.DiskGiB+h.Reserved.DiskGiB
	return map[string]int64{"vcpus": h.Total.VCPUs, "memory_mb": h.Total.MemoryMiB, "local_gb": h.Total.DiskGiB,
		"vcpus_used": u.Used.VCPUs, "memory_mb_used": ram, "local_gb_used": disk,
		"free_ram_mb": h.Total.MemoryMiB - ram, "free_disk_gb": h.Total.DiskGiB - disk,
		"disk_available_least": h.Total.DiskGiB - disk,
		"current_workload":     u.Building, "running_vms": u.Instances}
}

func (s *service) listHypervisors(r *httpapi.Request) (any, error) {
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	w := hypervisorView{r: r, rd: rd, detail: strings.HasSuffix(r.Route.Path, "/detail")}
	w.servers, _ = oslo.ParseBool(body.Last(r.Query()["with_servers"]))
	hosts := hostsByNumber(rd)
	paged := r.Version >= 33
	if pattern, ok := r.Query()["hypervisor_hostname_pattern"]; ok {
		if r.Query().Has("limit") || p.Marker != "" {
			return nil, httpapi.BadRequest("Paging over hypervisors with the hypervisor_hostname_pattern query " +
				"parameter is not supported.")
		}
		paged = false
		if hosts, err = matchingHosts(hosts, body.Last(pattern)); err != nil {
			return nil, err
		}
	}
	if paged {
		if hosts, err = httpapi.Paginate(slices.Values(hosts), p, func(h *instances.Host) string {
			return hostIDText(r, h)
		}); err != nil {
			return nil, err
		}
	}
	answer := w.list(hosts)
	if n := len(hosts); paged && n > 0 {
		if next := r.NextLinks(p, n, hostIDText(r, hosts[n-1])); next != nil {
			answer["hypervisors_links"] = next
		}
	}
	return answer, nil
}

func (w hypervisorView) list(hosts []*instances.Host) map[string]any {
	w = w.withUptimes(hosts...)
	list := make([]map[string]any, len(hosts))
	for i, h := range hosts {
		list[i] = w.view(h)
	}
	return map[string]any{"hypervisors": list}
}

// matchingHosts returns the hosts whose hypervisor's name contains a text, ignoring case. It
// returns a 404 if there is none.
func matchingHosts(hosts []*instances.Host, text string) ([]*instances.Host, error) {
	low := strings.ToLower(text)
	var found []*instances.Host
	for _, h := range hosts {
		if strings.Contains(strings.ToLower(compute.NodeName(h)), low) {
			found = append(found, h)
		}
	}
	if len(found) == 0 {
		return nil, httpapi.NotFound("No hypervisor matching '%s' could be found.", text)
	}
	return found, nil
}

// searchHypervisors handles /search and /servers, which find hypervisors by a part of their name.
// The second also lists their instances.
func (s *service) searchHypervisors(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	hosts, err := matchingHosts(hostsByNumber(rd), r.Vars["id"])
	if err != nil {
		return nil, err
	}
	return hypervisorView{r: r, rd: rd, servers: strings.HasSuffix(r.Route.Path, "/servers")}.list(hosts), nil
}

// hypervisorOf returns the host in the path: by its number before 2.53, by its UUID from then on.
func hypervisorOf(r *httpapi.Request, rd state.Reader) (*instances.Host, error) {
	id := r.Vars["id"]
	notFound := httpapi.NotFound("Hypervisor with ID '%s' could not be found.", id)
	if r.Version >= 53 {
		if !compute.IsUUID(id) {
			return nil, httpapi.BadRequest("Invalid uuid %s", id)
		}
		if h := instances.GetHost(rd, structs.HostID(id)); h != nil {
			return h, nil
		}
		return nil, notFound
	}
	for h := range instances.Hosts(rd) {
		if strconv.FormatInt(h.Num, 10) == id {
			return h, nil
		}
	}
	return nil, notFound
}

func (s *service) showHypervisor(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	h, err := hypervisorOf(r, rd)
	if err != nil {
		return nil, err
	}
	w := hypervisorView{r: r, rd: rd, detail: true}
	w.servers, _ = oslo.ParseBool(body.Last(r.Query()["with_servers"]))
	return map[string]any{"hypervisor": w.withUptimes(h).view(h)}, nil
}

func (s *service) hypervisorUptime(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	h, err := hypervisorOf(r, rd)
	if err != nil {
		return nil, err
	}
	if hostState(h) == "down" {
		return nil, httpapi.BadRequest("Compute service of %s is unavailable at this time.", h.Name)
	}
	uptime, err := r.Core.HostUptime(r.Context(), h.ID)
	if err != nil {
		return nil, err
	}
	v := hypervisorView{r: r, rd: rd}.view(h)
	v["uptime"] = uptime
	return map[string]any{"hypervisor": v}, nil
}

// hypervisorStatistics adds up the resources of the hosts that no operator has disabled.
func (s *service) hypervisorStatistics(r *httpapi.Request) (any, error) {
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	sum := map[string]int64{"count": 0}
	for k := range capacityOf(rd, &instances.Host{}) {
		sum[k] = 0
	}
	for h := range instances.Hosts(rd) {
		if h.Disabled {
			continue
		}
		sum["count"]++
		for k, n := range capacityOf(rd, h) {
			sum[k] += n
		}
	}
	return map[string]any{"hypervisor_statistics": sum}, nil
}
