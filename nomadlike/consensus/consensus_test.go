package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TestMain checks for goroutines that Close left running. Raft never answers some of the requests
// that were pending at its shutdown, which is not our leak.
func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error"))
}

// listen returns a Raft stream layer on a free port. It is closed at the end of the test.
func listen(t testing.TB) raft.StreamLayer {
	s, err := rpc.NewServer("127.0.0.1:0", nil, hclog.NewNullLogger())
	require.NoError(t, err)
	t.Cleanup(s.Close)
	go s.Serve()
	return s.RaftLayer(rpc.NewPool(nil), s.Addr())
}

func config(id string, layer raft.StreamLayer) Config {
	return Config{ID: structs.ServerID(id), Layer: layer, Store: state.NewStore(), Logger: hclog.NewNullLogger(),
		VerifyLeader: func(context.Context, string, uint64) error { return nil }}
}

func shut(t testing.TB, n *Node) { require.NoError(t, n.Close()) }

// alone starts a node and makes it the leader of a new cluster of one server.
func alone(t testing.TB, cfg Config) *Node {
	n, err := New(cfg)
	require.NoError(t, err)
	bootstrap(t, n, cfg)
	return n
}

func bootstrap(t testing.TB, n *Node, cfg Config) {
	require.NoError(t, n.Bootstrap([]Peer{{cfg.ID, cfg.Layer.Addr().String(), true}}))
	leads(t, n)
}

// leads waits until n is the leader.
func leads(t testing.TB, n *Node) {
	t.Helper()
	require.Eventually(t, n.IsLeader, 10*time.Second, time.Millisecond)
}

// flavor proposes the creation of a flavor and returns its log index.
func flavor(ctx context.Context, n *Node, id string) (uint64, error) {
	body, err := structs.Encode(&instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: structs.FlavorID(id), Name: id}})
	if err != nil {
		return 0, err
	}
	index, _, err := n.Propose(ctx, instances.FlavorCreate.Type, body)
	return index, err
}

// Concurrent commands share log entries, and each proposer gets the result of its own command.
func TestGroupCommit(t *testing.T) {
	t.Parallel()
	cfg := config("a", listen(t))
	n := alone(t, cfg)
	defer shut(t, n)
	const many = 500
	first := n.CommitIndex()
	var wg sync.WaitGroup
	var conflicts atomic.Int64
	for i := range many {
		wg.Add(1)
		go func() {
			defer wg.Done()
			_, err := flavor(context.Background(), n, fmt.Sprint(i/2)) // each id twice
			if structs.IsKind(err, structs.KindConflict) {
				conflicts.Add(1)
			} else {
				assert.NoError(t, err)
			}
		}()
	}
	wg.Wait()
	require.EqualValues(t, many/2, conflicts.Load(), "one of two requests for the same flavor must conflict")
	require.Less(t, n.CommitIndex()-first, uint64(many/2), "concurrent commands must share log entries")
	for i := range many / 2 {
		require.NotNil(t, instances.GetFlavor(cfg.Store.Snapshot(), structs.FlavorID(fmt.Sprint(i))))
	}
}

// A restarted node restores its state from the log alone, or from a snapshot and the log after it.
func TestRestart(t *testing.T) {
	t.Parallel()
	for name, snapshot := range map[string]bool{"log": false, "snapshot": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := config("a", listen(t))
			cfg.DataDir = t.TempDir()
			n := alone(t, cfg)
			require.False(t, n.HasState())
			for i := range 20 {
				_, err := flavor(context.Background(), n, fmt.Sprint(i))
				require.NoError(t, err)
			}
			if snapshot {
				require.NoError(t, n.Snapshot())
				require.NoError(t, n.Snapshot(), "a snapshot without changes must not fail")
				_, err := flavor(context.Background(), n, "after")
				require.NoError(t, err)
			}
			before := bytesOf(t, cfg.Store)
			shut(t, n)

			again, restored := config("a", listen(t)), uint64(0)
			restores := 0
			again.DataDir, again.OnRestore = cfg.DataDir, func(index uint64) { restored, restores = index, restores+1 }
			n, err := New(again)
			require.NoError(t, err)
			require.Equal(t, snapshot, restores == 1, "a snapshot must be restored once")
			defer shut(t, n)
			require.True(t, n.HasState())
			require.Equal(t, snapshot, restored != 0, "OnRestore must be called for snapshots only")
			leads(t, n)
			require.NoError(t, n.Barrier(10*time.Second))
			require.Equal(t, before, bytesOf(t, again.Store))
		})
	}
}

// bytesOf returns the state as it is written to a snapshot.
func bytesOf(t testing.TB, s *state.Store) []byte {
	var b bytes.Buffer
	require.NoError(t, s.Snapshot().Persist(&b))
	return b.Bytes()
}

// Two agents cannot share a data directory.
func TestDirectoryInUse(t *testing.T) {
	t.Parallel()
	cfg := config("a", listen(t))
	cfg.DataDir = t.TempDir()
	n := alone(t, cfg)
	defer shut(t, n)
	_, err := New(Config{ID: "b", DataDir: cfg.DataDir, Layer: cfg.Layer, Store: state.NewStore(),
		Logger: hclog.NewNullLogger()})
	require.ErrorContains(t, err, "is another agent using this data directory?")
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	cfg := config("a", listen(t))
	n, err := New(cfg)
	require.NoError(t, err)
	_, err = flavor(context.Background(), n, "x")
	require.True(t, structs.IsKind(err, structs.KindNotLeader), "%v", err)
	bootstrap(t, n, cfg)
	_, _, err = n.Propose(context.Background(), instances.FlavorCreate.Type, make([]byte, fsm.MaxEntryBytes+1))
	require.True(t, structs.IsKind(err, structs.KindTooLarge), "%v", err)
	over, cancel := context.WithCancel(context.Background())
	cancel()
	_, err = flavor(over, n, "x")
	require.True(t, structs.IsKind(err, structs.KindTimeout), "%v", err)
	require.Nil(t, instances.GetFlavor(cfg.Store.Snapshot(), "x"))
	require.True(t, structs.IsKind(n.TransferLeadership(), structs.KindInternal), "there is no other server")
	shut(t, n)
	_, err = flavor(context.Background(), n, "x")
	require.Error(t, err)
	require.Error(t, n.Verify(context.Background()))
}

// The leader refuses unknown types before they reach the log, so that the node can still start from
// it.
func TestUnknownTypesAreRefused(t *testing.T) {
	t.Parallel()
	cfg := config("a", listen(t))
	cfg.DataDir = t.TempDir()
	n := alone(t, cfg)
	last := n.raft.LastIndex()
	for _, typ := range []fsm.Type{9999, fsm.IgnoreUnknown | 9999} {
		_, _, err := n.Propose(context.Background(), typ, nil)
		require.True(t, structs.IsKind(err, structs.KindNotSupported), "%v", err)
		require.ErrorContains(t, err, fmt.Sprint(uint16(typ)))
	}
	require.Equal(t, last, n.raft.LastIndex(), "a refused command must not reach the log")
	shut(t, n)

	again := config("a", listen(t))
	again.DataDir = cfg.DataDir
	n, err := New(again)
	require.NoError(t, err)
	defer shut(t, n)
	leads(t, n)
	require.NoError(t, n.Barrier(10*time.Second))
}

func TestQueueIsBoundedInBytes(t *testing.T) {
	t.Parallel()
	b := &batcher{queue: make(chan *proposal, maxQueued)}
	large := &proposal{item: fsm.Item{Body: make([]byte, fsm.MaxEntryBytes)}}
	for b.enqueue(large) {
	}
	require.Len(t, b.queue, maxQueuedBytes/fsm.MaxEntryBytes)

	n := alone(t, config("a", listen(t)))
	defer shut(t, n)
	_, err := flavor(t.Context(), n, "x")
	require.NoError(t, err)
	require.Zero(t, n.batch.queuedBytes.Load(), "a command that left the queue frees its room")
}

// brokenDisk refuses writes while full is set.
type brokenDisk struct {
	raft.LogStore
	raft.StableStore
	full atomic.Bool
}

func (d *brokenDisk) check() error {
	if d.full.Load() {
		return fmt.Errorf("write /secret/path/raft.db: %w", syscall.ENOSPC)
	}
	return nil
}

func (d *brokenDisk) StoreLogs(es []*raft.Log) error {
	return errors.Join(d.check(), d.LogStore.StoreLogs(es))
}

func (d *brokenDisk) Set(k, v []byte) error { return errors.Join(d.check(), d.StableStore.Set(k, v)) }

func (d *brokenDisk) SetUint64(k []byte, v uint64) error {
	return errors.Join(d.check(), d.StableStore.SetUint64(k, v))
}

func onBrokenDisk(t *testing.T) (*Node, *brokenDisk, Config) {
	mem := raft.NewInmemStore()
	d := &brokenDisk{LogStore: mem, StableStore: mem}
	cfg := config("a", listen(t))
	n, err := newNode(cfg, newMachine(cfg), stores{d, d, raft.NewInmemSnapshotStore(), memoryLogs{mem}, nil})
	require.NoError(t, err)
	bootstrap(t, n, cfg)
	return n, d, cfg
}

// A leader with a full disk refuses commands with the reason, but without file names, and steps
// down. It leads again as soon as the disk has space.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	n, d, cfg := onBrokenDisk(t)
	defer shut(t, n)
	_, err := flavor(context.Background(), n, "before")
	require.NoError(t, err)
	require.NoError(t, n.DiskError())
	d.full.Store(true)
	_, err = flavor(context.Background(), n, "full")
	require.True(t, structs.IsKind(err, structs.KindUnavailable), "%v", err)
	require.ErrorContains(t, err, "no space left on device")
	require.NotContains(t, err.Error(), "/secret")
	require.Eventually(t, func() bool { return !n.IsLeader() }, 10*time.Second, time.Millisecond)
	require.ErrorIs(t, n.DiskError(), syscall.ENOSPC)
	_, err = flavor(context.Background(), n, "later")
	require.True(t, structs.IsKind(err, structs.KindNotLeader), "%v", err)
	d.full.Store(false)
	leads(t, n)
	_, err = flavor(context.Background(), n, "after")
	require.NoError(t, err)
	require.NoError(t, n.DiskError())
	r := cfg.Store.Snapshot()
	require.NotNil(t, instances.GetFlavor(r, "before"))
	require.NotNil(t, instances.GetFlavor(r, "after"))
	require.Nil(t, instances.GetFlavor(r, "later"))
}

// Close returns even if the disk is full.
func TestCloseOnFullDisk(t *testing.T) {
	t.Parallel()
	n, d, _ := onBrokenDisk(t)
	d.full.Store(true)
	_, err := flavor(context.Background(), n, "full")
	require.Error(t, err)
	term := n.Term()
	// wait until the node is blocked: it cannot save its vote for the new election
	require.Eventually(t, func() bool { return n.raft.State() == raft.Candidate }, 10*time.Second, time.Millisecond)
	done := make(chan error, 1)
	go func() { done <- n.Close() }()
	select {
	case err := <-done:
		require.NoError(t, err)
	case <-time.After(20 * time.Second):
		t.Fatal("Close did not return within 20 s")
	}
	require.Equal(t, term, n.Term(), "the node must not use a term that it could not save")
}

// Leadership moves between three nodes, and a server is removed and added again.
func TestMembership(t *testing.T) {
	t.Parallel()
	var nodes []*Node
	var peers []Peer
	for _, id := range []string{"a", "b", "c"} {
		cfg := config(id, listen(t))
		cfg.Multiplier = 4 // the leader must stay between two calls, also on a busy machine
		n, err := New(cfg)
		require.NoError(t, err)
		defer shut(t, n)
		nodes, peers = append(nodes, n), append(peers, Peer{cfg.ID, cfg.Layer.Addr().String(), true})
	}
	for _, n := range nodes {
		require.NoError(t, n.Consent())
	}
	require.NoError(t, nodes[0].Bootstrap(peers))
	leader := func() (found int) {
		require.Eventually(t, func() bool {
			for i, n := range nodes {
				if n.IsLeader() && n.Verify(context.Background()) == nil {
					found = i
					return true
				}
			}
			return false
		}, 20*time.Second, time.Millisecond)
		return found
	}
	old := leader()
	require.Eventually(t, func() bool { return nodes[old].TransferLeadership() == nil }, 10*time.Second,
		10*time.Millisecond)
	require.Eventually(t, func() bool { return !nodes[old].IsLeader() }, 10*time.Second, time.Millisecond)
	l := leader()
	out := (l + 1) % 3
	require.NoError(t, nodes[l].RemoveServer(peers[out].ID))
	got, err := nodes[l].Peers()
	require.NoError(t, err)
	require.Len(t, got, 2)
	require.True(t, structs.IsKind(nodes[out].RemoveServer(peers[l].ID), structs.KindNotLeader),
		"only the leader can remove a server")
	require.NoError(t, nodes[l].AddServer(peers[out].ID, peers[out].Addr))
	_, err = flavor(context.Background(), nodes[l], "x")
	require.NoError(t, err)
	require.Eventually(t, func() bool { return instances.GetFlavor(nodes[out].store.Snapshot(), "x") != nil },
		10*time.Second, time.Millisecond)
}

// Concurrent verifications share a round, but never one that began before they were called.
func TestVerifyIsShared(t *testing.T) {
	t.Parallel()
	v := &verifier{ask: make(chan chan error, 1024), stopped: make(chan struct{})}
	var rounds atomic.Int64
	proceed := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		v.run(func() error { rounds.Add(1); <-proceed; return nil })
	}()
	answers := make(chan error, 100)
	ask := func() { answers <- v.verify(context.Background()) }
	go ask()
	require.Eventually(t, func() bool { return rounds.Load() == 1 }, 5*time.Second, time.Millisecond)
	for range 99 {
		go ask()
	}
	require.Eventually(t, func() bool { return len(v.ask) == 99 }, 5*time.Second, time.Millisecond)
	proceed <- struct{}{}
	require.NoError(t, <-answers)
	require.Eventually(t, func() bool { return rounds.Load() == 2 }, 5*time.Second, time.Millisecond,
		"later calls need a second round")
	require.Empty(t, answers)
	proceed <- struct{}{}
	for range 99 {
		require.NoError(t, <-answers)
	}
	require.EqualValues(t, 2, rounds.Load())
	v.stop()
	<-done
}

func BenchmarkPropose(b *testing.B) {
	for _, proposers := range []int{1, 32} {
		b.Run(fmt.Sprint(proposers), func(b *testing.B) {
			cfg := config("a", listen(b))
			cfg.DataDir = b.TempDir()
			n := alone(b, cfg)
			defer shut(b, n)
			body, err := structs.Encode(&instances.QuotaSetRequest{Quota: instances.Quota{ProjectID: "p"}})
			require.NoError(b, err)
			b.ReportAllocs()
			b.SetParallelism(proposers)
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if _, _, err := n.Propose(context.Background(), instances.QuotaSet.Type, body); err != nil {
						b.Error(err)
					}
				}
			})
		})
	}
}
