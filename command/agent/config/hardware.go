package config

import (
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
)

// reservedMemoryMiB is the default of Nova's reserved_host_memory_mb.
const reservedMemoryMiB = 512

// hardware resolves what the client offers to guests.
func (r *resolver) hardware(c *Client) {
	if c.Enabled && !r.isSet("client.reserved.memory_mib") && !slices.Contains(c.Drivers, "fake") &&
		len(c.Hosts) == 0 {
		c.Reserved.MemoryMiB = reservedMemoryMiB
	}
	o := &c.Offer
	o.Dedicated, o.Shared = r.cpuSet("client.cpu_dedicated_set", c.CPUDedicatedSet),
		r.cpuSet("client.cpu_shared_set", c.CPUSharedSet)
	if i := slices.IndexFunc(o.Shared, func(cpu int) bool { return slices.Contains(o.Dedicated, cpu) }); i >= 0 {
		r.errorf("client.cpu_shared_set", "CPU %d is also in cpu_dedicated_set (want sets without common CPUs)",
			o.Shared[i])
	}
	for _, text := range c.DeviceSpec {
		o.Devices = append(o.Devices, r.hostDevices("client.device_spec", text)...)
	}
	for _, name := range slices.Sorted(maps.Keys(c.MediatedTypes)) {
		devices := r.hostDevices("client.mediated_types", c.MediatedTypes[name])
		if slices.ContainsFunc(devices, func(s hardware.Selector) bool { return s.Physical != "" }) {
			r.errorf("client.mediated_types", "invalid device selector %q (want physical_network only in device_spec)",
				c.MediatedTypes[name])
		}
		o.Mediated = append(o.Mediated, hardware.Mediated{Type: name, Devices: devices})
	}
}

func (r *resolver) cpuSet(path, text string) []int {
	cpus, err := hardware.ParseCPUs(text)
	if err != nil {
		r.errorf(path, "%v", err)
	} else if cpus == nil && text != "" {
		r.errorf(path, "CPU set %q is empty (want at least one CPU, or leave the setting out)", text)
	}
	return cpus
}

func (r *resolver) hostDevices(path, text string) []hardware.Selector {
	all, err := hardware.ParseSelectors(text)
	if err != nil {
		r.errorf(path, "%v", err)
	} else if slices.ContainsFunc(all, func(s hardware.Selector) bool { return s.Policy != "" }) {
		r.errorf(path, "invalid device selector %q (want numa_policy only in the servers' pci_aliases)", text)
	}
	return all
}

func (r *resolver) pciAliases(s *Scheduler) {
	const path = "server.scheduler.pci_aliases"
	for _, name := range slices.Sorted(maps.Keys(s.PCIAliases)) {
		if name == "" || strings.ContainsAny(name, ":, ") {
			r.errorf(path, "invalid alias %q (want a name without colons, commas and spaces)", name)
		}
		if _, err := hardware.ParseSelectors(s.PCIAliases[name]); err != nil {
			r.errorf(path, "%v", err)
		}
	}
}

// Aliases returns the parsed PCIAliases, which Load has checked.
func (s Scheduler) Aliases() map[string][]hardware.Selector {
	all := map[string][]hardware.Selector{}
	for name, text := range s.PCIAliases {
		all[name], _ = hardware.ParseSelectors(text)
	}
	return all
}
