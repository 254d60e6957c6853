// Package storetest tests implementations of volume.Store. Run is the conformance suite; Cluster
// connects the stores of several hosts in one process.
package storetest

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Host is what a store gets from the agent of its host.
type Host struct {
	ID          structs.HostID
	Dir, RunDir string // the same for each store of the host
	Cluster     volume.Cluster
	// Step must be called before each lasting change. If it fails, the change must not be made.
	Step func() error
}

// Logger returns a logger that writes the messages of the host to a test.
func (h Host) Logger(t testing.TB) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Name: string(h.ID), Output: t.Output(), Level: hclog.Debug,
		TimeFormat: "04:05.000"})
}

// Open returns a new store for a host.
type Open func(Host) (volume.Store, error)

var errCrashed = errors.New("the agent has crashed")

// Cluster stands in for the servers and the agents. It keeps layouts, changes them with their own
// methods, and passes them to the stores.
type Cluster struct {
	t    testing.TB
	open Open
	root string
	// shared identifies the storage of stores that share one.
	shared string
	// EngineAtGuest gives the only user of a volume with one copy its engine. Set it before the first volume.
	EngineAtGuest bool

	untilCrash atomic.Int64 // steps
	restarts   sync.WaitGroup
	lifecycle  sync.Mutex // orders Start and Stop

	mu       sync.Mutex
	layouts  map[structs.VolumeID]*volumes.Layout
	told     map[structs.VolumeID][]structs.HostID // hosts that have ever been involved
	readers  map[structs.VolumeID][]structs.HostID
	agents   map[structs.HostID]*agent
	isolated map[structs.HostID]bool // from the servers
	stall    *stall
}

// agent is one run of the agent of a host.
type agent struct {
	cluster *Cluster
	host    structs.HostID
	store   volume.Store
	ctx     context.Context
	cancel  context.CancelFunc
	serving sync.WaitGroup
	crashed atomic.Bool
}

// NewCluster starts stores on hosts. When the test ends it deletes all volumes, and checks that
// nothing is left.
func NewCluster(t testing.TB, open Open, hosts ...structs.HostID) *Cluster {
	// The name of a test can be too long for the path of a socket.
	root, err := os.MkdirTemp("", "volumes")
	require.NoError(t, err)
	require.NoError(t, os.Chmod(root, 0o711))
	c := &Cluster{t: t, open: open, root: root, layouts: map[structs.VolumeID]*volumes.Layout{},
		told: map[structs.VolumeID][]structs.HostID{}, readers: map[structs.VolumeID][]structs.HostID{},
		agents: map[structs.HostID]*agent{}, isolated: map[structs.HostID]bool{}}
	t.Cleanup(func() {
		c.CrashAt(0)
		for _, host := range hosts {
			c.Stop(host)
		}
		for _, host := range hosts {
			c.clean(host, "")
		}
		if c.shared != "" {
			c.clean(hosts[0], hosts[0])
		}
		require.NoError(t, os.RemoveAll(root))
	})
	for _, host := range hosts {
		c.Start(host)
	}
	info, err := c.Store(hosts[0]).Info(t.Context())
	require.NoError(t, err)
	c.shared = info.Shared
	return c
}

// clean deletes the volumes of a host with a store that follows no layout. Shared data is deleted
// only by its engine.
func (c *Cluster) clean(host, engine structs.HostID) {
	a := c.newAgent(host)
	defer a.stop()
	for id, l := range c.layouts {
		last := &volumes.Layout{ID: id, Generation: l.Generation + 1, Engine: engine, Shared: c.shared}
		if err := a.store.Delete(context.Background(), last); err != nil {
			c.t.Errorf("cannot delete volume %s on host %s: %v", id, host, err)
		}
	}
	if found, err := a.store.List(context.Background()); err != nil || len(found) > 0 {
		c.t.Errorf("host %s has %v left (error: %v)", host, found, err)
	}
}

// Dirs returns the directories of a host.
func (c *Cluster) Dirs(host structs.HostID) (dir, runDir string) {
	return filepath.Join(c.root, string(host)+"-data"), filepath.Join(c.root, string(host)+"-run")
}

func (c *Cluster) newAgent(host structs.HostID) *agent {
	a := &agent{cluster: c, host: host}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	h := Host{ID: host, Cluster: a, Step: a.step}
	h.Dir, h.RunDir = c.Dirs(host)
	var err error
	a.store, err = c.open(h)
	require.NoError(c.t, err)
	return a
}

func (a *agent) stop() {
	a.cancel()
	if r, ok := a.store.(interface{ Close() }); ok {
		r.Close()
	}
	a.serving.Wait()
}

// Start gives a host a new store unless it has one.
func (c *Cluster) Start(host structs.HostID) {
	c.lifecycle.Lock()
	defer c.lifecycle.Unlock()
	if c.Store(host) != nil {
		return
	}
	a := c.newAgent(host)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.agents[host] = a
	c.tellAll()
}

// Stop closes the store of a host, if it has one.
func (c *Cluster) Stop(host structs.HostID) {
	c.lifecycle.Lock()
	defer c.lifecycle.Unlock()
	c.mu.Lock()
	a := c.agents[host]
	delete(c.agents, host)
	c.mu.Unlock()
	if a != nil {
		a.stop()
	}
}

// Restart replaces the store of a host.
func (c *Cluster) Restart(host structs.HostID) {
	c.Stop(host)
	c.Start(host)
}

// Store returns the store of a host, or nil while it is stopped.
func (c *Cluster) Store(host structs.HostID) volume.Store {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a := c.agents[host]; a != nil {
		return a.store
	}
	return nil
}

// CrashAt makes the nth step from now fail, on whichever host, and all later steps of that store. The
// host then gets a new store. It reports whether the crash that the previous call has set up has
// happened, after waiting for the new store. An n of 0 sets up none.
func (c *Cluster) CrashAt(n int) (happened bool) {
	c.mu.Lock()
	happened = c.untilCrash.Swap(0) == 0
	c.mu.Unlock()
	c.restarts.Wait()
	c.untilCrash.Store(int64(n))
	return happened
}

// stall holds up one step of a host.
type stall struct {
	host             structs.HostID
	steps            int // until the one that waits
	reached, resumed chan struct{}
}

// StallAt makes the nth step of a host from now wait until resume is called. It closes reached when the
// step waits.
func (c *Cluster) StallAt(host structs.HostID, n int) (reached <-chan struct{}, resume func()) {
	s := &stall{host: host, steps: n, reached: make(chan struct{}), resumed: make(chan struct{})}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stall = s
	return s.reached, sync.OnceFunc(func() { close(s.resumed) })
}

func (a *agent) awaitStall() {
	a.cluster.mu.Lock()
	s := a.cluster.stall
	waits := false
	if s != nil && s.host == a.host {
		s.steps--
		waits = s.steps == 0
	}
	a.cluster.mu.Unlock()
	if waits {
		close(s.reached)
		<-s.resumed
	}
}

func (a *agent) step() error {
	a.awaitStall()
	c := a.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	if !a.crashed.Load() && c.untilCrash.Load() > 0 && c.untilCrash.Add(-1) == 0 {
		a.crashed.Store(true)
		c.restarts.Go(func() { c.Restart(a.host) })
	}
	if a.crashed.Load() {
		return errCrashed
	}
	return nil
}

// Isolate cuts a host off from the servers, or connects it again. It can still reach other hosts.
func (c *Cluster) Isolate(host structs.HostID, isolated bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isolated[host] = isolated
	c.tellAll()
}

// Add records the layout of a new volume.
func (c *Cluster) Add(l volumes.Layout) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.commit(&l)
}

// Layout returns the present layout of a volume.
func (c *Cluster) Layout(id structs.VolumeID) *volumes.Layout {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.layouts[id].Clone()
	return &l
}

// Update changes the layout of a volume and returns the result.
func (c *Cluster) Update(id structs.VolumeID, change func(*volumes.Layout)) *volumes.Layout {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.layouts[id].Clone()
	change(&l)
	c.commit(&l)
	return &l
}

// AllowRead gives a host the job to create a volume from the data of id.
func (c *Cluster) AllowRead(host structs.HostID, id structs.VolumeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readers[id] = append(c.readers[id], host)
}

func (c *Cluster) commit(l *volumes.Layout) {
	stored := l.Clone()
	c.layouts[l.ID] = &stored
	c.told[l.ID] = slices.Compact(slices.Sorted(slices.Values(append(l.Involved(), c.told[l.ID]...))))
	c.tell(l.ID)
}

func (c *Cluster) tellAll() {
	for id := range c.layouts {
		c.tell(id)
	}
}

func (c *Cluster) tell(id structs.VolumeID) {
	for _, host := range c.told[id] {
		if a := c.agents[host]; a != nil && !c.isolated[host] {
			if r, ok := a.store.(volume.Replicator); ok {
				l := c.layouts[id].Clone()
				r.Follow(&l)
			}
		}
	}
}

// server locks the cluster and returns the layout of a volume, if the host may see it.
func (a *agent) server(id structs.VolumeID, f func(*volumes.Layout) error) error {
	c := a.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isolated[a.host] || a.crashed.Load() {
		return structs.Errorf(structs.KindUnavailable, "no server answers")
	}
	l := c.layouts[id]
	if l == nil || !slices.Contains(l.Involved(), a.host) && !slices.Contains(c.readers[id], a.host) {
		return structs.Errorf(structs.KindNotFound, "volume %s not found", id)
	}
	clone := l.Clone()
	return f(&clone)
}

// Layout implements volume.Cluster.
func (a *agent) Layout(_ context.Context, id structs.VolumeID) (result *volumes.Layout, err error) {
	err = a.server(id, func(l *volumes.Layout) error {
		result = l
		return nil
	})
	return result, err
}

// MayRead implements volume.Cluster.
func (a *agent) MayRead(_ context.Context, peer structs.HostID, id structs.VolumeID) error {
	return a.server(id, func(*volumes.Layout) error {
		if !slices.Contains(a.cluster.readers[id], peer) {
			return structs.Errorf(structs.KindForbidden, "host %s may not read volume %s", peer, id)
		}
		return nil
	})
}

// ChangeCopies implements volume.Cluster.
func (a *agent) ChangeCopies(_ context.Context, change *volumes.CopyChange) (result *volumes.Layout, err error) {
	err = a.server(change.VolumeID, func(l *volumes.Layout) error {
		if err := l.Change(a.host, change, 1); err != nil {
			return err
		}
		a.cluster.commit(l)
		result = l
		return nil
	})
	return result, err
}

// Dial implements volume.Cluster.
func (a *agent) Dial(ctx context.Context, host structs.HostID) (net.Conn, error) {
	return a.cluster.Dial(ctx, a.host, host)
}

// Dial opens a connection to the store of a host in the name of another host.
func (c *Cluster) Dial(ctx context.Context, from, to structs.HostID) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := c.agents[to]
	if a == nil {
		return nil, structs.Errorf(structs.KindUnavailable, "the agent of host %s does not answer", to)
	}
	near, far := net.Pipe()
	a.serving.Go(func() {
		defer context.AfterFunc(ctx, func() { _ = near.Close() })()
		a.store.(volume.Replicator).Serve(a.ctx, from, far)
	})
	return near, nil
}
