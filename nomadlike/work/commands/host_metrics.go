package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// HostMetrics keeps what clients measured of their hosts. It is no change of a host's UpdatedAt:
// nobody changed it.
var HostMetrics = fsm.Register(39, "host-metrics",
	func(tx *state.Txn, r *instances.HostMetricsRequest) (fsm.None, error) {
		for _, m := range r.Hosts {
			old := instances.GetHost(tx, m.HostID)
			if old == nil || m.Metrics == nil || old.Epoch != m.Epoch || old.Metrics != nil &&
				old.Metrics.At == m.Metrics.At {
				continue
			}
			h := old.Copy()
			h.Metrics = m.Metrics
			instances.PutHost(tx, h)
		}
		return fsm.None{}, nil
	})
