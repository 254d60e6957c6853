package local

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

const (
	blocks  = 96
	writers = 3
	// blockDistance puts blocks into different clusters, at different places.
	blockDistance = clusterSize + storetest.BlockSize
)

// blockHistory has the values that a block may have. Each write has a new, higher value.
type blockHistory struct {
	acknowledged uint64
	open         []uint64 // later writes, which may or may not have arrived
}

func (b blockHistory) values() []uint64 { return append([]uint64{b.acknowledged}, b.open...) }

type history [blocks]blockHistory

// model records the writes of all guests of a volume.
type model struct {
	mu     sync.Mutex
	last   uint64
	blocks history
	// newest is the highest value that was acknowledged.
	newest atomic.Uint64
}

func (m *model) history() history {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.blocks
}

// lastValue returns the value of the latest write that has begun.
func (m *model) lastValue() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last
}

// begin returns the value for a write. That of a fenced guest must never be read.
func (m *model) begin(block int, g *guest) (value uint64, fenced bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last++
	if fenced = g.fenced.Load(); !fenced {
		m.blocks[block].open = append(slices.Clip(m.blocks[block].open), m.last)
	}
	return m.last, fenced
}

func (m *model) acknowledge(block int, value uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if b := &m.blocks[block]; value > b.acknowledged {
		b.acknowledged = value
		b.open = slices.DeleteFunc(slices.Clone(b.open), func(v uint64) bool { return v <= value })
	}
	m.newest.Store(max(m.newest.Load(), value))
}

func encodeBlock(value uint64) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, value), storetest.BlockSize/8)
}

// readBlock returns the highest value for a block that is torn.
func readBlock(conn *nbd.Conn, block int) (uint64, error) {
	data := make([]byte, storetest.BlockSize)
	err := conn.Read(data, int64(block)*blockDistance)
	if value := binary.BigEndian.Uint64(data); bytes.Equal(data, encodeBlock(value)) {
		return value, err
	}
	return math.MaxUint64, err
}

func readBlocks(t testing.TB, disk *driver.Volume) []uint64 {
	values := make([]uint64, blocks)
	storetest.WithDisk(t, disk, func(conn *nbd.Conn) (err error) {
		for block := 0; block < blocks && err == nil; block++ {
			values[block], err = readBlock(conn, block)
		}
		return err
	})
	return values
}

// guest reads and writes through the NBD client of a real QEMU, which reconnects as that of a guest
// does. It fails the test if it reads a value that the model does not allow, or gets an error.
type guest struct {
	lab    *lab
	host   structs.HostID
	qemu   qsd.Daemon
	socket string

	mayFail atomic.Bool
	fenced  atomic.Bool
	killed  atomic.Bool
	pause   context.CancelFunc
	writing sync.WaitGroup
}

// boot starts a guest on a host that is one of the volume's users. It does not write yet.
func (l *lab) boot(host structs.HostID) *guest {
	l.t.Helper()
	disk := l.Connect(host)
	_, runDir := l.cluster.Dirs(host)
	g := &guest{lab: l, host: host, qemu: qsd.Daemon(l.t.TempDir()), pause: func() {},
		socket: filepath.Join(filepath.Dir(runDir), randomName())}
	listener, err := qsd.Listen(g.socket, -1)
	require.NoError(l.t, err)
	c := &command{}
	n := nbdClient(node{"type": "unix", "path": disk.NBD.Socket}, disk.NBD.Export)
	n["open-timeout"] = int(testwait.Timeout.Seconds())
	c.blockdev(rootNode, n)
	c.serve(nil)
	c.export("disk", rootNode, forward)
	l.t.Cleanup(g.kill)
	require.NoError(l.t, g.qemu.Start(context.Background(), qsd.Inherited{}, listener, c.args...))
	return g
}

// run gives the volume to a host alone, and starts a guest that writes.
func (l *lab) run(host structs.HostID) *guest {
	l.t.Helper()
	l.Use(host)
	g := l.boot(host)
	g.resume(0, 1, 2)
	l.waitForWrites()
	return g
}

// writesAgain returns a function that reports whether some writes that began after this call have
// been acknowledged.
func (l *lab) writesAgain() func() bool {
	goal := l.model.lastValue() + 10
	return func() bool { return l.model.newest.Load() >= goal }
}

func (l *lab) waitForWrites() {
	l.t.Helper()
	l.waitFor("writes to be acknowledged", l.writesAgain())
}

// resume starts writers, each of which has its own blocks.
func (g *guest) resume(indexes ...int) {
	var ctx context.Context
	ctx, g.pause = context.WithCancel(context.Background())
	for _, i := range indexes {
		g.writing.Go(func() {
			conn, err := nbd.Dial(context.Background(), g.socket, "disk")
			if err == nil {
				defer conn.Close()
			}
			for pace := time.Tick(5 * time.Millisecond); err == nil && ctx.Err() == nil; <-pace {
				err = g.rewrite(conn, i+writers*rand.IntN(blocks/writers))
				if errors.As(err, new(nbd.Errno)) && (g.mayFail.Load() || g.fenced.Load()) {
					err = nil
				}
			}
			if err != nil && !g.killed.Load() {
				g.lab.t.Errorf("the guest on host %s got an error: %v", g.host, err)
			}
		})
	}
}

func (g *guest) rewrite(conn *nbd.Conn, block int) error {
	m, t := g.lab.model, g.lab.t
	possible := m.history()[block].values()
	value, err := readBlock(conn, block)
	if err != nil {
		return err
	}
	if !slices.Contains(possible, value) && !g.fenced.Load() {
		t.Errorf("the guest on host %s read %d from block %d, want one of %v", g.host, value, block, possible)
	}
	value, fenced := m.begin(block, g)
	if err := conn.Write(encodeBlock(value), int64(block)*blockDistance); err != nil {
		return err
	}
	if fenced {
		t.Errorf("the guest on host %s has written %d after it was fenced", g.host, value)
	}
	m.acknowledge(block, value)
	return nil
}

// stop waits for the open requests, and ends the guest.
func (g *guest) stop() {
	g.pause()
	testwait.Returns(g.lab.t, "the open requests of the guest", g.writing.Wait)
	g.kill()
}

// kill ends the guest in the middle of its requests.
func (g *guest) kill() {
	g.killed.Store(true)
	g.pause()
	require.NoError(g.lab.t, g.qemu.Kill())
	g.writing.Wait()
}

// snapshot takes one while guests write, and returns what it may contain.
func (l *lab) snapshot(id structs.SnapshotID) history {
	l.t.Helper()
	possible, first := l.model.history(), l.model.lastValue()
	l.Must("", storetest.Snapshot(id))
	last := l.model.lastValue()
	for block := range possible {
		possible[block].open = slices.Clone(possible[block].open)
		for value := first + 1; value <= last; value++ {
			possible[block].open = append(possible[block].open, value)
		}
	}
	return possible
}
