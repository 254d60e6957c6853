package native

import (
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

const (
	maxRowFault = 200 // bytes
	// maxMetricsAge is how long a measurement counts. Clients send one every minute.
	maxMetricsAge = 5 * time.Minute
)

func instanceRow(st state.Reader, i *instances.Instance, admin bool) api.InstanceRow {
	row := api.InstanceRow{ID: string(i.ID), Name: i.Name, ProjectID: string(i.ProjectID), State: string(i.VM),
		Task: string(i.Task), Progress: i.Progress, Flavor: i.Flavor.Name, Zone: i.Zone, Locked: i.Locked,
		Tags: list(i.Tags), Created: unixSeconds(i.CreatedAt), HostDown: hostIsDown(st, i),
		Launched: !i.LaunchedAt.IsZero()}
	row.Addresses, row.Floating = addressesOf(st, i.ID)
	if admin {
		row.Host = i.Host
	}
	if i.Fault != nil {
		row.Fault = clip.Middle(i.Fault.For(false), maxRowFault)
	}
	return row
}

// addressesOf returns all addresses of an instance, the fixed ones first, and the floating ones alone.
func addressesOf(st state.Reader, id structs.InstanceID) (all, floating []string) {
	for _, nic := range compute.InterfacesOf(st, id) {
		for _, ip := range nic.FixedIPs {
			all, floating = append(all, ip.Address), append(floating, ip.Floating...)
		}
	}
	return list(append(all, floating...)), list(floating)
}

// instanceRowEvents selects the events that can change the rows of a project's instances; "" is any project.
func instanceRowEvents(project string) []event.Want {
	return append(addressEvents(project), event.Want{Table: "instances", Project: project}, hostReachability)
}

// addressEvents selects the events that can change the results of addressesOf in a project; "" is any project.
func addressEvents(project string) []event.Want {
	return []event.Want{{Table: "ports", Project: project}, {Table: "external-devices", Project: project},
		{Table: "floating_ips"}} // administrators can attach those of other projects
}

func hostRow(st state.Reader, h *instances.Host) api.HostRow {
	usage, capacity := instances.GetHostUsage(st, h.ID), h.Capacity(settings.GetClusterSettings(st))
	schedulable, _ := h.Schedulable()
	cpu, memory := measuredUse(h)
	return api.HostRow{ID: string(h.ID), Name: h.Name, Zone: h.Zone, Status: string(h.Status),
		StatusAt: unixSeconds(h.StatusAt), Disabled: h.Disabled, Draining: moves.GetDrain(st, h.ID).Active(),
		Schedulable: schedulable, Instances: usage.Instances,
		VCPUs: capacity.VCPUs, VCPUsClaimed: usage.Used.VCPUs,
		MemoryMiB: capacity.MemoryMiB, MemoryClaimedMiB: usage.Used.MemoryMiB,
		DiskGiB: capacity.DiskGiB, DiskClaimedGiB: usage.Used.DiskGiB, CPUPercent: cpu, MemoryUsedMiB: memory}
}

// hostRowEvents selects the events that can change the rows of hosts.
func hostRowEvents() []event.Want {
	return []event.Want{{Table: "hosts"}, {Table: "host_usages"}, {Table: "drains"}}
}

// measuredUse returns the use of a host's processors and memory, each nil if it is unknown. The state keeps the
// last measurement also of a host that is down or has stopped measuring.
func measuredUse(h *instances.Host) (cpuPercent *float64, memoryMiB *int64) {
	if h.Metrics == nil || h.Status == instances.HostDown || time.Since(h.Metrics.At.Time()) > maxMetricsAge {
		return nil, nil
	}
	if h.Metrics.MemoryUsedMiB > 0 {
		memoryMiB = new(h.Metrics.MemoryUsedMiB)
	}
	return new(float64(h.Metrics.CPUPercent)), memoryMiB
}

// unixSeconds converts a time; 0 stays 0.
func unixSeconds(t structs.Time) int64 { return int64(t) / int64(time.Second) }
