package gossip

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestForceLeave(t *testing.T) {
	t.Parallel()
	a, b := pool(t, "a", nil), pool(t, "b", nil)
	join(t, a, b)
	require.ErrorContains(t, a.ForceLeave("a"), "Agent a is alive")
	require.ErrorContains(t, a.ForceLeave("c"), `No agent is named "c"`)
	require.NoError(t, b.Close())
	becomes(t, a, "b", "failed")
	require.NoError(t, a.ForceLeave("b"))
	require.Empty(t, a.statusOf("b"))
}
