package consensus

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// scripted acts as the leader of a follower and sends the messages that a test wants.
type scripted struct {
	t        *testing.T
	addr     raft.ServerAddress // the follower's
	trans    *raft.NetworkTransport
	snapshot []byte
	follower *Node
}

// newScripted starts a follower with an empty log, and makes a snapshot with the flavor
// "of-the-snapshot".
func newScripted(t *testing.T) *scripted { return newScriptedWith(t, config("follower", listen(t))) }

func newScriptedWith(t *testing.T, cfg Config) *scripted {
	other := alone(t, config("other", listen(t)))
	_, err := flavor(context.Background(), other, "of-the-snapshot")
	require.NoError(t, err)
	b := bytesOf(t, other.store)
	shut(t, other)
	f, err := New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { shut(t, f) })
	trans := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: listen(t), MaxPool: 1, MaxRPCsInFlight: 1, Timeout: 10 * time.Second, Logger: hclog.NewNullLogger()})
	t.Cleanup(func() { require.NoError(t, trans.Close()) })
	return &scripted{t, raft.ServerAddress(cfg.Layer.Addr().String()), trans, b, f}
}

func (s *scripted) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte("leader"), Addr: []byte(s.trans.LocalAddr())}
}

func (s *scripted) install(term, index uint64) {
	s.installWith(term, index,
		[]raft.Server{{ID: "leader", Address: s.trans.LocalAddr()}, {ID: "follower", Address: s.addr}})
}

func (s *scripted) installWith(term, index uint64, voters []raft.Server) {
	conf := raft.EncodeConfiguration(raft.Configuration{Servers: voters})
	var resp raft.InstallSnapshotResponse
	require.NoError(s.t, s.trans.InstallSnapshot("follower", s.addr, &raft.InstallSnapshotRequest{
		RPCHeader: s.header(), SnapshotVersion: 1, Term: term,
		LastLogIndex: index, LastLogTerm: term, Configuration: conf, ConfigurationIndex: 1,
		Size: int64(len(s.snapshot))}, &resp, bytes.NewReader(s.snapshot)))
	require.True(s.t, resp.Success)
}

// entries returns log entries that create flavors with the given names.
func (s *scripted) entries(term, from uint64, names ...string) (out []*raft.Log) {
	for i, name := range names {
		body, err := structs.Encode(&instances.FlavorCreateRequest{
			Flavor: instances.Flavor{ID: structs.FlavorID(name), Name: name}})
		require.NoError(s.t, err)
		out = append(out, &raft.Log{Index: from + uint64(i), Term: term, Type: raft.LogCommand,
			Data: fsm.EncodeEntry([]fsm.Item{{Type: instances.FlavorCreate.Type, Body: body}})})
	}
	return out
}

func (s *scripted) send(term, prev, prevTerm, commit uint64, entries ...*raft.Log) bool {
	var resp raft.AppendEntriesResponse
	require.NoError(s.t, s.trans.AppendEntries("follower", s.addr, &raft.AppendEntriesRequest{
		RPCHeader: s.header(), Term: term,
		PrevLogEntry: prev, PrevLogTerm: prevTerm, Entries: entries, LeaderCommitIndex: commit}, &resp))
	return resp.Success
}

func (s *scripted) eventuallyHas(name string) {
	require.Eventually(s.t, func() bool {
		return instances.GetFlavor(s.follower.store.Snapshot(), structs.FlavorID(name)) != nil
	}, 10*time.Second, time.Millisecond)
}

// The leader may send the first entry after a snapshot twice, because the first answer was lost,
// and then go on.
func TestEntryAfterSnapshotTwice(t *testing.T) {
	t.Parallel()
	s := newScripted(t)
	s.install(2, 65)
	require.True(t, s.send(2, 65, 2, 65, s.entries(2, 66, "a")...))
	require.True(t, s.send(2, 65, 2, 65, s.entries(2, 66, "a")...), "sent again")
	require.False(t, s.send(2, 65, 1, 65, s.entries(2, 66, "a")...),
		"entry 65 of another term is not the last entry of the snapshot")
	require.True(t, s.send(2, 64, 2, 65, s.entries(2, 65, "b")...),
		"a leader without a snapshot would never get past a refusal of entries that the snapshot covers")
	require.True(t, s.send(2, 65, 2, 67, s.entries(2, 66, "a", "c")...))
	s.eventuallyHas("c")
	require.Nil(t, instances.GetFlavor(s.follower.store.Snapshot(), "b"))
	require.NotNil(t, instances.GetFlavor(s.follower.store.Snapshot(), "of-the-snapshot"))
}

// Entries that were never committed, before and after the end of a new snapshot, are replaced with
// the leader's.
func TestSnapshotOverConflict(t *testing.T) {
	t.Parallel()
	s := newScripted(t)
	require.True(t, s.send(1, 0, 0, 0, s.entries(1, 1, "lost-1", "lost-2", "lost-3", "lost-4")...))
	s.install(2, 2)
	require.True(t, s.send(2, 2, 2, 2, s.entries(2, 3, "kept")...))
	require.True(t, s.send(2, 3, 2, 4, s.entries(2, 4, "kept-too")...))
	s.eventuallyHas("kept-too")
	r := s.follower.store.Snapshot()
	require.NotNil(t, instances.GetFlavor(r, "kept"))
	require.Nil(t, instances.GetFlavor(r, "lost-3"))
	require.Nil(t, instances.GetFlavor(r, "lost-4"))
}

// slowTerm is a storage that delays the write of term 2.
type slowTerm struct {
	memoryLogs
	*raft.InmemSnapshotStore
	waits, resume chan struct{}
}

func (s slowTerm) SetUint64(key []byte, value uint64) error {
	if string(key) == "CurrentTerm" && value == 2 {
		close(s.waits)
		<-s.resume
	}
	return s.memoryLogs.SetUint64(key, value)
}

func TestSlowWriteDoesNotLowerTerm(t *testing.T) {
	t.Parallel()
	disk := slowTerm{memoryLogs{raft.NewInmemStore()}, raft.NewInmemSnapshotStore(), make(chan struct{}),
		make(chan struct{})}
	cfg := config("follower", listen(t))
	cfg.Storage = disk
	s := newScriptedWith(t, cfg)
	var older sync.WaitGroup
	older.Go(func() { s.send(2, 0, 0, 0) })
	<-disk.waits
	time.AfterFunc(200*time.Millisecond, func() { close(disk.resume) })
	require.True(t, s.send(3, 0, 0, 0))
	older.Wait()
	require.EqualValues(t, 3, s.follower.Term())
}
