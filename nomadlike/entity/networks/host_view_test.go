package networks

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The settings are read again for each new port with an address pair, so their cost must not grow with
// the network. Reading a packed port allocates. The test is not parallel, because it counts allocations.
func TestNetworkSettingsReadFewPorts(t *testing.T) {
	s := state.NewStore()
	s.KeepDecoded(0)
	put := func(ports ...Port) {
		tx := s.Begin(s.Index() + 1)
		networkTable.Put(tx, &Network{ID: "n"})
		for _, p := range ports {
			p.NetworkID = "n"
			portTable.Put(tx, &p)
		}
		tx.Commit()
	}
	put(Port{ID: ServicePortID("n"), MAC: "s", DeviceOwner: OwnerDHCP, NoSecurity: true},
		Port{ID: "1", MAC: "b", DeviceOwner: OwnerRouterInterface, DeviceID: "second"},
		Port{ID: "2", MAC: "a", DeviceOwner: OwnerRouterInterface, DeviceID: "first"},
		Port{ID: "3", MAC: "c", DeviceOwner: OwnerRouterGateway, DeviceID: "gateway"})
	settings, routers := networkSettings(s.Snapshot(), "n")
	require.Equal(t, &HostNetwork{ID: "n", ServiceMAC: "s"}, settings)
	require.Equal(t, []structs.RouterID{"first", "second"}, routers)

	for i := range 1000 {
		put(Port{ID: structs.PortID(fmt.Sprint("port-", i)), MAC: fmt.Sprint(i), NoSecurity: i%2 == 0})
	}
	require.Less(t, testing.AllocsPerRun(1, func() { settings, _ = networkSettings(s.Snapshot(), "n") }), 200.0)
	require.True(t, settings.FloodNeighbours)
}
