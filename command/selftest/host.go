package selftest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/userinfo"
)

// Host describes a host in a report.
type Host struct {
	Name        string            `json:"name"`
	Driver      string            `json:"driver"`
	Accelerator string            `json:"accelerator"`
	CPU         string            `json:"cpu"`
	Versions    map[string]string `json:"versions"`
	// FailedChecks has the name and text of each.
	FailedChecks []string `json:"failed_checks"`
}

// Describe returns what a bug report needs of a host. Of the driver's attributes it takes only the versions, because
// others can hold addresses with passwords.
func Describe(h *api.Host) Host {
	described := Host{Name: h.Name, Driver: h.Driver, Accelerator: accelerator(h), FailedChecks: []string{},
		CPU: strings.TrimSpace(h.CPU.Arch + " " + h.CPU.Model)}
	v := h.HypervisorVersion
	described.Versions = map[string]string{
		"agent":      h.AgentVersion,
		"hypervisor": fmt.Sprintf("%s %d.%d.%d", h.HypervisorType, v/1e6, v/1e3%1e3, v%1e3),
	}
	if h.HypervisorType == "hyperv" { // the number of a build of Windows has five digits
		described.Versions["hypervisor"] = fmt.Sprintf("hyperv %d.0.%d", v/1e6, v%1e6)
	}
	for key, value := range h.Attributes {
		if name, ok := strings.CutSuffix(key, ".version"); ok {
			described.Versions[strings.TrimPrefix(name, "driver.")] = value
		}
	}
	for _, c := range h.FailedChecks {
		described.FailedChecks = append(described.FailedChecks, c.Name+": "+userinfo.Hide(c.Text))
	}
	return described
}

func accelerator(h *api.Host) string {
	switch {
	case IsFake(h):
		return "none (no guests)"
	case IsBareMetal(h):
		return "none (bare metal)"
	case hasContainers(h):
		return "none (containers)"
	case h.HypervisorType == "QEMU":
		return "none (guests are emulated, and slow)"
	}
	return h.HypervisorType
}

const bareMetalTrait = "CUSTOM_BARE_METAL"

// IsBareMetal reports whether an instance takes the whole host, which is erased afterwards.
func IsBareMetal(h *api.Host) bool { return slices.Contains(h.Traits, bareMetalTrait) }

// IsFake reports whether the host runs no guests.
func IsFake(h *api.Host) bool { return h.Driver == "fake" || h.HypervisorType == "fake" }

func hasContainers(h *api.Host) bool { return h.HypervisorType == "LXC" }

// hasOnlySwitches reports whether the host lacks routers, DHCP and the metadata service, like one with Hyper-V.
func hasOnlySwitches(h *api.Host) bool {
	return h.Network != nil && h.Network.Missing["local"] != "" && h.Network.Missing["vlan"] == ""
}

// reaches reports whether the host is connected to a physical network, as far as the cloud knows.
func reaches(h *api.Host, physical string) bool {
	return h.Network == nil || physical == "" || slices.Contains(h.Network.PhysicalNetworks, physical)
}

// lacks reports whether the host's driver does not declare an optional method.
func lacks(h *api.Host, method string) bool { return !slices.Contains(h.DriverMethods, method) }

// class is equal for hosts between which guests can move.
func class(h *api.Host) string { return h.Driver + " " + h.HypervisorType + " " + h.CPU.Arch }

// makePairs puts each chosen host into one pair. It prefers partners with the same zone and processor.
func makePairs(chosen, all []api.Host) (pairs []*pair) {
	left := slices.SortedFunc(slices.Values(chosen), func(a, b api.Host) int {
		return cmp.Or(cmp.Compare(class(&a), class(&b)), cmp.Compare(a.Zone, b.Zone),
			cmp.Compare(a.CPU.Model, b.CPU.Model), cmp.Compare(a.Name, b.Name))
	})
	for len(left) > 0 {
		first := &guest{home: &left[0]}
		left = left[1:]
		second := &guest{witness: true}
		if len(left) > 0 && arePartners(first.home, &left[0]) {
			second = &guest{home: &left[0]}
			left = left[1:]
		} else {
			// Alone, a host has both guests. That still shows its security groups.
			second.home = cmp.Or(findPartner(first.home, chosen), findPartner(first.home, all), first.home)
		}
		pairs = append(pairs, newPair(first, second))
	}
	return pairs
}

func arePartners(a, b *api.Host) bool {
	return a.Name != b.Name && class(a) == class(b) && b.Schedulable && !IsBareMetal(b)
}

func findPartner(h *api.Host, among []api.Host) (found *api.Host) {
	for _, other := range among {
		switch {
		case !arePartners(h, &other):
		case other.Zone == h.Zone && other.CPU.Model == h.CPU.Model:
			return &other
		case found == nil:
			found = &other
		}
	}
	return found
}
