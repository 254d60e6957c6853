package scheduler

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

// volumeStoreFilter refuses hosts that cannot connect the instance's volumes, because they have no
// store of the same name. That includes clients of versions without volumes.
type volumeStoreFilter struct{}

func (volumeStoreFilter) name() string { return "VolumeStoreFilter" }

func (volumeStoreFilter) applies(q *query) bool { return len(q.Stores) > 0 }

func (volumeStoreFilter) pass(q *query, h *candidate) bool {
	return h.host.Blocking(instances.AbilityVolumes) == nil && !slices.ContainsFunc(q.Stores, func(name string) bool {
		return !volumes.CanConnect(q.scheduler.reader, h.host.ID, name)
	})
}

func (volumeStoreFilter) why(q *query, h *candidate) string {
	if c := h.host.Blocking(instances.AbilityVolumes); c != nil {
		return c.Reason()
	}
	if !volumes.HasStore(q.scheduler.reader, h.host.ID) {
		return "the host has no volume store, so its driver " + h.host.Driver +
			" can attach only volumes of an external Block Storage service"
	}
	return "the host has no working volume store for the instance's volumes"
}
