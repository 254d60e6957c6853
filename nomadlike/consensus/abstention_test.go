package consensus

import (
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
)

// A node with an empty disk answers no request for a vote until it has the leader's whole log.
func TestEmptyNodeAbstains(t *testing.T) {
	t.Parallel()
	s := newScripted(t)
	requireAbstains := func(want bool, when string) {
		for _, err := range []error{
			s.trans.RequestVote("follower", s.addr, &raft.RequestVoteRequest{RPCHeader: s.header()},
				&raft.RequestVoteResponse{}),
			s.trans.RequestPreVote("follower", s.addr, &raft.RequestPreVoteRequest{RPCHeader: s.header()},
				&raft.RequestPreVoteResponse{}),
		} {
			require.Equal(t, want, err != nil, "%s: %v", when, err)
		}
	}
	requireAbstains(true, "at the start")
	require.True(t, s.send(3, 0, 0, 0))
	requireAbstains(true, "after a heartbeat")
	require.False(t, s.send(3, 200, 3, 1))
	requireAbstains(true, "after the end of a log whose beginning it lacks")
	require.True(t, s.send(3, 0, 0, 1, s.entries(2, 1, "old")...))
	requireAbstains(true, "after entries of an earlier term")
	var names []string
	for i := range entriesPerMessage {
		names = append(names, strconv.Itoa(i))
	}
	require.True(t, s.send(3, 1, 2, 1, s.entries(3, 2, names...)...))
	requireAbstains(true, "after a full message")
	require.True(t, s.send(3, 1+entriesPerMessage, 3, 1))
	requireAbstains(false, "after the end of the log")
}

// A node restarts while it catches up. So far it has only the first entry of a cluster that it once
// founded alone. It must not elect itself.
func TestAbstentionSurvivesRestart(t *testing.T) {
	t.Parallel()
	mem, cfg := raft.NewInmemStore(), config("a", listen(t))
	_, err := newAbstention(mem, true, hclog.NewNullLogger())
	require.NoError(t, err)
	first := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}}}
	require.NoError(t, mem.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration,
		Data: raft.EncodeConfiguration(first)}))
	n, err := newNode(cfg, newMachine(cfg), stores{mem, mem, raft.NewInmemSnapshotStore(), memoryLogs{mem}, nil})
	require.NoError(t, err)
	defer shut(t, n)
	require.Eventually(t, func() bool { return n.IsLeader() || n.Term() >= 2 }, testwait.Timeout, time.Millisecond)
	require.False(t, n.IsLeader())
}

func TestRecoverRefusesPartialLog(t *testing.T) {
	t.Parallel()
	cfg := Config{DataDir: t.TempDir(), Logger: hclog.NewNullLogger()}
	st, err := openStores(cfg, discard)
	require.NoError(t, err)
	_, err = newAbstention(st.stable, true, cfg.Logger)
	require.NoError(t, err)
	require.NoError(t, st.logs.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogNoop}))
	require.NoError(t, st.closer.Close())
	_, err = Recover(cfg.DataDir, "", Peer{ID: "a", Addr: "a"})
	require.ErrorContains(t, err, "still catching up")
}

// A server is killed after it has consented to a new cluster, or as the founder between the two
// writes of Bootstrap. It must still be able to found the cluster.
func TestKilledWhileFounding(t *testing.T) {
	t.Parallel()
	for term := range uint64(2) {
		mem, cfg := raft.NewInmemStore(), config("a", listen(t))
		votes, err := newAbstention(mem, true, cfg.Logger)
		require.NoError(t, err)
		require.NoError(t, votes.end())
		require.NoError(t, mem.SetUint64([]byte("CurrentTerm"), term))
		n, err := newNode(cfg, newMachine(cfg), stores{mem, mem, raft.NewInmemSnapshotStore(), memoryLogs{mem}, nil})
		require.NoError(t, err)
		defer shut(t, n)
		require.False(t, n.Abstains())
		require.False(t, n.HasState())
		bootstrap(t, n, cfg)
	}
}
