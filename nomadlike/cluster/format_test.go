package cluster

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

const (
	// tooOld is the newest format that servers refuse.
	tooOld = fsm.FormatPrevious - 1
	// upgradeStep is in each refusal.
	upgradeStep = "install " + fsm.PreviousRelease
)

// lowerFormat gives the state the format of an older release. No real command lowers the format.
var lowerFormat = fsm.Register(30_001, "lower-format", func(tx *state.Txn, _ *fsm.None) (fsm.None, error) {
	s := *settings.GetClusterSettings(tx)
	s.Format = tooOld
	settings.PutClusterSettings(tx, &s)
	return fsm.None{}, nil
})

// makeOld commits lowerFormat, and keeps the leader's survey from raising the format again.
func makeOld(t *testing.T, l *member) {
	stopped := make(chan struct{})
	l.withoutDuties <- func() {
		close(stopped)
		<-l.ctx.Done()
	}
	<-stopped
	_, err := lowerFormat.Propose(testContext(t), l.node, &fsm.None{})
	require.NoError(t, err)
}

// The founders and the leader's surveys both choose the format with commonFormat.
func TestCommonFormat(t *testing.T) {
	t.Parallel()
	for servers, want := range map[string]fsm.Format{"HHS": fsm.FormatCurrent, "HHHa": fsm.FormatCurrent,
		"HHP": fsm.FormatPrevious, "HHA": fsm.FormatPrevious, "HHHp": fsm.FormatPrevious} {
		got, err := commonFormat(surveyOf(servers))
		require.NoError(t, err, servers)
		require.Equal(t, want, got, servers)
	}
	for _, servers := range []string{"HHO", "AHO", "HHHo"} {
		_, err := commonFormat(surveyOf(servers))
		requireKind(t, err, structs.KindNotSupported, upgradeStep)
	}
}

func TestMostVotersAnswer(t *testing.T) {
	t.Parallel()
	for servers, want := range map[string]bool{"H": true, "HHA": true, "Haa": true, "HA": false, "HAAhh": false} {
		require.Equal(t, want, mostVotersAnswer(surveyOf(servers)), servers)
	}
}

func TestNewClusterIsFoundedAtTheCurrentFormat(t *testing.T) {
	t.Parallel()
	l := newClusterWith(t, 3, options{memory: true}).leader()
	s := settings.GetClusterSettings(l.Stale())
	require.Equal(t, fsm.FormatCurrent, s.Format)
	require.Equal(t, s.CreateIndex, s.ModifyIndex, "the format was raised later")
}

func TestOlderServerIsRefused(t *testing.T) {
	t.Parallel()
	l := newClusterWith(t, 1, options{memory: true}).leader()
	addr := testport.Reserve(t)
	old, err := rpc.NewServer(addr, nil, testLogger(t))
	require.NoError(t, err)
	defer old.Close()
	identify := func(context.Context, *structs.Ack) (*structs.ServerIdentity, error) {
		return &structs.ServerIdentity{ID: "old", Addr: addr, Format: uint32(tooOld)}, nil
	}
	rpc.Handle(old, "Server.Identify", rpc.ServerOnly, identify)
	go old.Serve()

	requireKind(t, l.admit(testContext(t), "old", addr), structs.KindNotSupported, upgradeStep)
	require.Len(t, l.AllPeers(), 1)
}

func TestOlderHostIsRefused(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, options{memory: true, ttl: time.Hour})
	l, ctx := c.leader(), testContext(t)
	x := &compute{t: t, c: c, id: "h", session: "a"}
	req := &instances.HostRegisterRequest{Host: x.hostRecord(), Now: now()}
	req.Host.Format = tooOld
	_, err := callAny[instances.HostRegisterResponse](x, "Host.Register", req)
	requireKind(t, err, structs.KindNotSupported, upgradeStep)
	require.Nil(t, instances.GetHost(l.Stale(), x.id))

	// A session from before the upgrade of the servers gets neither a lease nor work.
	req.Host.LongestLease = time.Hour
	h, err := commands.HostRegister.Propose(ctx, l, req)
	require.NoError(t, err)
	x.epoch = h.Epoch
	require.False(t, x.beat())
	stream, err := l.pool.OpenStream(ctx, l.addr, "Host.Watch")
	require.NoError(t, err)
	defer stream.Close()
	require.NoError(t, stream.Send(&instances.HostWatchRequest{HostID: x.id, Epoch: x.epoch}))
	require.ErrorContains(t, stream.Recv(&instances.WorkBatch{}), upgradeStep)

	// A host of the previous release is accepted.
	req.Host.Format, req.Host.Session = fsm.FormatPrevious, "b"
	registered, err := callAny[instances.HostRegisterResponse](x, "Host.Register", req)
	require.NoError(t, err)
	x.epoch = registered.Host.Epoch
	require.True(t, x.beat())
}

// An established leader with an old format stands for the leader of an older release.
func TestFollowerOfAnOlderClusterRefusesRequests(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 3, options{memory: true})
	l, f := c.leader(), c.follower()
	ctx := testContext(t)
	makeOld(t, l)
	l.setEstablished(&leadership{ctx, l.node.Term(), time.Now()})

	require.ErrorContains(t, f.Health(ctx), upgradeStep)
	short, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	require.Error(t, flavor(short, f, "refused"))
	require.Nil(t, instances.GetFlavor(l.Stale(), "refused"))
}

func TestLeaderRaisesTheFormatOfOlderDataFirst(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	l := c.leader()
	makeOld(t, l)
	last := l.store.Index()
	l.stop()

	var atDuties atomic.Uint32
	note := func(_ context.Context, lead Lead) (func(), error) {
		atDuties.Store(uint32(settings.GetClusterSettings(lead.Stale()).Format))
		return nil, nil
	}
	l.startWith(options{duties: func() []Duty { return []Duty{{Name: "note", Start: note}} }}, nil)
	r, err := c.leader().Read(testContext(t))
	require.NoError(t, err)
	require.Equal(t, fsm.FormatCurrent, settings.GetClusterSettings(r).Format)
	require.Greater(t, settings.GetClusterSettings(r).ModifyIndex, last)
	require.EqualValues(t, fsm.FormatCurrent, atDuties.Load())
}

func TestRestoreOfAnOlderStateKeepsTheFormat(t *testing.T) {
	t.Parallel()
	l, ctx := newTestCluster(t, 1).leader(), testContext(t)
	old := fsmtest.New()
	require.NoError(t, fsmtest.Propose(old, lowerFormat, &fsm.None{}))
	_, err := l.Restore(ctx, old.Bytes(t))
	require.NoError(t, err)
	require.Equal(t, fsm.FormatCurrent, settings.GetClusterSettings(l.Stale()).Format)
}
