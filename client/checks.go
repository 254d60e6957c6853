package client

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// SetChecks takes the results of the agent's own checks. The host registers again if the failures have
// changed, so their texts must not contain measurements. That also reports what the network agent has
// gained.
func (h *Host) SetChecks(checks []driver.HostCheck) {
	failed := failedChecks(checks)
	h.mu.Lock()
	changed := !slices.Equal(h.checks, failed)
	h.checks, h.register = failed, h.register || changed
	h.mu.Unlock()
	if changed {
		wake(h.kick)
	}
}

func failedChecks(checks []driver.HostCheck) (failed []instances.FailedCheck) {
	for _, c := range checks {
		if !c.Passed {
			failed = append(failed, instances.FailedCheck{Name: c.Name, Text: c.Text, Cure: c.Cure,
				Blocks: instances.Ability(c.Blocks)})
		}
	}
	return failed
}
