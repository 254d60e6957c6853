package api

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

func (s *service) diagnosticsRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/servers/{server_id}/diagnostics",
			Rule: compute.RuleShowDiagnostics, Query: request.NoQuery,
			Handler: s.showDiagnostics},
		{Method: http.MethodGet, Path: "/servers/{server_id}/topology", Min: 78,
			Rule: httpapi.ReaderOrAdmin("compute:server:topology:index"), Query: request.NoQuery,
			Handler: s.showTopology},
	}
}

// standardDiagnostics is the first microversion whose response has the same fields for all drivers.
const standardDiagnostics = 48

func (s *service) showDiagnostics(r *httpapi.Request) (any, error) {
	ins, d, err := s.Diagnostics(r.Context(), r.Caller, instanceID(r))
	if err != nil {
		return nil, err
	}
	if r.Version < standardDiagnostics {
		return flatDiagnostics(d), nil
	}
	return diagnosticsView(r.Core.Stale(), ins, d), nil
}

// flatDiagnostics returns the format of Nova's libvirt driver, which the API has before 2.48.
// Interfaces are numbered, because their names on the host are unknown.
func flatDiagnostics(d *instances.Diagnostics) map[string]int64 {
	v := map[string]int64{"memory": d.MemoryMaxMiB << 10} // KiB
	for _, c := range d.CPUs {
		v[fmt.Sprintf("cpu%d_time", c.ID)] = c.Nanoseconds
	}
	for _, k := range d.Disks {
		v[k.Device+"_read"], v[k.Device+"_read_req"] = k.ReadBytes, k.ReadRequests
		v[k.Device+"_write"], v[k.Device+"_write_req"] = k.WriteBytes, k.WriteRequests
		v[k.Device+"_errors"] = k.ErrorsCount
	}
	for i, n := range d.NICs {
		name := fmt.Sprintf("vnet%d_", i)
		v[name+"rx"], v[name+"rx_packets"], v[name+"rx_errors"], v[name+"rx_drop"] = n.RxBytes, n.RxPackets, n.RxErrors,
			n.RxDrops
		v[name+"tx"], v[name+"tx_packets"], v[name+"tx_errors"], v[name+"tx_drop"] = n.TxBytes, n.TxPackets, n.TxErrors,
			n.TxDrops
	}
	return v
}

// diagnosticsDrivers are the values that the API allows for driver.
var diagnosticsDrivers = []string{"libvirt", "xenapi", "hyperv", "vmwareapi", "ironic"}

func diagnosticsView(rd state.Reader, ins *instances.Instance, d *instances.Diagnostics) map[string]any {
	// Other drivers are shown as libvirt, like Nova's fake driver.
	driver, hypervisor := "libvirt", any(nil)
	if h := instances.GetHost(rd, ins.HostID); h != nil {
		if slices.Contains(diagnosticsDrivers, h.Driver) {
			driver = h.Driver
		}
		if h.HypervisorType != "" {
			hypervisor = strings.ToLower(h.HypervisorType)
		}
	}
	cpus, disks, nics := make([]map[string]any, len(d.CPUs)), make([]map[string]any, len(d.Disks)),
		make([]map[string]any, len(d.NICs))
	for i, c := range d.CPUs {
		cpus[i] = map[string]any{"id": c.ID, "time": c.Nanoseconds, "utilisation": rateOrNull(int64(c.Percent + 0.5))}
	}
	for i, k := range d.Disks {
		disks[i] = map[string]any{"read_bytes": k.ReadBytes, "read_requests": k.ReadRequests,
			"write_bytes": k.WriteBytes, "write_requests": k.WriteRequests,
			"errors_count": k.ErrorsCount}
	}
	for i, n := range d.NICs {
		nics[i] = map[string]any{"mac_address": n.MAC,
			"rx_octets": n.RxBytes, "rx_packets": n.RxPackets, "rx_errors": n.RxErrors, "rx_drop": n.RxDrops,
			"rx_rate":   rateOrNull(n.RxRate),
			"tx_octets": n.TxBytes, "tx_packets": n.TxPackets, "tx_errors": n.TxErrors, "tx_drop": n.TxDrops,
			"tx_rate": rateOrNull(n.TxRate)}
	}
	return map[string]any{"state": d.State, "driver": driver, "hypervisor": hypervisor, "hypervisor_os": nil,
		"uptime":       d.UptimeSeconds,
		"config_drive": ins.HasConfigDrive(), "num_cpus": len(cpus), "num_disks": len(disks), "num_nics": len(nics),
		"cpu_details": cpus, "disk_details": disks,
		"nic_details": nics, "memory_details": map[string]int64{"maximum": d.MemoryMaxMiB, "used": d.MemoryUsedMiB}}
}

// rateOrNull returns a measured rate. 0 becomes null, because drivers report 0 for a rate that they
// do not measure.
func rateOrNull(n int64) any {
	if n == 0 {
		return nil
	}
	return n
}
