package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestOnlyServerAwaitsItsReplay(t *testing.T) {
	t.Parallel()
	m, ctx := newTestCluster(t, 1).leader(), testContext(t)
	unlimited(t, m)
	var last uint64
	for range 20 {
		_, index, err := commands.InstanceCreate.ProposeIndex(ctx, m, createRequest(100))
		require.NoError(t, err)
		last = index
	}
	m.stop()
	m.startWith(options{}, nil)
	m.AwaitReplay(ctx)
	require.GreaterOrEqual(t, m.Stale().Index(), last)
}
