package scheduler

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// reference is a simple implementation of the rules: it runs each filter on each host and computes
// all weights. It supports only the requests that the generator makes.
type reference struct {
	settings   *settings.ClusterSettings
	hosts      []*instances.Host
	aggregates []*instances.Aggregate
	usage      map[structs.HostID]instances.HostUsage
	residents  map[structs.HostID][]*Request
}

func (m *reference) enabled(name string) bool {
	if len(m.settings.Filters) == 0 {
		return slices.Contains([]string{"ComputeFilter", "ComputeCapabilitiesFilter", "ImagePropertiesFilter"}, name)
	}
	return slices.Contains(m.settings.Filters, name)
}

func (m *reference) feasible(r *Request) []*instances.Host {
	var out []*instances.Host
	for _, h := range m.hosts {
		if m.passes(r, h) {
			out = append(out, h)
		}
	}
	return out
}

func (m *reference) passes(r *Request, h *instances.Host) bool {
	u := m.usage[h.ID]
	need := r.Resources
	if v := r.Move; v != nil {
		methods := h.Methods == nil || slices.Contains(h.Methods, map[bool]string{
			true: "Resize", false: v.Needs}[v.Source == h.ID])
		if v.Source == h.ID && !v.SameHost || v.Source != h.ID &&
			(!v.Carries || v.Driver != "" && v.Driver != h.Driver) || !methods {
			return false
		}
		if v.Source == h.ID {
			need = instances.Resources{VCPUs: max(need.VCPUs, v.Holds.VCPUs),
				MemoryMiB: max(need.MemoryMiB, v.Holds.MemoryMiB), DiskGiB: max(need.DiskGiB, v.Holds.DiskGiB)}.Sub(
				v.Holds)
		}
	}
	if !u.Used.Add(need).Fits(h.Capacity(m.settings)) {
		return false
	}
	if ok, _ := h.Schedulable(); !ok || r.Zone != "" && r.Zone != h.Zone || r.Host != "" && r.Host != h.Name ||
		slices.Contains(r.Avoid, h.ID) {
		return false
	}
	for _, set := range []map[string]string{r.ExtraSpecs, r.ImageProps} {
		for k, v := range set {
			trait, ok := strings.CutPrefix(k, "trait:")
			if ok && slices.Contains(h.Traits, trait) != (v == "required") {
				return false
			}
		}
	}
	if want := r.ExtraSpecs["capabilities:rack"]; want != "" && m.enabled("ComputeCapabilitiesFilter") &&
		h.Attributes["rack"] != want {
		return false
	}
	if want := r.ExtraSpecs["capabilities:free_ram_mb"]; want != "" && m.enabled("ComputeCapabilitiesFilter") {
		n, _ := strconv.ParseInt(strings.TrimPrefix(want, ">= "), 10, 64)
		if h.Total.MemoryMiB-h.Reserved.MemoryMiB-u.Used.MemoryMiB < n {
			return false
		}
	}
	if want := r.ImageProps["hw_architecture"]; want != "" && m.enabled("ImagePropertiesFilter") &&
		!slices.Contains(h.Architectures, want) {
		return false
	}
	if len(m.settings.MetricWeights) > 0 && h.Metrics == nil &&
		(!m.settings.MetricsOptional || m.enabled("MetricsFilter")) {
		return false
	}
	if m.enabled("TypeAffinityFilter") &&
		slices.ContainsFunc(m.residents[h.ID], func(other *Request) bool { return other.FlavorID != r.FlavorID }) {
		return false
	}
	if apart := slices.Contains(m.settings.IsolatedHosts, h.Name); len(m.settings.IsolatedHosts) > 0 &&
		apart != (r.ImageID == "x") && !(apart && m.settings.SharedIsolatedHosts) {
		return false
	}
	if len(m.settings.CustomFilters) > 0 && r.ProjectID != "p1" && u.Instances >= 2 {
		return false
	}
	if !m.aggregatesPass(r, h, u) {
		return false
	}
	return !(m.enabled("IoOpsFilter") && u.Building >= 8 || m.enabled("NumInstancesFilter") && u.Instances >= 50)
}

// values returns the values under a key in the metadata of a host's aggregates, split at commas if
// split is set.
func (m *reference) values(h *instances.Host, key string, split bool) []string {
	var out []string
	for _, a := range m.aggregates {
		v, ok := a.Metadata[key]
		switch {
		case !ok || !slices.Contains(a.Hosts, h.ID):
		case split:
			for _, part := range strings.Split(v, ",") {
				out = append(out, strings.TrimSpace(part))
			}
		default:
			out = append(out, v)
		}
	}
	return out
}

// least returns the lowest number under a key in the metadata of a host's aggregates, or def if one
// of the values is not a number.
func (m *reference) least(h *instances.Host, key string, def float64) float64 {
	var numbers []float64
	for _, v := range m.values(h, key, false) {
		n, err := strconv.ParseFloat(v, 64)
		if err != nil || math.IsNaN(n) {
			return def
		}
		numbers = append(numbers, n)
	}
	if len(numbers) == 0 {
		return def
	}
	return slices.Min(numbers)
}

func (m *reference) aggregatesPass(r *Request, h *instances.Host, u instances.HostUsage) bool {
	if m.enabled("AggregateInstanceExtraSpecsFilter") {
		if want := r.ExtraSpecs["aggregate_instance_extra_specs:ssd"]; want != "" &&
			!slices.Contains(m.values(h, "ssd", true), want) {
			return false
		}
		if want := strings.TrimPrefix(r.ExtraSpecs["gpu"], "s== "); want != "" &&
			!slices.Contains(m.values(h, "gpu", true), want) {
			return false
		}
	}
	only := func(key, value string) bool {
		values := m.values(h, key, true)
		return len(values) == 0 || slices.Contains(values, value)
	}
	if m.enabled("AggregateImagePropertiesIsolation") && r.ImageProps["os_distro"] != "" &&
		!only("os_distro", r.ImageProps["os_distro"]) {
		return false
	}
	if m.enabled("AggregateTypeAffinityFilter") && !only("instance_type", r.Flavor) {
		return false
	}
	tenants := append(m.values(h, "filter_tenant_id", true), m.values(h, "filter_tenant_id.2", true)...)
	if m.enabled("AggregateMultiTenancyIsolation") && len(tenants) > 0 &&
		!slices.Contains(tenants, string(r.ProjectID)) {
		return false
	}
	if m.enabled("AggregateIoOpsFilter") && float64(u.Building) >= m.least(h, "max_io_ops_per_host", 8) {
		return false
	}
	return !(m.enabled("AggregateNumInstancesFilter") && float64(u.Instances) >= m.least(h, "max_instances_per_host",
		50))
}

// weights returns the weight of each host.
func (m *reference) weights(r *Request, hosts []*instances.Host) map[structs.HostID]float64 {
	out := map[structs.HostID]float64{}
	byID := map[structs.HostID]*instances.Host{}
	for _, h := range hosts {
		byID[h.ID] = h
	}
	add := func(name, option string, def float64, floor bool,
		raw func(h *instances.Host, u instances.HostUsage) float64) {
		mult, ok := m.settings.Weights[name]
		if !ok {
			mult = def
		}
		values, sign := map[structs.HostID]float64{}, 1.0
		if name == "BuildFailureWeigher" {
			sign = -1
		}
		for _, h := range hosts {
			values[h.ID] = raw(h, m.usage[h.ID])
			if floor {
				values[h.ID] = math.Max(0, values[h.ID])
			}
		}
		low, high := slices.Min(slices.Collect(maps.Values(values))), slices.Max(slices.Collect(maps.Values(values)))
		if floor {
			low = 0
		}
		for id, v := range values {
			if high > low {
				out[id] += sign * m.least(byID[id], option, mult) * (v - low) / (high - low)
			}
		}
	}
	add("RAMWeigher", "ram_weight_multiplier", 1, true, func(h *instances.Host, u instances.HostUsage) float64 {
		return float64(h.Total.MemoryMiB - h.Reserved.MemoryMiB - u.Used.MemoryMiB)
	})
	add("CPUWeigher", "cpu_weight_multiplier", 1, true, func(h *instances.Host, u instances.HostUsage) float64 {
		return float64(h.Capacity(m.settings).VCPUs - u.Used.VCPUs)
	})
	add("DiskWeigher", "disk_weight_multiplier", 1, true, func(h *instances.Host, u instances.HostUsage) float64 {
		return float64(h.Total.DiskGiB - h.Reserved.DiskGiB - u.Used.DiskGiB)
	})
	add("IoOpsWeigher", "io_ops_weight_multiplier", -1, true, func(_ *instances.Host, u instances.HostUsage) float64 {
		return float64(u.Building)
	})
	add("NumInstancesWeigher", "num_instances_weight_multiplier", 0, false,
		func(_ *instances.Host, u instances.HostUsage) float64 { return float64(u.Instances) })
	add("MetricsWeigher", "metrics_weight_multiplier", 1, false,
		func(h *instances.Host, _ instances.HostUsage) float64 {
			switch {
			case len(m.settings.MetricWeights) == 0:
				return 0
			case h.Metrics == nil && m.settings.MetricMissing != nil:
				return *m.settings.MetricMissing
			case h.Metrics == nil:
				return -10000
			}
			return m.settings.MetricWeights["cpu.frequency"]*float64(h.Metrics.Frequency) +
				m.settings.MetricWeights["cpu.percent"]*float64(h.Metrics.CPUPercent)/100
		})
	add("PCIWeigher", "pci_weight_multiplier", 1, false, func(h *instances.Host, _ instances.HostUsage) float64 {
		return float64(100 - len(cmp.Or(h.Topology, &hardware.Topology{}).Devices))
	})
	add("BuildFailureWeigher", "build_failure_weight_multiplier", 1e6, false,
		func(_ *instances.Host, u instances.HostUsage) float64 { return float64(u.FailedBuilds) })
	add("HypervisorVersionWeigher", "hypervisor_version_weight_multiplier", 1, false,
		func(h *instances.Host, _ instances.HostUsage) float64 { return float64(h.HypervisorVersion) })
	add("ImagePropertiesWeigher", "image_props_weight_multiplier", 0, false,
		func(h *instances.Host, _ instances.HostUsage) float64 { return m.likeness(r, h) })
	return out
}

func (m *reference) likeness(r *Request, h *instances.Host) (sum float64) {
	for _, other := range m.residents[h.ID] {
		for key, value := range other.ImageProps {
			if wanted, ok := r.ImageProps[key]; ok && wanted == value && m.settings.ImagePropertyWeights == nil {
				sum++
			} else if ok && wanted == value {
				sum += m.settings.ImagePropertyWeights[key]
			}
		}
	}
	return sum
}

func (m *reference) take(id structs.HostID, r *Request) {
	m.residents[id] = append(m.residents[id], r)
	u := m.usage[id]
	u.Used = u.Used.Add(r.needs(id))
	u.Instances++
	u.Building++
	m.usage[id] = u
}
