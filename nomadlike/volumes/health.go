package volumes

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Health says whether the data of a volume is safe.
type Health string

// Values of Health.
const (
	Healthy  Health = "healthy"
	Degraded Health = "degraded" // a copy is stale, or its host is down
	Lost     Health = "lost"     // no host that is up has a copy that is in sync, or there is no data
	InDoubt  Health = "in doubt" // see Doubt
)

// Health returns the health of a volume. One that is not placed yet is healthy.
func (v *Volume) Health(r state.Reader) Health {
	switch {
	case v.Doubt != nil:
		return InDoubt
	case v.NoData, len(v.Copies) > 0 && !v.Reachable(r):
		return Lost
	case slices.ContainsFunc(v.Copies, func(c Copy) bool { return c.Stale || !reachable(r, c.HostID, v.Store) }):
		return Degraded
	}
	return Healthy
}
