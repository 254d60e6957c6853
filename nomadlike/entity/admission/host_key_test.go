package admission

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestNewHostCannotPassForAnother(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	m.Write(func(tx *state.Txn) {
		instances.PutHost(tx, &instances.Host{ID: "id", Name: "victim"})
		tokenTable.Put(tx, &Token{ID: "t", ExpiresAt: 1})
	})
	join := func(h Host) error { return (&JoinRequest{TokenID: "t", Hosts: []Host{h}}).Check(m.Store.Snapshot()) }
	require.NoError(t, join(Host{"new", "victim-2.example"}))
	for _, h := range []Host{{"new", "victim\x00"}, {"new", "victim\n"}, {"new", "id"}, {"victim", "new"}} {
		require.True(t, structs.IsKind(join(h), structs.KindForbidden), "%q", h)
	}
}
