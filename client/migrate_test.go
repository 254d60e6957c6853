package client

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// pair has two hosts with separate clients and an instance on one of them.
type pair struct {
	*world
	source, dest *node
	agents       map[*node]*agent
	wires        map[*node]*wire
	id           structs.InstanceID
}

func newPair(t *testing.T) *pair { return newPairIn(steadyWorld(t)) }

func newPairIn(w *world) *pair {
	t := w.t
	p := &pair{world: w, source: newNode(t, "a"), dest: newNode(t, "b"), agents: map[*node]*agent{},
		wires: map[*node]*wire{}}
	for _, n := range []*node{p.source, p.dest} {
		p.wires[n] = anotherWire(t, w)
		p.agents[n] = w.agentOver(p.wires[n], n)
	}
	p.id = w.active(1)[0]
	if p.instance(p.id).HostID == p.dest.id {
		p.source, p.dest = p.dest, p.source
	}
	return p
}

// crash kills a host's client and starts a new one.
func (p *pair) crash(n *node) {
	p.agents[n].close(false)
	p.agents[n] = p.agentOver(p.wires[n], n)
}

func (p *pair) migration() *instances.Migration {
	for m := range instances.MigrationsOfInstance(p.srv.Stale(), p.id) {
		return m
	}
	return nil
}

// settled checks what must be true after each operation: exactly one guest runs, on the instance's
// host, and nothing remains on the other host, unless a resize waits for its confirmation.
func (p *pair) settled() {
	p.t.Helper()
	p.until("no operation", func(r state.Reader) bool { return instances.GetInstance(r, p.id).OperationID == "" })
	ins := p.instance(p.id)
	require.NotEqual(p.t, instances.VMError, ins.VM, "%+v", ins.Fault)
	here, there := p.source, p.dest
	if ins.HostID == p.dest.id {
		here, there = p.dest, p.source
	}
	g := here.guest(p.id)
	require.NotNil(p.t, g, "no guest on %s, where the instance is %s", here.name, ins.VM)
	require.Equal(p.t, ins.Flavor.VCPUs, g.VCPUs)
	require.Equal(p.t, driver.PowerRunning, g.Power)
	if ins.VM == instances.VMResized {
		require.Equal(p.t, driver.PowerShutdown, there.guest(p.id).Power, "the old guest must be shut down")
		return
	}
	eventually(p.t, "nothing is left on "+there.name, func() bool { return there.guest(p.id) == nil })
	require.Equal(p.t, []structs.HostID{ins.HostID}, p.claims())
	for _, n := range []*node{p.source, p.dest} {
		eventually(p.t, "no disks are left on "+n.name, func() bool {
			left, err := os.ReadDir(n.scratch())
			return os.IsNotExist(err) || len(left) == 0
		})
	}
}

func (p *pair) claims() (hosts []structs.HostID) {
	for c := range instances.Claims(p.srv.Stale(), p.id) {
		hosts = append(hosts, c.HostID)
	}
	return hosts
}

func (p *pair) done(k instances.OperationKind) {
	p.t.Helper()
	op := p.finish(p.operate(p.id, k))
	require.Equal(p.t, instances.OpSucceeded, op.Status, "%s: %s", k, op.Error)
	p.settled()
}

// A resize moves the disk to another host and starts the guest there with the new flavor. It can be
// confirmed or reverted.
func TestResize(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.done(instances.OpResize)
	require.Equal(t, instances.VMResized, p.instance(p.id).VM)
	require.Equal(t, p.dest.id, p.instance(p.id).HostID)
	require.Len(t, p.claims(), 2)
	p.done(instances.OpRevertResize)
	require.Equal(t, p.source.id, p.instance(p.id).HostID)
	require.Equal(t, instances.MigrationReverted, p.migration().Status)
	p.done(instances.OpMigrate)
	p.done(instances.OpConfirmResize)
	require.Equal(t, p.dest.id, p.instance(p.id).HostID)
	require.Equal(t, instances.MigrationConfirmed, p.migration().Status)
	p.operate(p.id, instances.OpStop) // the new host accepts operations after the move
	p.untilVM(p.id, instances.VMStopped)
	p.operate(p.id, instances.OpStart)
	p.untilVM(p.id, instances.VMActive)
	p.dest.control(t, powerOff(p.id))
	p.untilVM(p.id, instances.VMStopped)
}

// A resize on the same host changes the guest in place, and a revert changes it back.
func TestResizeOnOneHost(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	w.agent(n)
	w.sameHost = true
	id := w.active(1)[0]
	for _, last := range []instances.OperationKind{instances.OpRevertResize, instances.OpConfirmResize} {
		require.Equal(t, instances.OpSucceeded, w.finish(w.operate(id, instances.OpResize)).Status)
		w.untilVM(id, instances.VMResized)
		require.Equal(t, 2, n.guest(id).VCPUs)
		require.Equal(t, driver.PowerRunning, n.guest(id).Power)
		require.EqualValues(t, 2, instances.GetHostUsage(w.srv.Stale(), n.id).Used.VCPUs)
		require.Equal(t, instances.OpSucceeded, w.finish(w.operate(id, last)).Status)
		ins := w.untilVM(id, instances.VMActive)
		require.Equal(t, ins.Flavor.VCPUs, n.guest(id).VCPUs)
		require.EqualValues(t, ins.Flavor.VCPUs, instances.GetHostUsage(w.srv.Stale(), n.id).Used.VCPUs)
		require.Equal(t, driver.PowerRunning, n.guest(id).Power)
	}
	n.script(t,
		`,"failures":[{"method":"start","kind":"unavailable","nth":1},{"method":"start","kind":"unavailable","nth":2}]`)
	w.operate(id, instances.OpDelete)
	w.untilVM(id, instances.VMDeleted)
	require.Nil(t, n.guest(id))
}

// If a resize fails on the destination, the guest continues to run on its old host.
func TestResizeFails(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"import_disks", "start"} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			p := newPair(t)
			p.dest.script(t, fmt.Sprintf(`,"failures":[{"method":%q,"kind":"invalid","message":"no"}]`, method))
			op := p.finish(p.operate(p.id, instances.OpResize))
			require.Equal(t, instances.OpFailed, op.Status)
			p.settled()
			require.Equal(t, instances.VMActive, p.instance(p.id).VM)
			require.Equal(t, p.source.id, p.instance(p.id).HostID)
			require.Equal(t, instances.MigrationError, p.migration().Status)
			// the client must receive the guest's events, although the driver has not seen the
			// newest generation
			p.source.control(t, powerOff(p.id))
			p.untilVM(p.id, instances.VMStopped)
		})
	}
}

func TestLiveMigration(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.source.script(t, `,"latency":{"live_migrate":"3s"}`)
	started := p.source.guest(p.id).StartedAt
	op := p.operate(p.id, instances.OpLiveMigrate)
	p.until("running", func(state.Reader) bool { return p.migration().Status == instances.MigrationRunning })
	eventually(t, "progress", func() bool {
		m, err := p.srv.MigrationProgress(callContext(t), p.migration())
		return instances.GetOperation(p.srv.Stale(), op).Status.Final() || err == nil && m.MemoryTotal == 64<<20 &&
			m.MemoryRemaining < m.MemoryTotal
	})
	require.Equal(t, instances.OpSucceeded, p.finish(op).Status)
	p.settled()
	require.Equal(t, p.dest.id, p.instance(p.id).HostID)
	require.Equal(t, instances.MigrationCompleted, p.migration().Status)
	require.False(t, started.IsZero())
	p.operate(p.id, instances.OpPause)
	p.untilVM(p.id, instances.VMPaused)
	require.Equal(t, instances.OpSucceeded, p.finish(p.operate(p.id, instances.OpLiveMigrate)).Status)
	ins := p.untilVM(p.id, instances.VMPaused)
	require.Equal(t, p.source.id, ins.HostID)
	require.Equal(t, driver.PowerPaused, p.source.guest(p.id).Power, "a paused guest must remain paused")
}

func TestLiveMigrationOfACrashedGuestEnds(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.dest.script(t, `,"latency":{"prepare_migration":"3s"}`)
	op := p.operate(p.id, instances.OpLiveMigrate)
	p.until("checked", func(r state.Reader) bool { return instances.GetOperation(r, op).Step == instances.StepPrepare })
	p.source.control(t, fake.Control{Action: fake.GuestCrash, Instance: string(p.id)})
	require.Equal(t, instances.OpFailed, p.finish(op).Status)
}

func (p *pair) signal(s instances.MigrationSignal) {
	p.t.Helper()
	p.until("running", func(state.Reader) bool {
		return p.migration() != nil && p.migration().Status == instances.MigrationRunning
	})
	_, err := commands.MigrationSignal.Propose(callContext(p.t), p.srv, &instances.MigrationSignalRequest{
		InstanceID: p.id, MigrationID: p.migration().ID, Signal: s,
		Statuses: []instances.MigrationStatus{instances.MigrationRunning}, Now: structs.TimeOf(time.Now())})
	require.NoError(p.t, err)
}

// A slow live migration ends at once when it is aborted or forced, even if the source's client was
// killed before it received the request.
func TestLiveMigrationSignals(t *testing.T) {
	t.Parallel()
	for _, signal := range []instances.MigrationSignal{instances.SignalAbort, instances.SignalForceComplete} {
		for _, crash := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/crash=%v", signal, crash), func(t *testing.T) {
				t.Parallel()
				p := newPair(t)
				p.source.script(t, `,"latency":{"live_migrate":"1h"}`)
				op := p.operate(p.id, instances.OpLiveMigrate)
				if crash {
					p.until("running", func(state.Reader) bool {
						return p.migration().Status == instances.MigrationRunning
					})
					p.agents[p.source].close(false)
				}
				p.signal(signal)
				if crash {
					p.agents[p.source] = p.agentOver(p.wires[p.source], p.source)
				}
				end := p.finish(op)
				p.settled()
				if signal == instances.SignalAbort {
					require.Equal(t, instances.OpFailed, end.Status)
					require.Equal(t, instances.MigrationCancelled, p.migration().Status)
					require.Equal(t, p.source.id, p.instance(p.id).HostID)
					return
				}
				require.Equal(t, instances.OpSucceeded, end.Status, end.Error)
				require.Equal(t, p.dest.id, p.instance(p.id).HostID)
			})
		}
	}
}

// If the client of either host is killed during any step, before or after the driver has executed
// it, the operation still ends and exactly one guest runs.
func TestClientDiesWhileMoving(t *testing.T) {
	t.Parallel()
	for _, one := range []struct {
		kind   instances.OperationKind
		method string
		onDest bool
	}{
		{instances.OpResize, "stop", false}, {instances.OpResize, "export", false},
		{instances.OpResize, "import", true}, {instances.OpResize, "start", true},
		{instances.OpLiveMigrate, "check-destination", true}, {instances.OpLiveMigrate, "prepare", true},
		{instances.OpLiveMigrate, "arrive", true},
		{instances.OpConfirmResize, "destroy", false}, {instances.OpRevertResize, "destroy", true},
		{instances.OpRevertResize, "start", false},
	} {
		for _, after := range []bool{false, true} {
			for _, other := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/after=%v/other=%v", one.kind, one.method, after, other), func(t *testing.T) {
					t.Parallel()
					p := newPair(t)
					if one.kind == instances.OpConfirmResize || one.kind == instances.OpRevertResize {
						p.done(instances.OpResize)
					}
					where, dies := p.source, p.source
					if one.onDest {
						where = p.dest
					}
					if one.onDest != other {
						dies = p.dest
					}
					g := where.drv.hold(one.method, after)
					op := p.operate(p.id, one.kind)
					testwait.Receive(t, g.entered)
					if dies != where {
						p.crash(dies)
						where.drv.release(one.method)
					} else {
						p.agents[dies].close(false)
						where.drv.release(one.method)
						p.agents[dies] = p.agentOver(p.wires[dies], dies)
					}
					end := p.finish(op)
					require.Equal(t, instances.OpSucceeded, end.Status, end.Error)
					p.settled()
				})
			}
		}
	}
}

// If a host is lost during a move, the other one continues alone, or the instance remains where it
// was.
func TestHostLostWhileMoving(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	for _, one := range []struct {
		kind   instances.OperationKind
		method string
		onDest bool
		vm     instances.VMState
	}{
		{instances.OpResize, "import", true, instances.VMActive},
		{instances.OpResize, "start", true, instances.VMActive},
		{instances.OpLiveMigrate, "prepare", true, instances.VMActive},
	} {
		t.Run(fmt.Sprintf("%s/%s", one.kind, one.method), func(t *testing.T) {
			t.Parallel()
			p := newPairIn(newWorld(t, shortLease))
			g := p.dest.drv.hold(one.method, false)
			op := p.operate(p.id, one.kind)
			testwait.Receive(t, g.entered)
			p.wires[p.dest].cut()
			p.untilHost(p.dest, instances.HostDown)
			end := p.finish(op)
			require.Equal(t, instances.OpFailed, end.Status)
			ins := p.untilVM(p.id, one.vm)
			require.Equal(t, p.source.id, ins.HostID)
			require.Equal(t, driver.PowerRunning, p.source.guest(p.id).Power)
			p.dest.drv.release(one.method)
			p.wires[p.dest].heal()
			p.untilHost(p.dest, instances.HostUp)
			p.settled()
		})
	}
}

// An instance that is deleted during a move leaves no guest and no disks on either host.
func TestDeleteWhileMoving(t *testing.T) {
	t.Parallel()
	for _, one := range []struct {
		kind   instances.OperationKind
		method string
	}{{instances.OpResize, "import"}, {instances.OpResize, "start"}, {instances.OpLiveMigrate, "prepare"},
		{instances.OpLiveMigrate, "arrive"}} {
		t.Run(fmt.Sprintf("%s/%s", one.kind, one.method), func(t *testing.T) {
			t.Parallel()
			p := newPair(t)
			g := p.dest.drv.hold(one.method, false)
			p.operate(p.id, one.kind)
			testwait.Receive(t, g.entered)
			p.operate(p.id, instances.OpDelete)
			p.dest.drv.release(one.method)
			p.untilVM(p.id, instances.VMDeleted)
			require.Empty(t, p.claims())
			for _, n := range []*node{p.source, p.dest} {
				eventually(t, "no guest on "+n.name, func() bool { return n.guest(p.id) == nil })
				eventually(t, "no disks on "+n.name, func() bool {
					left, err := os.ReadDir(n.scratch())
					return os.IsNotExist(err) || len(left) == 0
				})
			}
		})
	}
}

// An instance of a host that is down is rebuilt on another one. When the host returns, it keeps the old
// guest switched off, and the migration is complete.
func TestEvacuate(t *testing.T) {
	t.Parallel()
	p := newPairIn(newWorld(t, shortLease))
	_, err := commands.OperationCreate.Propose(context.Background(), p.srv, &instances.OperationCreateRequest{Now: 1,
		Operation: instances.Operation{ID: "e", InstanceID: p.id, Kind: instances.OpEvacuate}})
	require.ErrorContains(t, err, "is still in use")
	p.agents[p.source].close(false)
	p.confirmOff(p.source)
	require.Equal(t, instances.OpSucceeded, p.finish(p.operate(p.id, instances.OpEvacuate)).Status)
	ins := p.untilVM(p.id, instances.VMActive)
	require.Equal(t, p.dest.id, ins.HostID)
	require.Equal(t, instances.MigrationDone, p.migration().Status)
	require.NotNil(t, p.source.guest(p.id), "the old guest must remain while its host is unreachable")
	p.agents[p.source] = p.agentOver(p.wires[p.source], p.source)
	p.until("completed", func(state.Reader) bool { return p.migration().Status == instances.MigrationCompleted })
	require.Equal(t, driver.PowerShutdown, p.source.guest(p.id).Power)

	kept := instances.GetOrphan(p.srv.Stale(), p.id, p.source.id).Kept
	_, err = commands.KeptRemove.Propose(callContext(t), p.srv, &commands.KeptRemoveRequest{ID: kept.ID})
	require.NoError(t, err)
	p.settled()
	p.until("no kept disks", func(r state.Reader) bool { return instances.GetKeptOrphan(r, kept.ID) == nil })
}

func powerOff(id structs.InstanceID) fake.Control {
	return fake.Control{Action: fake.GuestPowerOff, Instance: string(id)}
}

// A migration records the power of the guest, but leaves the instance active.
func TestGuestThatArrivedOffMakesInstanceStopped(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	source, dest := newNode(t, "a"), newNode(t, "b")
	w.agent(source)
	id := w.active(1)[0]
	a := w.agent(dest)
	arrive := dest.drv.hold("arrive", true)
	op := w.operate(id, instances.OpLiveMigrate)
	testwait.Receive(t, arrive.entered)
	dest.power(t, false) // without an event
	dest.power(t, true)
	dest.drv.release("arrive")
	require.Equal(t, instances.OpSucceeded, w.finish(op).Status)
	eventually(t, "the instance is stopped", func() bool {
		a.hosts[dest.id].wantReconcile()
		return w.instance(id).VM == instances.VMStopped
	})
}

// The source's disk was replaced while the resize waited, and nothing has told the cluster.
func TestRevertKeepsNewGuestIfOldOneIsGone(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.done(instances.OpResize)
	require.NoError(t, p.source.drv.Destroy(callContext(t), &driver.DestroyRequest{DestroyDisks: true,
		InstanceRef: driver.InstanceRef{InstanceID: string(p.id), Generation: p.instance(p.id).Generation}}))
	op := p.finish(p.operate(p.id, instances.OpRevertResize))
	require.Contains(t, op.Error, "the other guest was kept")
	require.Equal(t, driver.PowerRunning, p.dest.guest(p.id).Power)
	p.done(instances.OpConfirmResize)
}

func TestRevertKeepsNewGuestIfOldOneIsDamaged(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.done(instances.OpResize)
	p.source.drv.damaged.Store(true)
	require.Contains(t, p.finish(p.operate(p.id, instances.OpRevertResize)).Error, "is damaged: no disk")
	require.Equal(t, driver.PowerRunning, p.dest.guest(p.id).Power)
}

func TestResetOfResizeRemovesOldGuestOnceNewOneIsReported(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.done(instances.OpResize)
	_, err := commands.InstanceReset.Propose(callContext(t), p.srv, &instances.InstanceResetRequest{
		ID: p.id, VM: instances.VMActive})
	require.NoError(t, err)
	p.settled()
	p.until("no orphan", func(r state.Reader) bool { return instances.GetOrphan(r, p.id, p.source.id) == nil })
}
