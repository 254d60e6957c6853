package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func (m *member) awaitHealth() {
	m.t.Helper()
	require.Eventually(m.t, func() bool { return m.Health(m.t.Context()) == nil }, testwait.Timeout,
		10*time.Millisecond, "%s does not become healthy", m.id)
}

func (m *member) awaitLag() {
	m.t.Helper()
	require.Eventually(m.t, func() bool { return m.identity().Problem != "" }, testwait.Timeout,
		10*time.Millisecond, "the survey calls %s healthy", m.id)
}

// A follower still has its leader, but its state does not move. It must be unhealthy, and end the
// streams of its hosts.
func TestStalledFollower(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	ctx := testContext(t)
	c := newClusterWith(t, 3, options{memory: true, ttl: time.Hour})
	f := c.follower()
	x := (&compute{t: t, c: c, id: "a", session: "s"}).register()
	f.awaitHealth()
	var stream rpc.Stream
	require.Eventually(t, func() bool {
		var err error
		stream, err = f.pool.OpenStream(ctx, f.addr, "Host.Watch")
		req := &instances.HostWatchRequest{HostID: x.id, Epoch: x.epoch}
		return err == nil && stream.Send(req) == nil && stream.Recv(&instances.WorkBatch{}) == nil
	}, testwait.Timeout, 10*time.Millisecond)
	defer stream.Close()

	func() {
		defer f.store.Begin(0).Abort() // the state machine waits for this transaction
		eventuallyFlavor(t, c.leader(), "missed")
		require.Error(t, f.Health(ctx))
		f.awaitLag()
		testwait.Returns(t, "the end of the stream", func() {
			for stream.Recv(&instances.WorkBatch{}) == nil {
			}
		})
	}()
	f.awaitHealth()
}

// Hosts choose a random server for each call, so one that is cut off must refuse them without waiting for
// a leader.
func TestCutOffFollowerRefusesHosts(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	ctx := testContext(t)
	o := options{net: newFaultNet(t), memory: true, ttl: time.Hour}
	c := newClusterWith(t, 3, o)
	f := c.follower()
	x := (&compute{t: t, c: c, id: "a", session: "s"}).register()
	f.awaitHealth()
	report := func() error {
		_, err := f.rpc.CallLocal(ctx, "Host.Report", &instances.OperationReportRequest{HostID: x.id, Epoch: x.epoch})
		return err
	}
	o.net.isolate(c, f, refused, refused)
	require.ErrorIs(t, report(), rpc.ErrStalled, "a call that began before the server noticed")
	require.ErrorIs(t, report(), rpc.ErrStalled)
	stream, err := f.rpc.StreamLocal(ctx, "Host.Watch")
	require.NoError(t, err)
	defer stream.Close()
	require.ErrorIs(t, stream.Recv(&instances.WorkBatch{}), rpc.ErrStalled)
	o.net.heal(c)
	require.Eventually(t, func() bool { return report() == nil }, testwait.Timeout, 10*time.Millisecond)
}

// A server that restarts without a leader does not offer its old state for logins.
func TestSynced(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	ctx := testContext(t)
	o := options{net: newFaultNet(t)}
	c := newClusterWith(t, 3, o)
	f := c.follower()
	f.awaitHealth()
	o.net.isolate(c, f, refused, refused)
	require.Error(t, f.Health(ctx))
	require.NoError(t, f.Synced(ctx), "it was up to date a moment ago")
	f.stop()
	f.startWith(o, c.join())
	requireKind(t, f.Synced(ctx), structs.KindUnavailable, "has not caught up")
	o.net.heal(c)
	f.awaitHealth()
	require.NoError(t, f.Synced(ctx))
}
