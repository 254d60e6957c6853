package fake

import (
	"crypto/rand"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/conformance"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestConformance(t *testing.T) {
	t.Parallel()
	conformance.Run(t, harness)
}

// TestConformanceWithFaults runs two parts for a driver with switch ports whose calls fail now and then.
func TestConformanceWithFaults(t *testing.T) {
	t.Parallel()
	var faulty conformance.Factory
	faulty = func(t testing.TB) *conformance.Harness {
		h := harness(t)
		h.Config = []byte(`{"interface_kinds": ["switch-port"], "migration_needs_image": true, "failures": [
			{"method": "live_migrate", "nth": 1}, {"method": "*", "every": 3}]}`)
		h.Interface = func(testing.TB) driver.Interface {
			return driver.Interface{ID: rand.Text(), MAC: "fa:16:3e:00:00:01",
				SwitchPort: &driver.SwitchPortInterface{Switch: "lan"}}
		}
		h.Repeat, h.Peer = 3, faulty
		return h
	}
	conformance.RunPart(t, conformance.Devices, faulty(t))
	conformance.RunPart(t, conformance.LiveMigration, faulty(t))
}

func harness(testing.TB) *conformance.Harness {
	var current *Driver
	return &conformance.Harness{
		New: func(l hclog.Logger) driver.Driver {
			current = New(l)
			return current
		},
		Config: []byte(`{"host": "h1"}`),
		Spec:   func(testing.TB) *driver.InstanceSpec { return testSpec() },
		StubbornSpec: func(testing.TB) *driver.InstanceSpec {
			spec := testSpec()
			spec.Metadata = map[string]string{StubbornKey: "true"}
			return spec
		},
		PowerOffInside: func(t testing.TB, id string) {
			require.NoError(t, current.Control(Control{Action: GuestPowerOff, Instance: id}))
		},
		Volume: func(testing.TB) driver.Volume {
			return driver.Volume{ID: rand.Text(), NBD: &driver.NBDVolume{Socket: "/run/nbd.sock"}}
		},
		Interface: func(testing.TB) driver.Interface {
			return driver.Interface{ID: rand.Text(), MAC: "fa:16:3e:00:00:01", Tap: &driver.TapInterface{
				Device: "tap0"}}
		},
		ConsoleContains: "LAST LINE",
		Peer:            harness,
	}
}

func testSpec() *driver.InstanceSpec {
	return &driver.InstanceSpec{
		InstanceRef: driver.InstanceRef{InstanceID: "i-1", OperationID: "o-1", Generation: 1},
		Name:        "one", Hostname: "one.example", VCPUs: 1, MemoryMiB: 64, RootGiB: 1, PowerOn: true,
	}
}
