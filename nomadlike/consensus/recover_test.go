package consensus

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

func TestRecover(t *testing.T) {
	t.Parallel()
	cfg := config("a", listen(t))
	cfg.DataDir = t.TempDir()
	next := config("a", listen(t))
	next.DataDir = cfg.DataDir
	self := Peer{ID: "a", Addr: next.Layer.Addr().String(), Voter: true}
	_, err := Recover(cfg.DataDir, "", self)
	require.ErrorContains(t, err, "no Raft data")

	n := alone(t, cfg)
	want, err := flavor(t.Context(), n, "kept")
	require.NoError(t, err)
	_ = n.raft.AddVoter("lost", "127.0.0.1:1", 0, 0).Error() // ends the majority
	peers, err := n.Peers()
	require.NoError(t, err)
	require.Len(t, peers, 2)
	shut(t, n)

	index, err := Recover(cfg.DataDir, "", self)
	require.NoError(t, err)
	require.Equal(t, want, index)
	n, err = New(next)
	require.NoError(t, err)
	defer shut(t, n)
	leads(t, n)
	peers, err = n.Peers()
	require.NoError(t, err)
	require.Equal(t, []Peer{self}, peers)
	require.NotNil(t, instances.GetFlavor(next.Store.Snapshot(), "kept"))
}
