package cluster

import (
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// hangingDisk is a consensus.Storage whose log takes no entries while hang is locked.
type hangingDisk struct {
	*raft.InmemStore
	*raft.InmemSnapshotStore
	hang sync.Mutex
}

func (*hangingDisk) Close() error { return nil }

func (d *hangingDisk) StoreLogs(logs []*raft.Log) error {
	d.hang.Lock()
	defer d.hang.Unlock()
	return d.InmemStore.StoreLogs(logs)
}

// hangDisk makes the disk of a member hang until the test ends or release is called.
func (m *member) hangDisk() (release func()) {
	d := m.cfg.Raft.Storage.(*hangingDisk)
	d.hang.Lock()
	release = sync.OnceFunc(d.hang.Unlock)
	m.t.Cleanup(release)
	return release
}

// tryWrite proposes a command, and does not wait for it.
func (m *member) tryWrite() {
	s := m.Server
	go func() {
		_, _ = instances.FlavorCreate.Propose(m.t.Context(), s, &instances.FlavorCreateRequest{
			Flavor: instances.Flavor{ID: "try", Name: "try"}})
	}()
}

func (m *member) awaitProblem(text string) {
	m.t.Helper()
	require.Eventually(m.t, func() bool { return m.identity().Problem == text }, testwait.Timeout,
		10*time.Millisecond, "%s does not report %q", m.id, text)
	require.ErrorContains(m.t, m.Health(m.t.Context()), text)
}

const cannotWrite = "this server cannot write to its disk"

func TestLeaderWithHungDiskIsReplaced(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 3, options{hanging: true})
	old := c.leader()
	release := old.hangDisk()
	old.tryWrite()
	eventuallyFlavor(t, c.leaderAmong(c.others(old)), "meanwhile")
	old.awaitProblem(cannotWrite)
	require.False(t, old.isEstablished() || old.Cluster().IsLeader)
	release()
	old.awaitHealth()
	c.requireEqualStates()
}

// No other server could lead, so the leader stays, and says that it cannot commit.
func TestHungDisksOfMajority(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 3, options{hanging: true})
	leader := c.leader()
	for _, m := range c.others(leader) {
		m.hangDisk()
	}
	leader.tryWrite()
	leader.awaitProblem("too few servers can write to their disks")
	c.follower().awaitProblem(cannotWrite)
}

func TestOnlyServerWithHungDiskKeepsLeading(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	m := newClusterWith(t, 1, options{hanging: true}).leader()
	release := m.hangDisk()
	m.tryWrite()
	m.awaitProblem(cannotWrite)
	release()
	m.awaitHealth()
	eventuallyFlavor(t, m, "afterwards")
}
