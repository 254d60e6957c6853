// Package coretest implements the cluster core in one process, without Raft, gossip or disks, for
// tests of the services. It applies commands with the real state machine. Core.Drive acts as the
// scheduler and the hosts.
package coretest

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// Core implements nomadlike.Core. The exported fields must be set before use; those that are
// functions answer the method of the same purpose.
type Core struct {
	BlobStore nomadlike.Blobs
	Console   func(ins *instances.Instance, lines int) ([]byte, error)
	Measure   func(ins *instances.Instance) (*instances.Diagnostics, error)
	Endpoint  func(ins *instances.Instance, kind string) (*instances.ConsoleEndpoint, error)
	Moving    func(m *instances.Migration) (*instances.MigrationProgress, error)
	Hold      func(op *instances.Operation) bool // Drive leaves the operations alone for which Hold returns true
	Clock     func() time.Time                   // default time.Now
	Guard     *clock.Guard                       // the result of WallClock; the default trusts Clock
	Info      nomadlike.ClusterInfo
	Agents    []nomadlike.Member
	HostCalls HostCalls
	Unready   error // the result of Synced and Health
	CutOff    error // the result of AwaitIdentities
	// Removable, if set, returns an error to refuse the removal of a Raft peer.
	Removable func(id structs.ServerID, force bool) error

	mu      sync.Mutex // guards index and Info
	index   uint64
	store   *state.Store
	events  *event.Broker
	changes *event.Broker
	lag     atomic.Pointer[state.Reader] // result of Stale; nil for the newest state
	readErr atomic.Pointer[error]

	recorder fsmtest.Recorder
	history  []state.Change // since the first Checkpoint
	records  bool           // whether commits are added to history
}

// keptEvents is the length of the history of events.
const keptEvents = 4096

// New returns an empty core with the format of a new cluster.
func New() *Core {
	events, changes := nomadlike.EventConfig(), event.Config{MinEvents: keptEvents, MaxEvents: keptEvents}
	events.MinEvents, events.MaxEvents = keptEvents, keptEvents
	for _, name := range state.TableNames() {
		changes.Topics = append(changes.Topics, event.Topic{Table: name})
	}
	c := &Core{store: state.NewStore(), events: event.NewBroker(events), changes: event.NewBroker(changes)}
	c.store.OnCommit(c.changes.Publish)
	c.store.OnCommit(c.events.Publish)
	c.store.OnCommit(c.record)
	// FormatRaise accepts every format, so there is no error to handle.
	_, _ = settings.FormatRaise.Propose(context.Background(), c,
		&settings.FormatRaiseRequest{Format: fsm.FormatCurrent})
	return c
}

// Propose applies a command at once.
func (c *Core) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	if err := ctx.Err(); err != nil {
		return 0, nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index++
	tx := c.store.Begin(c.index)
	entry := fsm.EncodeEntry([]fsm.Item{{Type: typ, Body: body}})
	c.recorder.Add(c.index, entry)
	r := fsm.Apply(tx, c.index, entry)
	tx.Commit()
	return r[0].Index, r[0].Value, r[0].Err
}

// Read returns the newest state and ends the effect of Lag.
func (c *Core) Read(ctx context.Context) (state.Reader, error) {
	if b := fsm.BatchOf(ctx); b != nil {
		return b.State(), nil
	}
	if err := c.readErr.Load(); err != nil {
		return nil, *err
	}
	c.lag.Store(nil)
	return c.store.Snapshot(), nil
}

// FailReads makes Read return err from now on.
func (c *Core) FailReads(err error) { c.readErr.Store(&err) }

// Stale returns the newest state, or that of Lag.
func (c *Core) Stale() state.Reader {
	if st := c.lag.Load(); st != nil {
		return *st
	}
	return c.store.Snapshot()
}

// Lag makes the core behave like a follower that has not received the commits after st: Stale
// returns st until Read or Newer is called.
func (c *Core) Lag(st state.Reader) { c.lag.Store(&st) }

// Newer ends the effect of Lag and returns the newest state.
func (c *Core) Newer(_ context.Context, st state.Reader) (state.Reader, bool) {
	c.lag.Store(nil)
	r := c.store.Snapshot()
	return r, r.Index() > st.Index()
}

// Synced returns c.Unready.
func (c *Core) Synced(context.Context) error { return c.Unready }

// AwaitIdentities returns c.CutOff.
func (c *Core) AwaitIdentities(context.Context) error { return c.CutOff }

// Health returns c.Unready.
func (c *Core) Health(context.Context) error { return c.Unready }

// Events returns the change stream.
func (c *Core) Events() *event.Broker { return c.events }

// Changes is like Events, but has every change of every table.
func (c *Core) Changes() *event.Broker { return c.changes }

// Blobs returns BlobStore.
func (c *Core) Blobs() nomadlike.Blobs { return c.BlobStore }

// Cluster returns Info.
func (c *Core) Cluster() nomadlike.ClusterInfo {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Info
}

// Join does nothing.
func (c *Core) Join([]string) (int, error) { return 0, nil }

// RemovePeer removes a peer from Info unless Removable refuses it.
func (c *Core) RemovePeer(_ context.Context, id structs.ServerID, force bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.Info.Peers, func(p nomadlike.Peer) bool { return p.ID == id })
	if i < 0 {
		return structs.Errorf(structs.KindNotFound, "No Raft peer has the id %q; `kilonova operator raft "+
			"list-peers` lists them.", id)
	}
	if c.Removable != nil {
		if err := c.Removable(id, force); err != nil {
			return err
		}
	}
	c.Info.Peers = slices.Delete(slices.Clone(c.Info.Peers), i, i+1)
	return nil
}

// ConsoleOutput calls Console.
func (c *Core) ConsoleOutput(_ context.Context, ins *instances.Instance, lines int) ([]byte, error) {
	if c.Console == nil {
		return nil, structs.Errorf(structs.KindNotSupported, "no console")
	}
	return c.Console(ins, lines)
}

// AddHost registers a host with a large capacity.
func (c *Core) AddHost(name string) *instances.Host {
	h, err := commands.HostRegister.Propose(context.Background(), c, &instances.HostRegisterRequest{
		Now: structs.TimeOf(time.Now()), Host: instances.Host{
			ID: structs.HostID(nomadlike.NewUUID()), Name: name, Zone: "nova", Session: "s", Driver: "fake",
			DriverHealthy: true, HypervisorType: "fake", Format: fsm.FormatCurrent,
			HypervisorHostname: name, HypervisorVersion: 1000000, Architectures: []string{"x86_64"},
			Total: instances.Resources{VCPUs: 1000, MemoryMiB: 8 << 20, DiskGiB: 100000}}})
	if err != nil {
		panic(err)
	}
	return h
}

// powerAfter returns the power state of a guest that an operation has left in the state vm.
func powerAfter(vm instances.VMState) instances.PowerState {
	switch vm {
	case instances.VMStopped:
		return instances.PowerShutdown
	case instances.VMPaused:
		return instances.PowerPaused
	}
	return instances.PowerRunning
}

// Time returns the current time of Clock.
func (c *Core) Time() time.Time {
	if c.Clock != nil {
		return c.Clock()
	}
	return time.Now()
}

// WallClock implements nomadlike.Core.
func (c *Core) WallClock() *clock.Guard {
	if c.Guard != nil {
		return c.Guard
	}
	return clock.Trusting(c.Time)
}

// Drive runs all operations to their end, except those for which Hold returns true. Instances go to
// the first host that is up, or fail if there is none. Each host step succeeds unless fail returns
// an error text for it.
func (c *Core) Drive(fail func(op *instances.Operation) string) {
	ctx, now := context.Background(), structs.TimeOf(c.Time())
	type try struct {
		evaluation structs.EvaluationID
		host       structs.HostID
	}
	refused := map[try]bool{} // placements that the state machine has refused; the next host is tried instead
	for range 1000 {
		c.tendKept(ctx, now)
		r := c.store.Snapshot()
		var plan instances.PlanApplyRequest
		for e := range instances.PendingEvaluations(r) {
			p := instances.Placement{EvaluationID: e.ID, InstanceID: e.InstanceID, OperationID: e.OperationID}
			for h := range instances.Hosts(r) {
				if ok, _ := h.Schedulable(); ok && !refused[try{e.ID, h.ID}] {
					p.HostID = h.ID
					break
				}
			}
			plan.Placements = append(plan.Placements, p)
		}
		var report instances.OperationReportRequest
		for op := range instances.ActiveOperations(r) {
			if s, ok := operation.Lookup(op); ok && s.On != operation.OnScheduler && (c.Hold == nil || !c.Hold(op)) {
				o := instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: op.Attempt,
					Undo: op.Status == instances.OpUndoing, Generation: op.Generation}
				if m := instances.GetMigration(r, op.MigrationID); m != nil {
					o.Power = powerAfter(m.PriorVM)
				}
				if fail != nil {
					o.Error = fail(op)
				}
				report.Outcomes = append(report.Outcomes, o)
			}
		}
		if len(plan.Placements)+len(report.Outcomes) == 0 {
			return
		}
		plan.Now, report.Now = now, now
		results, err := commands.PlanApply.Propose(ctx, c, &plan)
		if err != nil {
			panic(err)
		}
		for i, r := range results {
			if p := &plan.Placements[i]; !r.Applied && !r.Stale {
				refused[try{p.EvaluationID, p.HostID}] = true
			}
		}
		if _, err := commands.OperationReport.Propose(ctx, c, &report); err != nil {
			panic(err)
		}
	}
	panic("coretest: the operations did not end")
}

// tendKept plays the hosts that stop and remove kept orphans.
func (c *Core) tendKept(ctx context.Context, now structs.Time) {
	r := c.store.Snapshot()
	for o := range instances.KeptOrphans(r) {
		h := instances.GetHost(r, o.HostID)
		if !h.Reachable() || (o.Kept.Off && !o.Remove) {
			continue
		}
		done := instances.InstanceSync{InstanceID: o.Guest.InstanceID, Kept: !o.Remove, CleanedUp: o.Remove}
		_, err := commands.InstanceSync.Propose(ctx, c, &instances.InstanceSyncRequest{HostID: h.ID, Epoch: h.Epoch,
			Syncs: []instances.InstanceSync{done}, Now: now})
		if err != nil {
			panic(err)
		}
	}
}

// FenceHost makes a host down and records that it is off, so that its instances can be evacuated.
func (c *Core) FenceHost(ctx context.Context, h *instances.Host, now structs.Time) error {
	_, err := commands.HostStatus.Propose(ctx, c, &instances.HostStatusRequest{Now: now,
		Changes: []instances.HostStatusChange{{HostID: h.ID, Epoch: h.Epoch, Status: instances.HostDown}}})
	if err != nil {
		return err
	}
	_, err = commands.HostFence.Propose(ctx, c, &instances.HostFenceRequest{HostID: h.ID, DownSince: now,
		Fence: instances.Fence{Method: instances.FenceStatement, At: now}})
	return err
}
