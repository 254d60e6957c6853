package commands_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// A softly deleted instance whose state is reset counts again in its project's usage.
func TestResetTakesQuota(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	ids, err := w.create(1)
	require.NoError(t, err)
	w.settle()
	_, err = w.start(ids[0], instances.OpSoftDelete)
	require.NoError(t, err)
	w.settle()
	_, err = commands.InstanceReset.Propose(context.Background(), w, &instances.InstanceResetRequest{
		ID: ids[0], VM: instances.VMActive, Now: w.now,
		Action: instances.Operation{ID: "reset", InstanceID: ids[0], Kind: instances.OpResetState}})
	require.NoError(t, err)
	r := w.Store.Snapshot()
	require.True(t, instances.GetInstance(r, ids[0]).Counts())
	require.EqualValues(t, 1, instances.GetQuotaUsage(r, "p").Instances)
}
