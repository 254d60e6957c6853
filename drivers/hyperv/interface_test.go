package hyperv

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/simulator"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestPortIsDownWithoutItsVLAN(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		spec, nic := l.spec(), newInterface(t)
		spec.Interfaces = []driver.Interface{nic}
		for _, call := range []func() error{
			func() error { return second(l.d.Create(l.ctx(), spec)) },
			func() error { return l.update(spec, nic) }, // of a port that is up
		} {
			l.inject(100, simulator.FeaturesLost, "")
			require.ErrorContains(t, call(), vlanClass)
			require.EqualValues(t, portDown, l.values(spec, connection.class)[0]["EnabledState"])

			l.sim.ClearFaults()
			l.inject(2, simulator.FeaturesLost, "")
			require.NoError(t, call())
			require.EqualValues(t, portUp, l.values(spec, connection.class)[0]["EnabledState"])
			vlan, err := first(devices[object](l.ctx(), l.guest(spec), vlanClass))
			require.NoError(t, err)
			require.NoError(t, l.guest(spec).removeFeatures(l.ctx(), vlan.Path))
		}
	})
}

func TestLostGuardsAndACLsAreAddedAgain(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		spec, nic := l.spec(), newInterface(t)
		nic.SwitchPort = &driver.SwitchPortInterface{Switch: awkward}
		spec.Interfaces = []driver.Interface{nic}
		l.inject(2, simulator.FeaturesLost, "")
		require.Len(t, l.values(l.create(spec), securityClass), 1)

		nic.SwitchPort.Filter = &driver.PortFilter{}
		l.inject(2, simulator.FeaturesLost, "")
		require.NoError(t, l.update(spec, nic))
		require.Len(t, l.values(spec, aclClass), 2)
	})
}

func TestNinthInterface(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, l *lab) {
		spec := l.spec()
		for range 9 {
			spec.Interfaces = append(spec.Interfaces, newInterface(t))
		}
		require.Len(t, l.values(l.create(spec), adapter.class), 9)
	})
}
