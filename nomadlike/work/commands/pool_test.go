package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestInstanceMovesOnlyToHostsWithItsPool(t *testing.T) {
	t.Parallel()
	for _, kind := range []instances.OperationKind{instances.OpEvacuate, instances.OpMigrate, instances.OpLiveMigrate} {
		w, id := activeInstance(t)
		w.Write(func(tx *state.Txn) {
			h := instances.GetHost(tx, firstHost).Copy()
			h.Traits = []string{"CUSTOM_CEPH_POOL_VMS", "CUSTOM_OTHER"}
			instances.PutHost(tx, h)
		})
		if kind == instances.OpEvacuate {
			w.lose(firstHost)
			w.forceDown(t, firstHost, true)
		}
		_, err := w.start(id, kind)
		require.NoError(t, err)
		r := w.Store.Snapshot()
		req, _ := scheduler.RequestOf(r, collect(instances.PendingEvaluations(r))[0])
		require.Equal(t, map[string]string{"trait:CUSTOM_CEPH_POOL_VMS": "required"}, req.ExtraSpecs, kind)
	}
}

func TestDisksInCephWaitForTheTakeOver(t *testing.T) {
	t.Parallel()
	for _, traits := range [][]string{nil, {"CUSTOM_CEPH_POOL_VMS"}} {
		w, id := activeInstance(t)
		w.Write(func(tx *state.Txn) {
			h := instances.GetHost(tx, firstHost).Copy()
			h.Traits = traits
			instances.PutHost(tx, h)
		})
		w.restore(t)
		w.reportGuests(secondHost)
		w.lose(firstHost)
		w.forceDown(t, firstHost, true)
		if traits != nil {
			_, err := w.start(id, instances.OpEvacuate)
			require.ErrorContains(t, err, "operator take-over")
			commit(w, commands.TakeOver, &commands.TakeOverRequest{Since: 1})
		}
		_, err := w.start(id, instances.OpEvacuate)
		require.NoError(t, err)
	}
}

func TestPortsOfNeutronWaitForTheTakeOver(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	commit(w, networks.ExternalReserve, &networks.ExternalReserveRequest{IDs: []string{string(id)}})
	w.Write(func(tx *state.Txn) {
		require.NoError(t, networks.ConnectExternal(tx, id, []networks.ExternalPort{{ID: "port"}}))
	})
	w.restore(t)
	w.reportGuests(secondHost)
	w.lose(firstHost)
	w.forceDown(t, firstHost, true)
	_, err := w.start(id, instances.OpEvacuate)
	require.ErrorContains(t, err, "operator take-over")
}
