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
	Lost     Health = "lost"     // no host that is up reaches data that is in sync
	Empty    Health = "empty"    // the creation has failed, so there never was data
	InDoubt  Health = "in doubt" // see Doubt
)

// AtRisk reports whether an operator should look at the volume.
func (h Health) AtRisk() bool { return h != Healthy && h != Empty }

// Health returns the health of a volume. One that is not placed yet is healthy.
func (v *Volume) Health(r state.Reader) Health {
	switch {
	case v.Doubt != nil:
		return InDoubt
	case v.NoData && (v.Store == "" || v.Engine != ""): // the loss of the last host also takes the engine
		return Empty
	case v.NoData, v.Engine != "" && !v.Reachable(r):
		return Lost
	case slices.ContainsFunc(v.Copies, func(c Copy) bool {
		return v.NeedsRebuild(c) || !reachable(r, c.HostID, v.Store)
	}):
		return Degraded
	}
	return Healthy
}
