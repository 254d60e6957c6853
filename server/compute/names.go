package compute

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// NodeName returns the name of the host's hypervisor, or the host's name if the driver reports
// none.
func NodeName(h *instances.Host) string { return cmp.Or(h.HypervisorHostname, h.Name) }

// CompareBools orders false before true.
func CompareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
