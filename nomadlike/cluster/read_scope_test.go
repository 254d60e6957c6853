package cluster

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestReadScope(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	leader, follower := c.leader(), c.follower()
	unlimited(t, leader.Server)
	writeAndRead := func(writer *Server, writing, reading context.Context) {
		ids, err := commands.InstanceCreate.Propose(writing, writer, createRequest(1))
		require.NoError(t, err)
		r, err := follower.Read(reading)
		require.NoError(t, err)
		require.NotNil(t, instances.GetInstance(r, ids[0]))
	}
	for range 5 {
		scope := nomadlike.WithReadScope(testContext(t))
		writeAndRead(leader.Server, testContext(t), scope) // a write before the scope's first read
		writeAndRead(follower.Server, scope, scope)        // the scope's own write
		require.False(t, nomadlike.ReadScopeOf(scope).Current())
	}

	scope := nomadlike.WithReadScope(testContext(t))
	_, err := follower.Read(scope)
	require.NoError(t, err)
	for _, m := range c.others(follower) {
		m.stop()
	}
	_, err = follower.Read(scope)
	require.NoError(t, err, "the second read needs no leader")
}
