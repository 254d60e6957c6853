package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// faultyRule is the rule of the command faulty, which a test replaces as a new program would.
var faultyRule atomic.Pointer[func(*state.Txn)]

var faulty = fsm.Register(30_000, "faulty", func(tx *state.Txn, _ *fsm.None) (fsm.None, error) {
	(*faultyRule.Load())(tx)
	return fsm.None{}, nil
})

func TestOperatorSkipsAnEntryThatPanics(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	fixed := func(tx *state.Txn) { tx.NextNum("faulty") }
	broken := func(tx *state.Txn) {
		fixed(tx)
		panic("nil dereference")
	}
	c, ctx := newTestCluster(t, 3), testContext(t)
	stop := func() {
		for _, m := range c.members {
			m.stop()
		}
	}
	requireSkipped := func(members ...*member) {
		for _, m := range members {
			r, err := m.Read(ctx)
			require.NoError(t, err)
			require.Zero(t, state.Fork(r).Begin(r.Index()+1).LastNum("faulty"))
			require.NotNil(t, instances.GetQuota(r, "p", ""), "the entry after it")
		}
	}
	// The entry gets into the logs before it panics, because a panic in Raft would end the test.
	faultyRule.Store(&fixed)
	_, index, err := faulty.ProposeIndex(ctx, c.leader(), &fsm.None{})
	require.NoError(t, err)
	unlimited(t, c.leader())
	c.requireEqualStates()
	stop()
	faultyRule.Store(&broken)

	recoverRaft := func(m *member, skip ...string) error {
		_, err := consensus.Recover(m.dir, filepath.Join(m.dir, "root-key"), consensus.Peer{ID: m.id, Addr: m.addr},
			skip...)
		return err
	}
	first := c.members[0]
	err = recoverRaft(first, fmt.Sprint(index, "-00000000"))
	require.ErrorContains(t, err, fmt.Sprintf("log entry %d (faulty) panics: nil dereference", index))
	id := regexp.MustCompile(`add (\S+) to server.raft_skip_entries`).FindStringSubmatch(err.Error())[1]

	survivor := &member{t: t, id: first.id, dir: t.TempDir(), addr: first.addr}
	require.NoError(t, os.CopyFS(survivor.dir, os.DirFS(first.dir)))
	require.NoError(t, os.Chmod(filepath.Join(survivor.dir, "root-key"), 0o600))
	require.NoError(t, recoverRaft(survivor, id))
	defer survivor.stop()
	survivor.startWith(options{}, nil)
	requireSkipped(survivor)
	survivor.stop()

	for _, m := range c.members {
		m.startWith(options{raft: consensus.Tuning{SkipEntries: []string{id}}}, c.join())
	}
	_, err = faulty.Propose(ctx, c.follower(), &fsm.None{})
	require.ErrorContains(t, err, "internal error in faulty, nothing was changed")
	requireSkipped(c.members...)
	require.Zero(t, state.IndexOffset(first.Stale()), "the failed recovery has left a trace")
	for _, m := range c.members {
		require.Eventually(t, func() bool { return !m.node.HasSkipped() }, testwait.Timeout, 10*time.Millisecond)
	}
	c.requireEqualStates()

	// A fixed program without the setting does not apply the entry either, not even on an empty server.
	stop()
	faultyRule.Store(&fixed)
	c.members = append(c.members, &member{t: t, id: "new", dir: filepath.Join(filepath.Dir(first.dir), "new")})
	for _, m := range c.members {
		m.startWith(options{}, c.join())
	}
	c.requireEqualStates()
	requireSkipped(c.members...)
}
