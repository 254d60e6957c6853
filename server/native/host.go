package native

import (
	"net/url"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

type resourcesView struct {
	VCPUs     int64 `json:"vcpus"`
	MemoryMiB int64 `json:"memory_mib"`
	DiskGiB   int64 `json:"disk_gib"`
}

type cpuView struct {
	Arch     string   `json:"arch"`
	Model    string   `json:"model"`
	Vendor   string   `json:"vendor"`
	Sockets  int      `json:"sockets"`
	Cores    int      `json:"cores"`
	Threads  int      `json:"threads"`
	Features []string `json:"features"`
}

// hostView is a host without its session, which authenticates the host's client.
type hostView struct {
	ID                 string            `json:"id"`
	Name               string            `json:"name"`
	Zone               string            `json:"zone"`
	Addr               string            `json:"addr"`
	AgentVersion       string            `json:"agent_version"`
	Epoch              uint64            `json:"epoch"`
	Status             string            `json:"status"`
	StatusReason       string            `json:"status_reason"`
	StatusAt           string            `json:"status_at"`
	Disabled           bool              `json:"disabled"`
	DisabledReason     string            `json:"disabled_reason"`
	ForcedDown         bool              `json:"forced_down"`
	SelfFences         bool              `json:"self_fences"`
	Fence              *fenceView        `json:"fence"`
	Schedulable        bool              `json:"schedulable"`
	UnschedulableWhy   string            `json:"unschedulable_why"`
	Driver             string            `json:"driver"`
	DriverHealthy      bool              `json:"driver_healthy"`
	DriverHealth       string            `json:"driver_health"`
	FailedChecks       []checkView       `json:"failed_checks"`
	HypervisorType     string            `json:"hypervisor_type"`
	HypervisorVersion  int64             `json:"hypervisor_version"`
	HypervisorHostname string            `json:"hypervisor_hostname"`
	Architectures      []string          `json:"architectures"`
	CPU                cpuView           `json:"cpu"`
	Total              resourcesView     `json:"total"`
	Reserved           resourcesView     `json:"reserved"`
	Capacity           *resourcesView    `json:"capacity,omitempty"`
	Used               *resourcesView    `json:"used,omitempty"`
	Instances          *int64            `json:"instances,omitempty"`
	Building           *int64            `json:"building,omitempty"`
	Traits             []string          `json:"traits"`
	Attributes         map[string]string `json:"attributes"`
	ImageFormats       []string          `json:"image_formats"`
	Hardware           *hostHardwareView `json:"hardware,omitempty"`
	Network            *hostNetworkView  `json:"network,omitempty"`
	CreatedAt          string            `json:"created_at"`
	UpdatedAt          string            `json:"updated_at"`
	CreateIndex        uint64            `json:"create_index"`
	ModifyIndex        uint64            `json:"modify_index"`
}

// checkView is a failed check of a host.
type checkView struct {
	Name   string            `json:"name"`
	Text   string            `json:"text"`
	Cure   string            `json:"cure"`
	Blocks instances.Ability `json:"blocks"`
}

// hostNetworkView is what a host can connect instances to.
type hostNetworkView struct {
	TunnelAddress    string            `json:"tunnel_address"`
	PhysicalNetworks []string          `json:"physical_networks"`
	Missing          map[string]string `json:"missing"` // types of networks with the reason
}

func resources(r instances.Resources) resourcesView {
	return resourcesView{r.VCPUs, r.MemoryMiB, r.DiskGiB}
}

// stamp formats a time; the zero time is "".
func stamp(t structs.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Time().Format("2006-01-02T15:04:05.000000000Z")
}

// list returns l, or an empty slice for nil, which JSON would write as null.
func list[T any](l []T) []T {
	if l == nil {
		return []T{}
	}
	return l
}

// viewHost converts a host's record. See withUsage and withNetwork for the fields that come from
// other records.
func viewHost(h *instances.Host) *hostView {
	ok, why := h.Schedulable()
	checks := []checkView{}
	for _, c := range h.FailedChecks {
		checks = append(checks, checkView(c))
	}
	return &hostView{ID: string(h.ID), Name: h.Name, Zone: h.Zone, Addr: h.RPCAddr, AgentVersion: h.Version,
		Epoch: h.Epoch, Status: string(h.Status),
		StatusReason: h.StatusReason, StatusAt: stamp(h.StatusAt), Disabled: h.Disabled,
		DisabledReason: h.DisabledReason, ForcedDown: h.ForcedDown,
		SelfFences: h.StopsGuests(), Fence: viewFence(h.Fence),
		Schedulable: ok, UnschedulableWhy: why, Driver: h.Driver, DriverHealthy: h.DriverHealthy,
		DriverHealth: h.DriverHealth, FailedChecks: checks, HypervisorType: h.HypervisorType,
		HypervisorVersion: h.HypervisorVersion, HypervisorHostname: h.HypervisorHostname,
		Architectures: list(h.Architectures),
		CPU: cpuView{h.CPUInfo.Arch, h.CPUInfo.Model, h.CPUInfo.Vendor, h.CPUInfo.Sockets, h.CPUInfo.Cores,
			h.CPUInfo.Threads, list(h.CPUInfo.Features)},
		Total: resources(h.Total), Reserved: resources(h.Reserved), Traits: list(h.Traits), Attributes: h.Attributes,
		ImageFormats: list(h.ImageFormats),
		CreatedAt:    stamp(h.CreatedAt), UpdatedAt: stamp(h.UpdatedAt), CreateIndex: h.CreateIndex,
		ModifyIndex: h.ModifyIndex}
}

// withUsage adds the host's capacity and its use by instances.
func (v *hostView) withUsage(st state.Reader, h *instances.Host) *hostView {
	u := instances.GetHostUsage(st, h.ID)
	used, capacity := resources(u.Used), resources(h.Capacity(settings.GetClusterSettings(st)))
	v.Used, v.Capacity, v.Instances, v.Building = &used, &capacity, &u.Instances, &u.Building
	v.Hardware = viewHostHardware(st, h)
	return v
}

// withNetwork adds what the host's network agent has reported.
func (v *hostView) withNetwork(st state.Reader) *hostView {
	a := networks.GetAgent(st, structs.HostID(v.ID))
	if a == nil {
		return v
	}
	v.Network = &hostNetworkView{PhysicalNetworks: list(a.Physical), Missing: map[string]string{}}
	if a.Tunnel.IsValid() {
		v.Network.TunnelAddress = a.Tunnel.String()
	}
	for kind, why := range a.Missing { // order-free
		v.Network.Missing[string(kind)] = why
	}
	return v
}

// hostEvents selects the events about a host; "" is any host.
func hostEvents(id structs.HostID) []event.Want {
	return []event.Want{{Table: "hosts", ID: string(id)}, {Table: "host_usages", ID: string(id)},
		{Table: "network_agents", ID: string(id)}}
}

func listHosts(r *httpapi.Request) (any, error) {
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	st, err := view(r, hostEvents("")...)
	if err != nil {
		return nil, err
	}
	hosts, err := httpapi.Paginate(instances.Hosts(st), p, func(h *instances.Host) string { return string(h.ID) })
	if err != nil {
		return nil, err
	}
	out := make([]*hostView, len(hosts))
	for i, h := range hosts {
		out[i] = viewHost(h).withUsage(st, h).withNetwork(st)
	}
	return page(r, "hosts", out, p, func(v *hostView) string { return v.ID }), nil
}

// page returns the body of a list. Its field "next" is the URL of the next page, and is absent on
// the last one.
func page[T any](r *httpapi.Request, key string, items []T, p httpapi.Page, id func(T) string) any {
	body := map[string]any{key: items}
	if n := len(items); n > 0 {
		if links := r.NextLinks(p, n, id(items[n-1])); links != nil {
			body["next"] = withoutWait(links[0].Href)
		}
	}
	return body
}

// withoutWait removes index and wait from a URL, so that the request for the next page returns at
// once.
func withoutWait(href string) string {
	u, err := url.Parse(href)
	if err != nil {
		return href
	}
	q := u.Query()
	q.Del("index")
	q.Del("wait")
	u.RawQuery = q.Encode()
	return u.String()
}

// findHost returns the host with the id or else the name, or nil.
func findHost(st state.Reader, id string) *instances.Host {
	if h := instances.GetHost(st, structs.HostID(id)); h != nil {
		return h
	}
	return instances.HostByName(st, id)
}

// showHost accepts an id or a name.
func showHost(r *httpapi.Request) (any, error) {
	id := r.Vars["id"]
	watched := structs.HostID(id)
	if h := findHost(r.Core.Stale(), id); h != nil {
		watched = h.ID
	}
	st, err := view(r, hostEvents(watched)...)
	if err != nil {
		return nil, err
	}
	h := findHost(st, id)
	if h == nil {
		return nil, httpapi.NotFound("Host %s could not be found.", id)
	}
	return viewHost(h).withUsage(st, h).withNetwork(st), nil
}

// hostOfPath returns the current state, and the host whose id or name is in the request's path.
func hostOfPath(r *httpapi.Request) (state.Reader, *instances.Host, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, nil, err
	}
	h := findHost(st, r.Vars["id"])
	if h == nil {
		return nil, nil, httpapi.NotFound("Host %s could not be found.", r.Vars["id"])
	}
	return st, h, nil
}

func deleteHost(r *httpapi.Request) (any, error) {
	_, h, err := hostOfPath(r)
	if err != nil {
		return nil, err
	}
	_, err = commands.HostDelete.Propose(r.Context(), r.Core, &instances.HostDeleteRequest{
		HostID: h.ID, Force: flag(r, "force"), Now: structs.TimeOf(time.Now())})
	return nil, err
}
