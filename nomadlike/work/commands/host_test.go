package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestRegistrationReplacesFailedChecks(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	register := func(checks ...instances.FailedCheck) string {
		h := instances.GetHost(w.Store.Snapshot(), "id-host-0").Copy()
		h.FailedChecks = checks
		commit(w, commands.HostRegister, &instances.HostRegisterRequest{Host: *h, Now: w.now})
		h = instances.GetHost(w.Store.Snapshot(), h.ID)
		require.Equal(t, checks, h.FailedChecks)
		_, why := h.Schedulable()
		return why
	}
	warning := instances.FailedCheck{Name: "clock", Text: "it is late", Cure: "true"}
	require.Equal(t, "check data fails: it is full", register(warning,
		instances.FailedCheck{Name: "data", Text: "it is full", Blocks: instances.AbilityInstances}))
	require.Empty(t, register(warning))
	require.Empty(t, register())
}
