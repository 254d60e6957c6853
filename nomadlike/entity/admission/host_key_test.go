package admission

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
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

func TestHostTokenCoversOnlyItsAgent(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	m.Write(func(tx *state.Txn) {
		for id, key := range map[structs.HostID]string{"a": "shared", "b": "shared", "c": "other"} {
			instances.PutHost(tx, &instances.Host{ID: id, Name: string(id)})
			hostKeyTable.Put(tx, &HostKey{HostID: id, Key: key})
		}
		tokenTable.Put(tx, &Token{ID: "t", ExpiresAt: 1, HostID: "a"})
	})
	join := func(ids ...structs.HostID) error {
		j := &JoinRequest{TokenID: "t", Key: "new"}
		for _, id := range ids {
			j.Hosts = append(j.Hosts, Host{id, string(id)})
		}
		return j.Check(m.Store.Snapshot())
	}
	require.Error(t, join("a", "b"), "in an earlier format")
	require.NoError(t, fsmtest.Propose(m, settings.FormatRaise,
		&settings.FormatRaiseRequest{Format: fsm.FormatRemaining}))
	require.NoError(t, join("a", "b"))
	for _, ids := range [][]structs.HostID{{"b"}, {"a", "c"}, {"a", "new"}} {
		require.ErrorContains(t, join(ids...), "only for host", ids)
	}
}
