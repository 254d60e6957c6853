package client

import (
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func (n *node) runs(id structs.InstanceID) bool {
	g := n.guest(id)
	return g != nil && g.Power == driver.PowerRunning
}

// confirmOff waits until a host is down, and records an operator's statement that it is off.
func (w *world) confirmOff(n *node) {
	_, err := commands.HostFence.Propose(callContext(w.t), w.srv, &instances.HostFenceRequest{HostID: n.id,
		DownSince: w.untilHost(n, instances.HostDown).StatusAt,
		Fence:     instances.Fence{Method: instances.FenceStatement}})
	require.NoError(w.t, err)
}

// keepAndStop creates one active instance with each partition policy.
func (w *world) keepAndStop() (keep, stop structs.InstanceID) {
	keep = w.active(1)[0]
	w.stops = true
	return keep, w.active(1)[0]
}

// spare starts another host, whose driver holds each Create before it has an effect.
func (w *world) spare() (*node, *gate) {
	n := newNode(w.t, "spare")
	create := n.drv.hold("create", false)
	w.agentOver(anotherWire(w.t, w), n)
	return n, create
}

// A disconnected host stops one guest, which then moves by itself. It keeps the other one, which
// moves only with proof.
func TestEvacuatedGuestNeverRunsTwice(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	w, a := newWorld(t, shortLease), newNode(t, "a")
	w.agent(a)
	keep, stop := w.keepAndStop()
	b, create := w.spare()
	w.wire.cut()
	require.EqualValues(t, stop, testwait.Receive(t, create.entered))
	require.False(t, a.runs(stop))
	b.drv.release("create")
	require.Equal(t, b.id, w.untilVM(stop, instances.VMActive).HostID)

	require.True(t, a.runs(keep))
	_, err := commands.OperationCreate.Propose(callContext(t), w.srv, &instances.OperationCreateRequest{
		Operation: instances.Operation{ID: "e", InstanceID: keep, Kind: instances.OpEvacuate}})
	require.ErrorContains(t, err, "kilonova host fence a")
	a.power(t, false)
	w.confirmOff(a)
	require.Equal(t, instances.OpSucceeded, w.finish(w.operate(keep, instances.OpEvacuate)).Status)
	require.True(t, b.runs(keep))
}

// A host that is disconnected after it has created a guest stops it before the build moves.
func TestUnreportedBuildNeverRunsTwice(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	w, a := newWorld(t, shortLease), newNode(t, "a")
	w.agent(a)
	first := a.drv.hold("create", true)
	id := w.create(1)[0]
	testwait.Receive(t, first.entered)
	require.True(t, a.runs(id))
	b, second := w.spare()
	w.wire.cut()
	a.drv.release("create")
	testwait.Receive(t, second.entered)
	require.False(t, a.runs(id))
	b.drv.release("create")
	require.Equal(t, b.id, w.untilVM(id, instances.VMActive).HostID)
}

// A host that is forced down while its client runs stops the guest before the new one is created.
func TestForcedDownHostStopsGuestFirst(t *testing.T) {
	t.Parallel()
	w, a := steadyWorld(t), newNode(t, "a")
	w.agent(a)
	id := w.active(1)[0]
	b, create := w.spare()
	_, err := commands.HostAdmin.Propose(callContext(t), w.srv, &instances.HostAdminRequest{
		HostID: a.id, ForcedDown: new(true), Now: structs.TimeOf(time.Now())})
	require.NoError(t, err)
	op := w.operate(id, instances.OpEvacuate)
	testwait.Receive(t, create.entered)
	require.Equal(t, driver.PowerShutdown, a.guest(id).Power)
	b.drv.release("create")
	require.Equal(t, instances.OpSucceeded, w.finish(op).Status)
	w.until("kept disks", func(r state.Reader) bool { return instances.GetOrphan(r, id, a.id).Kept.Off })
	require.Equal(t, driver.PowerShutdown, a.guest(id).Power)
}

// An outage of all servers does not touch guests with the policy keep. The others, and a build that
// was under way, run again afterwards.
func TestOutageOfAllServers(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	w, n := newWorld(t, shortLease), newNode(t, "a")
	a := w.agent(n)
	keep, stop := w.keepAndStop()
	started := n.guest(keep).StartedAt
	w.stops = false
	create := n.drv.hold("create", true)
	building := w.create(1)[0]
	testwait.Receive(t, create.entered)
	n.drv.renew("create")
	w.stop()
	testwait.Receive(t, create.cancelled)
	eventually(t, "the guests stop", func() bool { return !n.runs(stop) && !n.runs(building) })
	w.start()
	for _, id := range []structs.InstanceID{keep, stop, building} {
		eventually(t, "the guest runs", func() bool { return n.runs(id) })
		w.untilVM(id, instances.VMActive)
	}
	require.Equal(t, started, n.guest(keep).StartedAt)
	require.Regexp(t, `WARN.*no server answers heartbeats`, a.log.String())
	require.Regexp(t, `WARN.*lease has ended.*`+string(stop)+`(?s:.*)has a lease again`, a.log.String())
}

// After an upgrade, a new driver gets the deadline although no server answers. The stopped guest
// starts again when the host is back.
func TestLeaseSurvivesUpgradeOfAgent(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	testLeaseSurvivesAgent(t, true)
}

func TestLeaseSurvivesCrashOfAgentAndDriver(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	testLeaseSurvivesAgent(t, false)
}

func testLeaseSurvivesAgent(t *testing.T, leave bool) {
	w, n := newWorld(t, shortLease), newNode(t, "a")
	a := w.agent(n)
	keep, stop := w.keepAndStop()
	a.close(leave)
	require.True(t, a.c.NeedsDriver())
	require.NoError(t, n.drv.SetLease(callContext(t), &driver.LeaseRequest{})) // as in a new process
	w.wire.cut()
	next := w.newAgent(w.wire, n)
	next.c.Start()
	require.True(t, next.c.NeedsDriver())
	eventually(t, "the guest stops", func() bool { return !n.runs(stop) })
	w.untilHost(n, instances.HostDown)
	require.True(t, n.runs(keep))
	w.wire.heal()
	eventually(t, "the guest runs again", func() bool { return n.runs(stop) })
}

// The lease counts from the request, and work from before a gap needs to be sent again.
func TestNothingStartsWithoutLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := &Host{c: &Client{logger: testLogger(t, "client", io.Discard)},
			lease: newHostLease()}
		admit := func(term uint64) error {
			_, err := h.admit(t.Context(), "i", instances.StepStart, term)
			return err
		}
		require.ErrorIs(t, admit(0), runner.ErrNoLease)
		h.renewLease(time.Now().Add(-20*time.Second), 30_000, nil)
		require.NoError(t, admit(1))
		time.Sleep(10 * time.Second)
		require.ErrorIs(t, admit(1), runner.ErrNoLease)
		h.renewLease(time.Now().Add(-30*time.Second), 30_000, nil)
		require.ErrorIs(t, admit(h.lease.currentTerm()), runner.ErrNoLease, "the answer came too late")
		h.renewLease(time.Now(), 30_000, nil)
		require.ErrorIs(t, admit(1), runner.ErrNoLease)
		require.NoError(t, admit(2))
	})
}

func TestNextAgentGetsTheNewestStopList(t *testing.T) {
	t.Parallel()
	cfg := HostConfig{LeaseFile: t.TempDir() + "/lease"}
	for _, ids := range [][]structs.InstanceID{{"a build that ends later", "b"}, {"b"}, nil} {
		h := &Host{cfg: cfg, lease: newHostLease()}
		h.saveLease(time.Now(), ids)
		h.loadLease()
		require.Equal(t, ids, h.lease.stop.Instances)
	}
}

// The survivor of a lost quorum lacks an instance. Its host reports the guest, and accepts the stop
// lists of the older state.
func TestHostFollowsRecoveredServer(t *testing.T) {
	t.Parallel()
	w, n := steadyWorld(t), newNode(t, "a")
	h, survivor := w.agent(n).hosts[n.id], t.TempDir()
	w.stop()
	require.NoError(t, os.CopyFS(survivor, os.DirFS(w.dir)))
	w.start()
	lost := w.active(1)[0]
	w.stop()
	_, err := consensus.Recover(survivor, "", consensus.Peer{ID: "server", Addr: w.addr})
	require.NoError(t, err)
	w.dir, w.stops = survivor, true
	w.start()
	w.until("the orphan", func(r state.Reader) bool { return instances.GetOrphan(r, lost, n.id) != nil })
	w.active(1)
	require.True(t, h.lease.hasGuests())

	offset := state.IndexOffset(w.srv.Stale())
	w.stop()
	w.start()
	require.Equal(t, offset, state.IndexOffset(w.srv.Stale()), "a restart is no recovery")
}
