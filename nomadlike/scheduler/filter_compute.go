package scheduler

import (
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// allHostsFilter is Nova's AllHostsFilter. All hosts pass. It can be configured to disable the
// optional filters.
type allHostsFilter struct{}

func (allHostsFilter) name() string { return "AllHostsFilter" }

// computeFilter is Nova's ComputeFilter. The host must be up, not forced down and not disabled, and
// its driver must be healthy. Hosts with the status suspect are refused, because their lease may
// end soon.
type computeFilter struct{}

func (computeFilter) name() string                     { return "ComputeFilter" }
func (computeFilter) applies(*query) bool              { return true }
func (computeFilter) pass(_ *query, h *candidate) bool { return h.up }
func (computeFilter) why(_ *query, h *candidate) string {
	_, why := h.host.Schedulable()
	if why == instances.DriverUnhealthy && h.host.DriverHealth != "" {
		return why + ": " + h.host.DriverHealth
	}
	return why
}

// Defaults of Nova's options in [filter_scheduler].
const (
	maxIoOpsPerHost     = 8
	maxInstancesPerHost = 50
)

// ioOpsFilter is Nova's IoOpsFilter. It refuses hosts that already run max_io_ops_per_host
// disk-heavy operations.
type ioOpsFilter struct{}

func (ioOpsFilter) name() string                     { return "IoOpsFilter" }
func (ioOpsFilter) applies(*query) bool              { return true }
func (ioOpsFilter) pass(_ *query, h *candidate) bool { return h.building < maxIoOpsPerHost }
func (ioOpsFilter) why(_ *query, h *candidate) string {
	return fmt.Sprintf("%d disk-heavy operations run there, %d are allowed", h.building, maxIoOpsPerHost)
}

// numInstancesFilter is Nova's NumInstancesFilter. It refuses hosts that already have
// max_instances_per_host instances.
type numInstancesFilter struct{}

func (numInstancesFilter) name() string                     { return "NumInstancesFilter" }
func (numInstancesFilter) applies(*query) bool              { return true }
func (numInstancesFilter) pass(_ *query, h *candidate) bool { return h.instances < maxInstancesPerHost }
func (numInstancesFilter) why(_ *query, h *candidate) string {
	return fmt.Sprintf("%d instances are there, %d are allowed", h.instances, maxInstancesPerHost)
}
