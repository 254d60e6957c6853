package native

import (
	"net/url"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// hostView is a host without its session, which authenticates the host's client. Like the other
// views it repeats only the fields that a response may lack; api's type always encodes them.
type hostView struct {
	api.Host
	Capacity  *api.Resources    `json:"capacity,omitempty"`
	Used      *api.Resources    `json:"used,omitempty"`
	Instances *int64            `json:"instances,omitempty"`
	Building  *int64            `json:"building,omitempty"`
	Hardware  *api.HostHardware `json:"hardware,omitempty"`
	Network   *api.HostNetwork  `json:"network,omitempty"`
}

func resources(r instances.Resources) api.Resources {
	return api.Resources{VCPUs: r.VCPUs, MemoryMiB: r.MemoryMiB, DiskGiB: r.DiskGiB}
}

// stamp converts a time; 0 becomes the zero time.
func stamp(t structs.Time) api.Time {
	if t.IsZero() {
		return api.Time{}
	}
	return api.Time{Time: t.Time().UTC()}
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
	checks := []api.FailedCheck{}
	for _, c := range h.FailedChecks {
		checks = append(checks, api.FailedCheck{Name: c.Name, Text: c.Text, Cure: c.Cure, Blocks: string(c.Blocks)})
	}
	cpu, memory := measuredUse(h)
	return &hostView{Host: api.Host{ID: string(h.ID), Name: h.Name, Zone: h.Zone, Addr: h.RPCAddr,
		AgentVersion: h.Version, Format: uint32(h.Format), Epoch: h.Epoch, Status: string(h.Status),
		StatusReason: h.StatusReason, StatusAt: stamp(h.StatusAt), Disabled: h.Disabled,
		DisabledReason: h.DisabledReason, ForcedDown: h.ForcedDown,
		SelfFences: h.StopsGuests(), Fence: viewFence(h.Fence), Attestation: viewAttestation(h.Attestation),
		Schedulable: ok, UnschedulableWhy: why, Driver: h.Driver, DriverHealthy: h.DriverHealthy,
		DriverHealth: h.DriverHealth, FailedChecks: checks, HypervisorType: h.HypervisorType,
		HypervisorVersion: h.HypervisorVersion, HypervisorHostname: h.HypervisorHostname,
		Architectures: list(h.Architectures),
		CPU: api.CPU{Arch: h.CPUInfo.Arch, Model: h.CPUInfo.Model, Vendor: h.CPUInfo.Vendor,
			Sockets: h.CPUInfo.Sockets, Cores: h.CPUInfo.Cores,
			Threads: h.CPUInfo.Threads, Features: list(h.CPUInfo.Features)},
		Total: resources(h.Total), Reserved: resources(h.Reserved), Traits: list(h.Traits), Attributes: h.Attributes,
		DriverMethods: list(h.Methods), ImageFormats: list(h.ImageFormats), CPUPercent: cpu, MemoryUsedMiB: memory,
		CreatedAt: stamp(h.CreatedAt), UpdatedAt: stamp(h.UpdatedAt), CreateIndex: h.CreateIndex,
		ModifyIndex: h.ModifyIndex}}
}

func viewAttestation(a *instances.Attestation) *api.Attestation {
	if a == nil {
		return nil
	}
	return &api.Attestation{Verdict: string(a.Verdict), Reason: a.Reason, At: stamp(a.At),
		ExpiresAt: stamp(a.Expires), Error: a.Error}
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
	v.Network = &api.HostNetwork{PhysicalNetworks: list(a.Physical), Missing: map[string]string{}}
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
	if asColumns, err := wantsColumns(r); err != nil {
		return nil, err
	} else if asColumns {
		return hostColumns(r)
	}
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

// showHost accepts an id or a name.
func showHost(r *httpapi.Request) (any, error) {
	id := r.Vars["id"]
	watched := structs.HostID(id)
	if h := compute.FindHost(r.Core.Stale(), id); h != nil {
		watched = h.ID
	}
	st, err := view(r, hostEvents(watched)...)
	if err != nil {
		return nil, err
	}
	h := compute.FindHost(st, id)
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
	h := compute.FindHost(st, r.Vars["id"])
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
