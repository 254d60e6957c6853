package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// A host registers and renews its lease, and its instances go through all basic operations.
func TestInstanceLifecycle(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 9*time.Second)
	n := newNode(t, "a")
	w.agent(n)
	h := w.untilHost(n, instances.HostUp)
	require.EqualValues(t, 1, h.Epoch)
	require.Equal(t, "fake", h.HypervisorType)
	require.NotEmpty(t, h.Traits)
	require.EqualValues(t, 1000, h.Total.VCPUs)

	id := w.active(1)[0]
	ins := w.instance(id)
	require.Equal(t, n.id, ins.HostID)
	require.Equal(t, instances.PowerRunning, ins.Power)
	require.Empty(t, ins.Task)
	g := n.guest(id)
	require.Equal(t, driver.PowerRunning, g.Power)
	require.Equal(t, ins.Generation, g.Generation)

	w.operate(id, instances.OpStop)
	w.untilVM(id, instances.VMStopped)
	require.Equal(t, driver.PowerShutdown, n.guest(id).Power)
	w.operate(id, instances.OpStart)
	w.untilVM(id, instances.VMActive)
	require.Equal(t, driver.PowerRunning, n.guest(id).Power)
	for _, k := range []instances.OperationKind{instances.OpSoftReboot, instances.OpHardReboot} {
		before := n.guest(id).StartedAt
		require.Equal(t, instances.OpSucceeded, w.finish(w.operate(id, k)).Status)
		require.True(t, n.guest(id).StartedAt.After(before), "%s", k)
	}
	w.operate(id, instances.OpDelete)
	w.untilVM(id, instances.VMDeleted)
	require.Nil(t, n.guest(id))
	for range instances.AllClaims(w.srv.Stale()) {
		t.Fatal("a claim is left")
	}
	eventually(t, "heartbeats for longer than a lease", func() bool { return w.front.count("Host.Heartbeat") > 3 })
	now := w.host(n)
	require.Equal(t, instances.HostUp, now.Status)
	require.Equal(t, h.StatusAt, now.StatusAt, "the host must have been up all the time")
	require.Equal(t, h.Epoch, now.Epoch)
}

// The first heartbeat comes one interval after the registration, whatever the client was waiting
// for.
func TestFirstHeartbeat(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 6*time.Second)
	n := newNode(t, "a")
	a := w.agent(n)
	registered := time.Now()
	a.c.mu.Lock()
	beat := a.c.beat
	a.c.mu.Unlock()
	require.Equal(t, 2*time.Second, beat, "want the server's interval, a third of a lease")
	eventually(t, "a heartbeat", func() bool { return w.front.count("Host.Heartbeat") > 0 })
	require.Less(t, time.Since(registered), 5*time.Second)
	require.Equal(t, n.id, requests[instances.HostHeartbeatRequest](w.front, "Host.Heartbeat")[0].Beats[0].HostID)
}

// Of two hundred instances on four hosts of two clients, each becomes active and has one claim and
// one guest on the same host.
func TestTwoHundredBuilds(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	nodes := []*node{newNode(t, "a"), newNode(t, "b"), newNode(t, "c"), newNode(t, "d")}
	w.agent(nodes[:2]...)
	w.agent(nodes[2:]...)
	for _, n := range nodes {
		w.untilHost(n, instances.HostUp)
	}
	ids := w.create(200)
	for _, id := range ids {
		w.untilVM(id, instances.VMActive)
	}
	claims := map[structs.InstanceID]structs.HostID{}
	total := 0
	for c := range instances.AllClaims(w.srv.Stale()) {
		claims[c.InstanceID] = c.HostID
		total++
	}
	require.Equal(t, 200, total)
	require.Len(t, claims, 200)
	guests := map[structs.InstanceID]structs.HostID{}
	for _, n := range nodes {
		list, err := n.drv.List(callContext(t))
		require.NoError(t, err)
		require.NotEmpty(t, list, "host %s has no instance", n.name)
		for _, g := range list {
			id := structs.InstanceID(g.InstanceID)
			require.NotContains(t, guests, id, "the guest runs on two hosts")
			guests[id] = n.id
		}
	}
	for _, id := range ids {
		ins := w.instance(id)
		require.Equal(t, ins.HostID, claims[id])
		require.Equal(t, ins.HostID, guests[id])
	}
}

// A restarted client begins a new epoch, does not touch running guests and finishes open
// operations. Reports of the old client are refused.
func TestClientRestarted(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	old := w.agent(n)
	ids := w.active(3)
	before := map[structs.InstanceID]*driver.InstanceStatus{}
	for _, id := range ids {
		before[id] = n.guest(id)
	}
	create, stop := n.drv.hold("create", false), n.drv.hold("stop", true)
	building := w.create(1)[0]
	stopping := ids[2]
	w.operate(stopping, instances.OpStop)
	require.Equal(t, string(building), testwait.Receive(t, create.entered))
	require.Equal(t, string(stopping), testwait.Receive(t, stop.entered),
		"the driver has stopped the guest, and its answer is held")
	running := *instances.GetOperation(w.srv.Stale(), w.instance(building).OperationID)
	old.close(false)
	require.Equal(t, string(building), testwait.Receive(t, create.cancelled))
	require.Equal(t, string(stopping), testwait.Receive(t, stop.cancelled))
	n.drv.renew("create")
	n.drv.renew("stop")
	w.operate(ids[1], instances.OpStop) // while the client is not running

	w.agent(n)
	w.untilVM(building, instances.VMActive)
	w.untilVM(stopping, instances.VMStopped)
	w.untilVM(ids[1], instances.VMStopped)
	h := w.untilHost(n, instances.HostUp)
	require.EqualValues(t, 2, h.Epoch)
	require.Equal(t, before[ids[0]], n.guest(ids[0]), "a running guest must not change")
	require.Equal(t, instances.VMActive, w.instance(ids[0]).VM)

	report := &instances.OperationReportRequest{HostID: n.id, Epoch: 1, Outcomes: []instances.Outcome{
		{OperationID: running.ID, Step: running.Step, Attempt: running.Attempt,
			Generation: running.Generation, Error: "the old client's word"}}}
	_, err := w.rpc.CallLocal(callContext(t), "Host.Report", report)
	require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
	_, err = w.rpc.CallLocal(callContext(t), "Host.Sync", &instances.InstanceSyncRequest{
		HostID: n.id, Epoch: 1, Syncs: []instances.InstanceSync{{InstanceID: ids[0], Generation: 1, Missing: true}}})
	require.True(t, structs.IsKind(err, structs.KindConflict), "%v", err)
	require.Equal(t, instances.VMActive, w.instance(ids[0]).VM)
}

// After a second client has taken over a host, the first one cancels its work, reports nothing and
// does not take the host back.
func TestTwoClientsWithOneHost(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	older := w.agent(n)
	w.untilHost(n, instances.HostUp)
	older.settle()
	create := n.drv.hold("create", false)
	id := w.create(1)[0]
	require.Equal(t, string(id), testwait.Receive(t, create.entered))
	n.drv.renew("create")

	twin := &node{id: n.id, name: n.name, drv: newNode(t, "a").drv}
	w.agent(twin)
	require.Equal(t, string(id), testwait.Receive(t, create.cancelled), "the older client must cancel its work")
	w.untilVM(id, instances.VMActive)
	require.NotNil(t, twin.guest(id))
	require.Nil(t, n.guest(id))
	eventually(t, "the message of the older client", func() bool { return older.log.count("another client") > 0 })
	// The older client must not return, even after several heartbeats of the newer one.
	beats := w.front.count("Host.Heartbeat")
	eventually(t, "heartbeats", func() bool { return w.front.count("Host.Heartbeat") >= beats+5 })
	require.EqualValues(t, 2, w.host(n).Epoch)
	require.Equal(t, 1, older.log.count("another client"), "said once")
	require.Equal(t, 1, older.log.count("[ERROR]"))
	require.Positive(t, older.log.count("host_id="+string(n.id)+" id_file=/data/of/a/host-id"),
		"and where the id comes from")
	older.hosts[n.id].Event(&driver.Event{InstanceID: string(id), Type: driver.EventStopped})
	older.hosts[n.id].Restarted()
	w.operate(id, instances.OpStop)
	w.untilVM(id, instances.VMStopped)
	require.EqualValues(t, 2, w.host(n).Epoch)
}

// The resources that a host keeps for itself can change while it runs. The cluster learns the new
// values in the same session.
func TestReserve(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	a := w.agent(n)
	epoch := w.untilHost(n, instances.HostUp).Epoch
	want := instances.Resources{VCPUs: 2, MemoryMiB: 512, DiskGiB: 3}
	a.c.Reserve(want)
	w.until("the reservation", func(r state.Reader) bool { return instances.GetHost(r, n.id).Reserved == want })
	require.Equal(t, epoch, w.host(n).Epoch)

	// a change during a registration must not be lost
	registrations, until := w.front.count("Host.Register"), make(chan struct{})
	w.front.hangs(until)
	a.c.Reserve(instances.Resources{VCPUs: 1})
	eventually(t, "a registration under way", func() bool { return w.front.count("Host.Register") > registrations })
	a.c.Reserve(instances.Resources{})
	close(until)
	w.until("the last reservation", func(r state.Reader) bool {
		return instances.GetHost(r, n.id).Reserved == instances.Resources{}
	})

	a.c.Reserve(instances.Resources{VCPUs: 1 << 20})
	w.until("no more than the host has", func(r state.Reader) bool {
		h := instances.GetHost(r, n.id)
		return h.Reserved.VCPUs == h.Total.VCPUs
	})
	require.Equal(t, 1, a.log.count("more resources are reserved than the host has"))
	a.c.Reserve(instances.Resources{})
	w.until("the last reservation", func(r state.Reader) bool {
		return instances.GetHost(r, n.id).Reserved == instances.Resources{}
	})

	registrations = w.front.count("Host.Register")
	a.c.Reserve(instances.Resources{})
	beats := w.front.count("Host.Heartbeat")
	eventually(t, "heartbeats", func() bool { return w.front.count("Host.Heartbeat") >= beats+2 })
	require.Equal(t, registrations, w.front.count("Host.Register"), "an unchanged value must not cause a registration")
}

// settle pretends that the agent's hosts were registered long ago, so that takeBack no longer
// applies.
func (a *agent) settle() {
	for _, h := range a.hosts {
		h.mu.Lock()
		h.registered = h.registered.Add(-time.Hour)
		h.mu.Unlock()
	}
}

// A client that lost its host without knowing it yet does not take the host back when it has a
// change to register.
func TestFencedClientDoesNotRegister(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute) // long enough that no heartbeat tells the client first
	n := newNode(t, "a")
	a := w.agent(n)
	w.untilHost(n, instances.HostUp)
	a.settle()
	newer := *w.host(n)
	newer.Session, newer.Epoch = "of another client", 0
	_, err := w.rpc.CallLocal(callContext(t), "Host.Register", &instances.HostRegisterRequest{Host: newer})
	require.NoError(t, err)
	a.c.Reserve(instances.Resources{VCPUs: 1})
	eventually(t, "the older client gives up", func() bool {
		return a.log.count("another client has taken over this host") == 1
	})
	require.Equal(t, "of another client", w.host(n).Session)
	require.EqualValues(t, 2, w.host(n).Epoch)
	require.Zero(t, w.host(n).Reserved)
}

// If a registration of the previous process arrives late, the new client registers again, once.
func TestLateRegistrationOfTheOldClient(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	w.agent(n)
	w.untilHost(n, instances.HostUp)
	late := *w.host(n)
	late.Session = "of the process before"
	_, err := w.rpc.CallLocal(callContext(t), "Host.Register", &instances.HostRegisterRequest{Host: late})
	require.NoError(t, err)
	w.until("a third epoch", func(r state.Reader) bool { return instances.GetHost(r, n.id).Epoch == 3 })
	w.active(1)
	require.EqualValues(t, 3, w.host(n).Epoch)
}

// A host whose name is taken is refused. The client logs that once and retries with growing delays.
func TestNameIsTaken(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	first, second := newNode(t, "same"), newNode(t, "same")
	w.agent(first)
	w.untilHost(first, instances.HostUp)
	a := w.newAgent(w.wire, second)
	a.c.Start()
	eventually(t, "a few registrations", func() bool { return w.front.count("Host.Register") >= 4 })
	require.Equal(t, 1, a.log.count("the cluster refused the registration"))
	require.Positive(t, a.log.count("give this client another name"))
	require.Nil(t, w.host(second))
}

// Servers read consoles over the client's RPC, and errors keep their kind.
func TestConsoleOutput(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	a := w.agent(n)
	id := w.active(1)[0]
	ins := w.instance(id)
	out, err := w.srv.ConsoleOutput(callContext(t), ins, 0)
	require.NoError(t, err)
	require.Contains(t, string(out), "guest-0\nFAKE CONSOLE OUTPUT")
	out, err = w.srv.ConsoleOutput(callContext(t), ins, 1)
	require.NoError(t, err)
	require.Equal(t, "LAST LINE", string(out))

	other := *ins
	other.ID = "nobody"
	_, err = w.srv.ConsoleOutput(callContext(t), &other, 1)
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
	require.ErrorContains(t, err, "nobody")
	_, err = a.rpc.CallLocal(callContext(t), "Client.ConsoleOutput", &instances.ConsoleOutputRequest{
		HostID: "elsewhere", InstanceID: id})
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
	require.ErrorContains(t, err, "elsewhere")

	console := n.drv.hold("console", false)
	ctx, cancel := context.WithTimeout(callContext(t), 50*time.Millisecond)
	defer cancel()
	_, err = a.rpc.CallLocal(ctx, "Client.ConsoleOutput", &instances.ConsoleOutputRequest{HostID: n.id, InstanceID: id})
	require.True(t, structs.IsKind(err, structs.KindTimeout), "%v", err)
	testwait.Receive(t, console.cancelled)
	n.drv.release("console")
	n.power(t, false)
	_, err = w.srv.ConsoleOutput(callContext(t), ins, 1)
	require.True(t, structs.IsKind(err, structs.KindUnavailable), "%v", err)
}

// A host whose client left becomes suspect and gets no new instances. A running build continues
// when the client returns within the lease.
func TestLeave(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	a := w.agent(n)
	kept := w.active(1)[0]
	create := n.drv.hold("create", false)
	id := w.create(1)[0]
	require.Equal(t, string(id), testwait.Receive(t, create.entered))
	a.close(true)
	h := w.host(n)
	require.Equal(t, instances.HostSuspect, h.Status)
	require.Equal(t, "its client was stopped", h.StatusReason)
	n.drv.renew("create")
	refused := w.create(1)[0]
	ins := w.untilVM(refused, instances.VMError)
	require.Contains(t, ins.Fault.Message, "suspect", "want the reason")

	generation, begun := w.instance(id).Generation, w.instance(id).CreatedAt
	w.agent(n)
	ins = w.untilVM(id, instances.VMActive)
	require.Equal(t, generation, ins.Generation, "the build must continue on the same host")
	require.Equal(t, begun, ins.CreatedAt)
	require.Equal(t, instances.VMActive, w.instance(kept).VM)
	require.Equal(t, instances.HostUp, w.host(n).Status)
	require.EqualValues(t, 2, w.host(n).Epoch)
}

// A client of many hosts stops within leaveTimeout even if it cannot reach the servers.
func TestLeaveWithoutServers(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	var nodes []*node
	for _, name := range names(20) {
		nodes = append(nodes, newNode(t, name))
	}
	a := w.agent(nodes...)
	for _, n := range nodes {
		w.untilHost(n, instances.HostUp)
	}
	hang := make(chan struct{})
	defer close(hang)
	w.front.hangs(hang)
	begun := time.Now()
	a.close(true)
	require.Less(t, time.Since(begun), 10*time.Second)
}

// A hundred simulated hosts of one client renew their leases with one message, and all stay up.
func TestManyHosts(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	const many = 100
	w := newWorld(t, 12*time.Second)
	var nodes []*node
	for _, name := range names(many) {
		nodes = append(nodes, newNode(t, name))
	}
	w.agent(nodes...)
	first := map[structs.HostID]structs.Time{}
	for _, n := range nodes {
		first[n.id] = w.untilHost(n, instances.HostUp).StatusAt
	}
	w.active(many)
	seen := w.front.count("Host.Heartbeat")
	eventually(t, "heartbeats for longer than a lease", func() bool {
		return w.front.count("Host.Heartbeat") >= seen+4
	})
	for _, req := range requests[instances.HostHeartbeatRequest](w.front, "Host.Heartbeat")[seen+1:] {
		require.Len(t, req.Beats, many, "want one message for all hosts")
	}
	for _, n := range nodes {
		h := w.host(n)
		require.Equal(t, instances.HostUp, h.Status)
		require.Equal(t, first[n.id], h.StatusAt, "never down")
		require.EqualValues(t, 1, h.Epoch)
	}
}
