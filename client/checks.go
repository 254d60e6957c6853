package client

import (
	"slices"

	"github.com/hashicorp/go-hclog"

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

// LogChecks logs the checks that have begun or ceased to fail since the old results.
func LogChecks(logger hclog.Logger, old, checks []driver.HostCheck) {
	for _, o := range old {
		fails := func(c driver.HostCheck) bool { return c.Name == o.Name && !c.Passed }
		if !o.Passed && !slices.ContainsFunc(checks, fails) {
			logger.Info("host check passes again", "check", o.Name)
		}
	}
	for _, c := range checks {
		if !c.Passed && !slices.Contains(old, c) {
			logger.Warn("host check failed", "check", c.Name, "problem", c.Text, "blocks", c.Blocks, "cure", c.Cure)
		}
	}
}
