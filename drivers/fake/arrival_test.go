package fake

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestUnnoticedArrivalStopsWithPowerAndLease(t *testing.T) {
	t.Parallel()
	for _, losesPower := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			d, ref := New(nil), driver.InstanceRef{InstanceID: "a", Generation: 1}
			defer d.Close()
			require.NoError(t, d.Configure(t.Context(), &driver.Configuration{DataDir: t.TempDir()}))
			require.NoError(t, d.PrepareMigration(t.Context(),
				&driver.MigrateRequest{InstanceRef: ref, Spec: &driver.InstanceSpec{}}))
			require.NoError(t, os.WriteFile(d.arrivals()+"a", []byte("{}"), 0o600))
			if losesPower {
				require.NoError(t, d.Control(Control{Action: HostPowerLoss}))
				require.NoError(t, d.Control(Control{Action: HostPowerOn}))
			} else {
				require.NoError(t, d.SetLease(t.Context(), &driver.LeaseRequest{StopInstances: []string{"a"}}))
				synctest.Wait()
			}
			guests, err := d.List(t.Context())
			require.NoError(t, err)
			require.Equal(t, driver.PowerShutdown, guests[0].Power)
		})
	}
}
