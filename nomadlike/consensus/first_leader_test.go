package consensus

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestEmptyNodeVerifiesFirstLeader(t *testing.T) {
	t.Parallel()
	const former, present, next = 2, 3, 4
	cfg := config("follower", listen(t))
	cfg.VerifyLeader = func(_ context.Context, _ string, term uint64) error {
		if term != present {
			return errors.New("no majority")
		}
		return nil
	}
	s := newScriptedWith(t, cfg)
	for name, entries := range map[string][]*raft.Log{"heartbeat": nil, "entry": s.entries(former, 1, "lost")} {
		req := &raft.AppendEntriesRequest{RPCHeader: s.header(), Term: former, Entries: entries}
		err := s.trans.AppendEntries("follower", s.addr, req, &raft.AppendEntriesResponse{})
		require.ErrorContains(t, err, "no majority", name)
	}
	data := make([]byte, 16<<20) // more than the connection buffers
	req := &raft.InstallSnapshotRequest{RPCHeader: s.header(), Term: former, Size: int64(len(data))}
	err := s.trans.InstallSnapshot("follower", s.addr, req, &raft.InstallSnapshotResponse{}, bytes.NewReader(data))
	require.ErrorContains(t, err, "no majority")
	require.True(t, s.follower.IsEmpty())

	require.True(t, s.send(present, 0, 0, 0))
	require.False(t, s.send(former, 0, 0, 0))
	require.True(t, s.send(next, 0, 0, 0), "only the first leader is verified")
}
