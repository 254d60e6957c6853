//go:build unix

package drivermanager

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// On virtual time, the test sends 1000 fingerprints and events in one second in place of a plugin.
func TestFloodIsThrottled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var prints collected[*driver.Fingerprint]
		var events collected[*driver.Event]
		p := &Plugin{config: &Config{Logger: hclog.NewNullLogger()}, drivers: map[*Driver]struct{}{}}
		d := p.Driver(DriverConfig{OnFingerprint: prints.add, OnEvent: events.add})
		for i := range 1000 {
			d.fingerprint(&driver.Fingerprint{Healthy: i != 500, Inventory: driver.Inventory{VCPUs: i}})
			d.event(&driver.Event{InstanceID: "noisy", Detail: fmt.Sprint(i)})
			if i == 500 {
				d.event(&driver.Event{InstanceID: "quiet"})
			}
			time.Sleep(time.Millisecond)
		}
		time.Sleep(throttleInterval)
		d.Close()

		require.Len(t, prints.values, throttleBurst+2)
		require.False(t, prints.values[throttleBurst].Healthy, "a short outage must not be lost")
		require.Equal(t, 999, prints.values[throttleBurst+1].Inventory.VCPUs)
		require.Equal(t, []*driver.Event{{InstanceID: "quiet"}, {InstanceID: "noisy", Detail: "999"}},
			events.values[throttleBurst:])
	})
}
