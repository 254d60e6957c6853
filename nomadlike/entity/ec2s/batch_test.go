package ec2s

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestBatchIsAppliedWholeOrNotAtAll(t *testing.T) {
	t.Parallel()
	m := fsmtest.New()
	key := func(ctx context.Context, name string) error {
		_, err := instances.KeypairCreate.Propose(ctx, m, &instances.KeypairCreateRequest{
			Keypair: instances.Keypair{UserID: "u", Name: name}})
		return err
	}
	first := Resource{"keypairs", []string{"u", "first"}}
	begin := func(second string) *fsm.Batch {
		ctx, b := fsm.Begin(t.Context(), m.Store.Snapshot())
		require.NoError(t, key(ctx, "first"))
		require.Error(t, key(ctx, "first"), "a command that fails is left out")
		_, err := Tag.Propose(ctx, m, &TagRequest{Resource: first, ProjectID: "p", Set: map[string]string{"k": "v"}})
		require.NoError(t, err)
		require.NoError(t, key(ctx, second))
		require.NotEmpty(t, TagsOf(b.State(), first, "p"))
		return b
	}
	b := begin("taken")
	require.NoError(t, key(t.Context(), "taken"))
	require.True(t, structs.IsKind(b.Commit(t.Context(), m), structs.KindConflict))
	require.Nil(t, instances.GetKeypair(m.Store.Snapshot(), "u", "first"))
	require.Zero(t, state.Len(tagTable, m.Store.Snapshot()))

	require.NoError(t, begin("free").Commit(t.Context(), m))
	require.NotEmpty(t, TagsOf(m.Store.Snapshot(), first, "p"))
	_, err := instances.KeypairDelete.Propose(t.Context(), m,
		&instances.KeypairDeleteRequest{UserID: "u", Name: "first"})
	require.NoError(t, err)
	require.Zero(t, state.Len(tagTable, m.Store.Snapshot()))
}
