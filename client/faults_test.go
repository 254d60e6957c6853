package client

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Changes of guests that no operation caused reach the state at once.
func TestGuestsActAlone(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	w.agent(n)
	ids := w.active(4)
	off, crashed, removed := ids[0], ids[1], ids[2]
	n.control(t, fake.Control{Action: fake.GuestPowerOff, Instance: string(off)})
	require.Equal(t, instances.PowerShutdown, w.untilVM(off, instances.VMStopped).Power)
	n.control(t, fake.Control{Action: fake.GuestPowerOn, Instance: string(off)})
	require.Equal(t, instances.PowerRunning, w.untilVM(off, instances.VMActive).Power)
	n.control(t, fake.Control{Action: fake.GuestCrash, Instance: string(crashed)})
	require.Equal(t, instances.PowerCrashed, w.untilVM(crashed, instances.VMStopped).Power)
	n.control(t, fake.Control{Action: fake.GuestRemove, Instance: string(removed)})
	require.Equal(t, instances.PowerNoState, w.untilVM(removed, instances.VMStopped).Power)
	require.Equal(t, instances.VMActive, w.instance(ids[3]).VM)
	for _, id := range ids { // all instances can be deleted afterwards
		w.operate(id, instances.OpDelete)
		w.untilVM(id, instances.VMDeleted)
	}
}

// A host without power gets no new instances, and the refusal says why. After its return, its
// instances are known to be shut down.
func TestHostPowerLoss(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	w.agent(n)
	ids := w.active(2)
	n.power(t, false)
	w.until("an unhealthy driver", func(r state.Reader) bool { return !instances.GetHost(r, n.id).DriverHealthy })
	require.Contains(t, w.host(n).DriverHealth, "lost power")
	ok, _ := w.host(n).Schedulable()
	require.False(t, ok)
	n.power(t, true)
	w.until("a healthy driver", func(r state.Reader) bool { return instances.GetHost(r, n.id).DriverHealthy })
	for _, id := range ids {
		require.Equal(t, instances.PowerShutdown, w.untilVM(id, instances.VMStopped).Power)
		w.operate(id, instances.OpStart)
		w.untilVM(id, instances.VMActive)
	}
}

// A host with an unhealthy driver gets no instances. The user sees that no host is available, and
// operators see the reason.
func TestDriverHealth(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	w.agent(n)
	w.untilHost(n, instances.HostUp)
	n.control(t, fake.Control{Action: fake.HostHealth, Description: "libvirtd does not answer"})
	w.until("an unhealthy driver", func(r state.Reader) bool { return !instances.GetHost(r, n.id).DriverHealthy })
	require.Equal(t, "libvirtd does not answer", w.host(n).DriverHealth)
	require.Equal(t, instances.HostUp, w.host(n).Status, "the host must be up, because its client is running")
	ins := w.untilVM(w.create(1)[0], instances.VMError)
	require.Contains(t, ins.Fault.Message, "No valid host was found")
	require.Contains(t, ins.Fault.Message, "driver")
	n.control(t, fake.Control{Action: fake.HostHealth, Healthy: true})
	w.until("a healthy driver", func(r state.Reader) bool { return instances.GetHost(r, n.id).DriverHealthy })
	w.active(1)
}

// A host whose driver has never worked is registered all the same, so that operators can see the
// reason.
func TestDriverThatNeverWorked(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	n.drv.hold("capabilities", false) // like calls of drivermanager, which wait while the plugin is not running
	n.control(t, fake.Control{Action: fake.HostHealth, Description: "no such program"})
	w.agent(n)
	h := w.untilHost(n, instances.HostUp)
	require.False(t, h.DriverHealthy)
	require.Equal(t, "no such program", h.DriverHealth)
	n.drv.release("capabilities")
	n.control(t, fake.Control{Action: fake.HostHealth, Healthy: true})
	w.until("traits", func(r state.Reader) bool {
		return len(instances.GetHost(r, n.id).Traits) > 0 && instances.GetHost(r, n.id).DriverHealthy
	})
	w.active(1)
}

// A driver that hangs in List does not keep the host from reporting that it is unhealthy.
func TestHungDriverDoesNotHideHealth(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	list := n.drv.hold("list", false)
	w.agent(n)
	w.untilHost(n, instances.HostUp)
	testwait.Receive(t, list.entered)
	n.control(t, fake.Control{Action: fake.HostHealth, Description: "hung"})
	w.until("an unhealthy driver", func(r state.Reader) bool { return !instances.GetHost(r, n.id).DriverHealthy })
	n.drv.release("list")
}

// A reconciliation destroys the guests of instances that were deleted in the meantime, and ignores
// guests that the cluster does not know.
func TestDeletedWhileAway(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	w := newWorld(t, shortLease)
	n := newNode(t, "a")
	a := w.agent(n)
	ids := w.active(3)
	kept, gone, vanished := ids[0], ids[1], ids[2]
	stranger := nomadlike.NewUUID()
	_, err := n.drv.Driver.Create(callContext(t), &driver.InstanceSpec{
		InstanceRef: driver.InstanceRef{InstanceID: stranger, Generation: 1}, VCPUs: 1, MemoryMiB: 1, PowerOn: true})
	require.NoError(t, err)
	a.close(false)
	w.untilHost(n, instances.HostDown)
	for _, id := range ids[1:] {
		w.operate(id, instances.OpDelete)
		require.True(t, w.untilVM(id, instances.VMDeleted).Cleanup)
	}
	require.NotNil(t, n.guest(gone), "the guest cannot be destroyed while its host is down")
	n.control(t, fake.Control{Action: fake.GuestRemove, Instance: string(vanished)})

	a = w.agent(n)
	for _, id := range ids[1:] {
		w.until("cleanup done", func(r state.Reader) bool { return !instances.GetInstance(r, id).Cleanup })
		require.Nil(t, n.guest(id))
	}
	require.Equal(t, driver.PowerRunning, n.guest(kept).Power)
	require.Equal(t, instances.VMActive, w.instance(kept).VM)
	require.Equal(t, driver.PowerRunning, n.guest(structs.InstanceID(stranger)).Power,
		"an unknown guest must not change")
	a.hosts[n.id].wantReconcile()
	a.quiet()
	require.Equal(t, 1, a.log.count("guest that the cluster does not know"))
	require.Positive(t, a.log.count(stranger))
}

// After the restore of an older backup, the state can say that an instance was deleted or is on
// another host while its guest here has a higher generation. Neither a reconciliation nor an
// operation may destroy such a guest.
func TestNewerGuestsAreKept(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	w := newWorld(t, shortLease)
	n, other := newNode(t, "a"), newNode(t, "b")
	a := w.agent(n)
	ids := w.active(4)
	deleted, moved, vanished, operated := ids[0], ids[1], ids[2], ids[3]
	for _, id := range ids {
		require.NoError(t, n.drv.Driver.Start(callContext(t), &driver.InstanceRef{
			InstanceID: string(id), OperationID: "later", Generation: 7}))
		require.EqualValues(t, 7, n.guest(id).Generation)
	}
	a.close(false)
	w.confirmOff(n)
	w.agentOver(anotherWire(t, w), other)
	w.untilHost(other, instances.HostUp)
	w.operate(deleted, instances.OpDelete)
	w.operate(vanished, instances.OpDelete)
	require.Equal(t, instances.OpSucceeded, w.finish(w.operate(moved, instances.OpEvacuate)).Status)
	n.control(t, fake.Control{Action: fake.GuestRemove, Instance: string(vanished)})

	a = w.agent(n)
	w.until("cleanup of what is gone", func(r state.Reader) bool { return !instances.GetInstance(r, vanished).Cleanup })
	a.quiet()
	for _, id := range []structs.InstanceID{deleted, moved} {
		require.Equal(t, driver.PowerRunning, n.guest(id).Power)
		require.Positive(t, a.log.count(fmt.Sprintf("host=a instance_id=%s guest_generation=7 state_generation=%d", id,
			w.instance(id).Generation)))
	}

	require.NoError(t, a.hosts[n.id].destroyLeftover(callContext(t), instances.Guest{
		InstanceID: operated, Generation: 1},
		nil))
	require.Equal(t, driver.PowerRunning, n.guest(operated).Power)
	op := w.finish(w.operate(operated, instances.OpDelete))
	require.Equal(t, instances.OpFailed, op.Status)
	require.Contains(t, op.Error, "generation 1 is stale")
	require.Equal(t, driver.PowerRunning, n.guest(operated).Power)
}

// If a host is lost before it has reported a finished build, the instance is built on another host,
// and the guest on the old host is destroyed later.
func TestMovedWhileAway(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	w := newWorld(t, shortLease)
	first, second := newNode(t, "a"), newNode(t, "b")
	a := w.agent(first)
	w.untilHost(first, instances.HostUp)
	create := first.drv.hold("create", true)
	id := w.create(1)[0]
	require.Equal(t, string(id), testwait.Receive(t, create.entered))
	w.agent(second)
	w.untilHost(second, instances.HostUp)
	a.close(false)
	first.drv.renew("create")
	ins := w.untilVM(id, instances.VMActive)
	require.Equal(t, second.id, ins.HostID)
	require.NotNil(t, first.guest(id))

	w.agent(first)
	eventually(t, "the old guest's end", func() bool { return first.guest(id) == nil })
	require.Equal(t, driver.PowerRunning, second.guest(id).Power)
	require.Equal(t, instances.VMActive, w.instance(id).VM)
}

// A guest whose definition the hypervisor has lost is recovered from its disks. If the disks are
// gone, too, the instance is reported as missing.
func TestLostDefinition(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	a := w.agent(n)
	ids := w.active(2)
	lost, gone := ids[0], ids[1]
	for i, id := range ids {
		require.NoError(t, n.drv.Driver.Destroy(callContext(t), &driver.DestroyRequest{
			InstanceRef: driver.InstanceRef{InstanceID: string(id), Generation: 1}, DestroyDisks: i == 1}))
	}
	require.Nil(t, n.guest(lost))
	a.hosts[n.id].Restarted()
	require.Equal(t, instances.PowerShutdown, w.untilVM(lost, instances.VMStopped).Power)
	require.NotNil(t, n.guest(lost))
	require.Equal(t, instances.PowerNoState, w.untilVM(gone, instances.VMStopped).Power)
	w.operate(lost, instances.OpStart)
	w.untilVM(lost, instances.VMActive)
	op := w.finish(w.operate(gone, instances.OpStart))
	require.Equal(t, instances.OpFailed, op.Status)
	require.Contains(t, op.Error, "not on this host")
}

// After a restore, an instance can name volumes that were deleted together with its guest.
func TestGuestIsMissingThoughItsVolumeIsLost(t *testing.T) {
	t.Parallel()
	w, n := steadyWorld(t), newNode(t, "a")
	h := w.agent(n).hosts[n.id]
	w.front.mu.Lock()
	w.front.connections = map[structs.AttachmentID]volumes.ConnectionInfo{"keyless": {RBD: &volumes.RBDInfo{User: "u"}}}
	w.front.mu.Unlock()
	for _, disk := range []volumes.GuestDisk{{NoData: true}, {NoData: true, BootIndex: -1}, {External: "keyless"}} {
		id := w.active(1)[0]
		work := instances.Work{Instance: w.instance(id), Volumes: []volumes.GuestDisk{disk}, FromBackup: true}
		require.Error(t, h.reconcileOne(callContext(t), work, nil, nil), "the list was outdated")
		require.Equal(t, instances.VMActive, w.instance(id).VM)

		require.NoError(t, n.drv.Driver.Destroy(callContext(t), &driver.DestroyRequest{
			InstanceRef: driver.InstanceRef{InstanceID: string(id), Generation: 1}, DestroyDisks: true}))
		work.FromBackup = false
		require.Error(t, h.reconcileOne(callContext(t), work, nil, nil), "without a restore it is tried again")
		work.FromBackup = true
		err := h.reconcileOne(callContext(t), work, nil, nil)
		require.Equal(t, disk.NoData, err == nil, "only lost data ends the retries: %v", err)
		require.Equal(t, instances.PowerNoState, w.untilVM(id, instances.VMStopped).Power)
	}
}

// The list of guests can be outdated when the cluster answers. Changes in between must not be
// reverted.
func TestReconcileWithOldList(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	a := w.agent(n)
	ids := w.active(2)
	list := n.drv.hold("list", true)
	a.hosts[n.id].Restarted()
	testwait.Receive(t, list.entered) // the list contains both guests as running
	w.operate(ids[0], instances.OpStop)
	w.untilVM(ids[0], instances.VMStopped)
	w.operate(ids[1], instances.OpDelete)
	w.untilVM(ids[1], instances.VMDeleted)
	made := w.active(1)[0]
	syncs := w.front.count("Host.Reconcile")
	n.drv.release("list")
	eventually(t, "reconciliation", func() bool { return w.front.count("Host.Reconcile") > syncs })
	a.quiet()
	require.Equal(t, instances.VMStopped, w.instance(ids[0]).VM)
	require.Equal(t, instances.VMActive, w.instance(made).VM)
}

// quiet waits until the agent's hosts have reconciled and sent all reports.
func (a *agent) quiet() {
	a.w.t.Helper()
	eventually(a.w.t, "quiet", func() bool {
		for _, h := range a.hosts {
			h.mu.Lock()
			busy := h.reconcile || h.register || h.reconciling
			h.mu.Unlock()
			if busy || h.out.pending() > 0 {
				return false
			}
		}
		return true
	})
}

// A disconnected client keeps its guests running. After its lease has ended, builds move to other
// hosts, and operations on its instances are refused with a reason. After the connection returns,
// the client cancels work that no longer belongs to it and continues the rest.
func TestCutOff(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	w := newWorld(t, shortLease)
	first, second := newNode(t, "a"), newNode(t, "b")
	a := w.agent(first)
	w.untilHost(first, instances.HostUp)
	ids := w.active(3)
	kept, deleted, stopping := ids[0], ids[1], ids[2]
	create, stop := first.drv.hold("create", false), first.drv.hold("stop", false)
	building := w.create(1)[0]
	require.Equal(t, string(building), testwait.Receive(t, create.entered))
	op := w.operate(stopping, instances.OpStop)
	require.Equal(t, string(stopping), testwait.Receive(t, stop.entered))

	w.agentOver(anotherWire(t, w), second)
	w.wire.cut()
	h := w.untilHost(first, instances.HostDown)
	require.Contains(t, h.StatusReason, "did not renew its lease")
	require.Equal(t, driver.PowerRunning, first.guest(kept).Power)
	ins := w.untilVM(building, instances.VMActive)
	require.Equal(t, second.id, ins.HostID)
	require.Equal(t, instances.OpFailed, w.finish(op).Status)
	require.Contains(t, w.finish(op).Error, "host a is down")
	_, err := commands.OperationCreate.Propose(callContext(t), w.srv, &instances.OperationCreateRequest{
		Operation: instances.Operation{ID: "x", InstanceID: kept, Kind: instances.OpStop}})
	require.ErrorContains(t, err, "its host is down")
	w.operate(deleted, instances.OpDelete)
	w.untilVM(deleted, instances.VMDeleted)
	require.NotNil(t, first.guest(deleted))
	select {
	case <-stop.cancelled:
		t.Fatal("the client cannot have received the end of the operation yet")
	default:
	}

	w.wire.heal()
	w.untilHost(first, instances.HostUp)
	require.EqualValues(t, 1, w.host(first).Epoch, "the client must keep its epoch")
	require.Equal(t, string(building), testwait.Receive(t, create.cancelled),
		"the build must be canceled, because it has moved to another host")
	require.Equal(t, string(stopping), testwait.Receive(t, stop.cancelled),
		"the operation must be canceled, because it has ended in the state")
	w.until("cleanup done", func(r state.Reader) bool { return !instances.GetInstance(r, deleted).Cleanup })
	require.Nil(t, first.guest(deleted))
	first.drv.renew("create")
	first.drv.renew("stop")
	a.quiet()
	require.Nil(t, first.guest(building))
	require.Equal(t, driver.PowerRunning, second.guest(building).Power)
	require.Equal(t, instances.VMActive, w.instance(kept).VM)
	require.Equal(t, instances.VMActive, w.instance(stopping).VM)
	w.operate(kept, instances.OpStop)
	w.untilVM(kept, instances.VMStopped)
	w.operate(stopping, instances.OpStop)
	w.untilVM(stopping, instances.VMStopped)
}

// If there is no other host, the build fails and the user sees the reason.
func TestCutOffAlone(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	w := newWorld(t, shortLease)
	n := newNode(t, "a")
	a := w.agent(n)
	w.untilHost(n, instances.HostUp)
	create := n.drv.hold("create", true)
	id := w.create(1)[0]
	testwait.Receive(t, create.entered)
	w.wire.cut()
	ins := w.untilVM(id, instances.VMError)
	require.Contains(t, ins.Fault.Message, "No valid host was found")
	require.Contains(t, ins.Fault.Message, "host a is down")
	w.wire.heal()
	w.untilHost(n, instances.HostUp)
	testwait.Receive(t, create.cancelled)
	n.drv.renew("create")
	eventually(t, "the leftover's end", func() bool { return n.guest(id) == nil })
	a.quiet()
	w.operate(id, instances.OpDelete)
	w.untilVM(id, instances.VMDeleted)
	w.active(1)
}

// A disconnection that is shorter than the lease has no effect.
func TestShortCut(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	w.agent(n)
	before := w.untilHost(n, instances.HostUp)
	for range 3 {
		w.wire.cut()
		id := w.create(1)[0]
		w.until("placed", func(r state.Reader) bool { return instances.GetInstance(r, id).HostID != "" })
		w.wire.heal()
		w.untilVM(id, instances.VMActive)
	}
	require.Equal(t, before.StatusAt, w.host(n).StatusAt)
}

// Results that could not be delivered while the server was down are delivered after its return, and
// count once.
func TestServerRestarts(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	a := w.agent(n)
	stopped := w.active(1)[0]
	create, stop := n.drv.hold("create", false), n.drv.hold("stop", false)
	ids := w.create(20)
	for range ids {
		testwait.Receive(t, create.entered)
	}
	op := w.operate(stopped, instances.OpStop)
	testwait.Receive(t, stop.entered)
	w.front.refuses("Host.Report", structs.Errorf(structs.KindUnavailable, "scripted"))
	n.drv.release("create")
	n.drv.release("stop")
	eventually(t, "all guests", func() bool {
		for _, id := range ids {
			if n.guest(id) == nil {
				return false
			}
		}
		return true
	})
	w.stop()
	// an observation that must wait, too
	n.control(t, fake.Control{Action: fake.GuestPowerOff, Instance: string(ids[0])})
	w.start()
	w.front.refuses("Host.Report", nil)
	for _, id := range ids[1:] {
		ins := w.untilVM(id, instances.VMActive)
		for op := range instances.OperationsOfInstance(w.srv.Stale(), ins.ID) {
			require.Equal(t, instances.OpSucceeded, op.Status)
			require.Len(t, op.History, 3, "each step is recorded once")
			for _, s := range op.History {
				require.Empty(t, s.Error)
			}
		}
	}
	w.untilVM(ids[0], instances.VMStopped)
	require.Equal(t, instances.OpSucceeded, w.finish(op).Status)
	require.Len(t, w.finish(op).History, 1)
	a.quiet()
	require.Equal(t, 21, n.drv.count("create"))
	require.Equal(t, 1, n.drv.count("stop"))
	require.EqualValues(t, 1, w.host(n).Epoch)
}

// Collected reports are split into messages with a limited number of elements and a limited size.
func TestReportsAreSplit(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	w := steadyWorld(t)
	n := newNode(t, "a")
	a := w.agent(n)
	w.untilHost(n, instances.HostUp)
	a.quiet()
	h := a.hosts[n.id]
	outcome := func(i int, text string) instances.Outcome {
		return instances.Outcome{OperationID: "nobody's", Attempt: i, Error: text}
	}
	w.front.refuses("Host.Report", structs.Errorf(structs.KindUnavailable, "scripted"))
	for i := range 5000 { // more than any buffer; the reporting code must not block
		h.report(outcome(i, ""))
	}
	refused := w.front.count("Host.Report")
	w.front.refuses("Host.Report", nil)
	a.quiet()
	next := 0
	for _, r := range requests[instances.OperationReportRequest](w.front, "Host.Report")[refused:] {
		require.LessOrEqual(t, len(r.Outcomes), maxReport)
		for _, o := range r.Outcomes {
			if o.Attempt >= next { // the first message may have been refused and sent again
				require.Equal(t, next, o.Attempt, "reports must arrive in order and completely")
				next++
			}
		}
	}
	require.Equal(t, 5000, next)

	large := strings.Repeat("x", 100<<10)
	for i := range 40 { // 4 MiB, more than a log entry may have
		h.report(outcome(i, large))
	}
	h.report(outcome(40, strings.Repeat("x", 3<<20))) // too large even alone, so it is dropped
	h.report(outcome(41, ""))
	a.quiet()
	w.active(1)
	require.Positive(t, a.log.count("report too large"))
}

// A report that is refused because of a newer session leads to a new registration. Open operations
// are then delivered again, and their results are reported again.
func TestConflictRegistersAgain(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	w.agent(n)
	w.untilHost(n, instances.HostUp)
	create := n.drv.hold("create", false)
	id := w.create(1)[0]
	testwait.Receive(t, create.entered)
	late := *w.host(n)
	late.Session = "of the process before"
	_, err := w.rpc.CallLocal(callContext(t), "Host.Register", &instances.HostRegisterRequest{Host: late})
	require.NoError(t, err)
	n.drv.release("create")
	w.untilVM(id, instances.VMActive)
	require.EqualValues(t, 3, w.host(n).Epoch)
	require.Equal(t, 1, n.drv.count("create"), "the result must be reported again without repeating the work")
}

// If the driver hangs until the deadline of a step, its call is canceled and the next attempt
// starts.
func TestDriverHangs(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	a := w.agent(n)
	running := w.active(1)[0]
	create := n.drv.hold("create", false)
	id := w.create(1)[0]
	require.Equal(t, string(id), testwait.Receive(t, create.entered))
	n.drv.renew("create")
	w.expire(id)
	require.Equal(t, string(id), testwait.Receive(t, create.cancelled))
	w.untilVM(id, instances.VMActive)

	stop := n.drv.hold("stop", false)
	op := w.operate(running, instances.OpStop)
	testwait.Receive(t, stop.entered)
	w.expire(running)
	require.Equal(t, string(running), testwait.Receive(t, stop.cancelled))
	testwait.Receive(t, stop.entered)
	w.expire(running)
	got := w.finish(op)
	require.Equal(t, instances.OpFailed, got.Status)
	require.Contains(t, got.Error, "took longer")
	a.hosts[n.id].Restarted() // the runner has its own deadline, see its tests
	require.Equal(t, string(running), testwait.Receive(t, stop.cancelled))
	eventually(t, "the end of the step", func() bool { return !a.hosts[n.id].runner.Busy(running) })
	a.quiet()
	require.Equal(t, instances.VMActive, w.instance(running).VM)
	n.drv.renew("stop")
	w.operate(running, instances.OpStop)
	w.untilVM(running, instances.VMStopped)
}

// expire ends the current attempt of the instance's operation, as the leader does after the
// deadline.
func (w *world) expire(id structs.InstanceID) {
	w.t.Helper()
	var op *instances.Operation
	w.until("begin of the attempt", func(r state.Reader) bool {
		op = instances.GetOperation(r, instances.GetInstance(r, id).OperationID)
		return op != nil && op.Step != instances.StepImage && op.Step != instances.StepPlace
	})
	_, err := commands.OperationReport.Propose(callContext(w.t), w.srv, &instances.OperationReportRequest{
		Now: structs.TimeOf(time.Now()), Outcomes: []instances.Outcome{{OperationID: op.ID,
			Step: op.Step, Attempt: op.Attempt, Generation: op.Generation, Error: "the step took longer than it may",
			ErrorKind: structs.KindTimeout, Retryable: true}}})
	require.NoError(w.t, err)
}

// A failed change of the power state may have had an effect, so the client inspects the guest and
// reports its real state.
func TestLostAnswer(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	w.agent(n)
	id := w.active(1)[0]
	n.control(t, fake.Control{Action: fake.SetScript, Script: fake.Script{
		Failures: []fake.Failure{{When: fake.When{Method: "stop", Point: "after"}, Kind: driver.KindConflict,
			Message: "odd"}}}})
	require.Equal(t, instances.OpFailed, w.finish(w.operate(id, instances.OpStop)).Status)
	require.Equal(t, driver.PowerShutdown, n.guest(id).Power)
	w.untilVM(id, instances.VMStopped)
}

// Reports arrive in their original order. An observation from before an operation must not arrive
// after the operation's end.
func TestOrderOfReports(t *testing.T) {
	t.Parallel()
	w := steadyWorld(t)
	n := newNode(t, "a")
	a := w.agent(n)
	id := w.active(1)[0]
	a.quiet()
	// An observation and the result of an operation wait while the server is unreachable.
	w.front.refuses("Host.Sync", structs.Errorf(structs.KindUnavailable, "scripted"))
	h := a.hosts[n.id]
	other := w.active(1)[0]
	// keeps the reporter
	h.observe(instances.InstanceSync{InstanceID: other, Generation: 1, Power: instances.PowerRunning})
	eventually(t, "it waits", func() bool { return w.front.count("Host.Sync") > 0 })
	h.observe(instances.InstanceSync{InstanceID: id, Generation: 1, Power: instances.PowerRunning})
	op := w.operate(id, instances.OpStop)
	eventually(t, "stopped", func() bool { return n.guest(id).Power == driver.PowerShutdown && !h.runner.Busy(id) })
	w.front.refuses("Host.Sync", nil)
	require.Equal(t, instances.OpSucceeded, w.finish(op).Status)
	h.observe(instances.InstanceSync{InstanceID: "the last word", Power: instances.PowerRunning})
	eventually(t, "the last word", func() bool {
		all := requests[instances.InstanceSyncRequest](w.front, "Host.Sync")
		syncs := all[len(all)-1].Syncs
		return syncs[len(syncs)-1].InstanceID == "the last word"
	})
	a.quiet()
	require.Equal(t, instances.VMStopped, w.instance(id).VM)
}
