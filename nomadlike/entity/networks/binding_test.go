package networks

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestPortBorrowsTheMACOfBareMetal(t *testing.T) {
	t.Parallel()
	const own, first, second = "fa:16:3e:00:00:01", "52:54:00:00:00:01", "52:54:00:00:00:02"
	m, owner := fsmtest.New(), Resource{ProjectID: "p"}
	create := func(id structs.PortID, mac string) error {
		return fsmtest.Propose(m, PortCreate, &PortCreateRequest{Ports: []PortSpec{
			{Port: Port{ID: id, NetworkID: "n", Resource: owner, MAC: mac}}}})
	}
	require.NoError(t, errors.Join(fsmtest.Propose(m, NetworkCreate, &NetworkCreateRequest{Networks: []Network{
		{ID: "n", Resource: owner, Type: TypeLocal}}}), create("port", own)))
	m.Write(func(tx *state.Txn) {
		PutAgent(tx, &Agent{HostID: "a", MAC: first})
		PutAgent(tx, &Agent{HostID: "b", MAC: second})
		_, err := ConnectDevice(tx, Device{ID: "vm"}, []DevicePort{{PortID: "port"}}, 1)
		require.NoError(t, err)
	})
	macOn := func(host structs.HostID) string {
		m.Write(func(tx *state.Txn) { BindDevice(tx, "vm", host, 2) })
		return GetPort(m.Store.Snapshot(), "port").MAC
	}
	require.Equal(t, []string{first, second, own}, []string{macOn("a"), macOn("b"), macOn("")})

	require.NoError(t, create("has-second", second))
	require.Equal(t, []string{own, first}, []string{macOn("b"), macOn("a")})
	require.NoError(t, create("has-own", own))
	require.Equal(t, derivedMAC("port", 0), macOn(""))
}
