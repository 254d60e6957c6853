package client

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The record follows the failures of the driver and of the agent, and a running guest stays.
func TestFailedChecksReachTheRecord(t *testing.T) {
	t.Parallel()
	w, n := steadyWorld(t), newNode(t, "a")
	h := w.agent(n).hosts[n.id]
	id := w.active(1)[0]
	until := func(count int) []instances.FailedCheck {
		w.until("failed checks", func(state.Reader) bool { return len(w.host(n).FailedChecks) == count })
		eventually(t, "end of the registration", func() bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			return !h.register
		})
		return w.host(n).FailedChecks
	}
	bridge := driver.HostCheck{Name: "bridge", Text: "lost", Cure: "true", Blocks: driver.AbilityNetworks}
	h.SetChecks([]driver.HostCheck{bridge, {Name: "data", Passed: true, Text: "9 GiB"}})
	require.Equal(t, []instances.FailedCheck{{Name: "bridge", Text: "lost", Cure: "true",
		Blocks: instances.AbilityNetworks}}, until(1))

	registrations := w.front.count("Host.Register")
	h.SetChecks([]driver.HostCheck{bridge, {Name: "data", Passed: true, Text: "8 GiB"}})
	until(1)
	require.Equal(t, registrations, w.front.count("Host.Register"))

	h.mu.Lock()
	fp := *h.fingerprint
	h.mu.Unlock()
	fp.Checks = []driver.HostCheck{{Name: "kvm", Text: "gone", Blocks: driver.AbilityInstances}}
	h.Fingerprint(&fp)
	require.Equal(t, "kvm", until(2)[0].Name)
	h.SetChecks(nil)
	until(1)
	_, why := w.host(n).Schedulable()
	require.Equal(t, "check kvm fails: gone", why)
	require.Equal(t, instances.VMActive, w.instance(id).VM)
	require.Equal(t, driver.PowerRunning, n.guest(id).Power)
}
