package cluster

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
)

// The root key is rotated while a server is away. That server gets the key and a snapshot when it
// returns, no file shows the state, and the key file of one server opens the files of the others.
func TestRootKey(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	const secret = "not-for-the-disk"
	o := options{raft: consensus.Tuning{TrailingLogs: 1}}
	c := newClusterWith(t, 3, o)
	awaitKeyAfter := func(serial uint64) uint64 {
		require.Eventually(t, func() bool {
			key := c.members[0].node.Keys().Root()
			return key.Serial > serial && !slices.ContainsFunc(c.members, func(m *member) bool {
				return m.node.Keys().Root().String() != key.String()
			})
		}, testwait.Timeout, 10*time.Millisecond)
		return c.members[0].node.Keys().Root().Serial
	}
	eventuallyFlavor(t, c.leader(), secret+"-1")
	first, away := awaitKeyAfter(0), c.follower()
	away.stop()
	through := c.follower()
	require.Eventually(t, func() bool {
		_, err := through.RotateRootKey(t.Context())
		return err == nil
	}, testwait.Timeout, 10*time.Millisecond)
	eventuallyFlavor(t, through, secret+"-2")
	eventuallyFlavor(t, through, secret+"-3")
	require.NoError(t, c.leader().node.Snapshot())
	away.startWith(o, c.join())
	awaitKeyAfter(first)
	c.requireEqualStates()

	away.stop()
	require.NoError(t, filepath.WalkDir(away.dir, func(path string, _ fs.DirEntry, err error) error {
		content, _ := os.ReadFile(path) // a directory has none
		require.False(t, strings.Contains(string(content), secret), path)
		return err
	}))
	key, err := os.ReadFile(through.cfg.RootKeyFile)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(away.dir, "root-key"), key, 0o600))
	away.startWith(o, c.join())
	c.requireEqualStates()
}
