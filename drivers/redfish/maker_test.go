package redfish

import (
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/redfish/testbmc"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestMakers(t *testing.T) {
	t.Parallel()
	profiles := maps.Clone(testbmc.Profiles)
	maps.Copy(profiles, testbmc.ETagProfiles)
	for name, profile := range profiles {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLabOf(t, profile)
			l.https = name == "dell10" // its ETags depend on the transport
			inventory := l.start().await("available").Inventory
			l.stop()
			l.log.Reset() // a new machine of HPE is unhealthy until it boots
			l.start()
			spec := l.spec("image")
			_, err := l.d.Create(t.Context(), spec)
			require.NoError(t, err)
			require.Equal(t, "image", l.machine.content())
			require.Empty(t, l.bmc.Image())
			require.NoError(t, l.d.Stop(t.Context(), &driver.StopRequest{InstanceRef: spec.InstanceRef}))

			f := l.start().await("active")
			require.True(t, f.Healthy, f.HealthDescription)
			require.Equal(t, inventory, f.Inventory)
			require.NoError(t, l.d.Start(t.Context(), &spec.InstanceRef))
			l.destroy(spec)
			l.await("available")
			require.Empty(t, l.machine.content())
			l.machine.with(func() { require.Equal(t, 3, l.machine.boots) })
			l.stop()
			require.NotContains(t, l.log.String(), "[WARN]", "each step succeeds at its first attempt")
		})
	}
}

func TestRefusedShutdownCutsThePower(t *testing.T) {
	t.Parallel()
	l := newLab(t).start()
	l.await("available")
	spec := l.spec("image")
	_, err := l.d.Create(t.Context(), spec)
	require.NoError(t, err)
	l.bmc.Refuse("GracefulShutdown")
	require.NoError(t, l.d.Stop(t.Context(), &driver.StopRequest{InstanceRef: spec.InstanceRef, Timeout: time.Hour}))
	require.False(t, l.machine.Running())
}

func TestFailedTaskStartsNothing(t *testing.T) {
	t.Parallel()
	for state, status := range map[string]string{"Exception": "Warning", "Completed": "Critical"} {
		l := newLabOf(t, testbmc.Profiles["dell10"])
		l.bmc.FailTasks(state, status, "cannot import")
		require.Contains(t, l.start().await("clean failed").Checks[0].Text, "cannot import")
		require.False(t, l.machine.Running())
		require.Empty(t, l.bmc.Image())
	}
}

func TestLostConnection(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.https = true
	l.start().await("available")
	spec := l.spec("image")
	_, err := l.d.Create(t.Context(), spec)
	require.NoError(t, err)
	stop := &driver.StopRequest{InstanceRef: spec.InstanceRef}
	l.bmc.Drop(failedAttempts)
	require.ErrorIs(t, l.d.Stop(t.Context(), stop), driver.ErrUnavailable)
	l.bmc.Drop(failedAttempts - 1)
	require.NoError(t, l.d.Stop(t.Context(), stop))
	require.False(t, l.machine.Running())
}
