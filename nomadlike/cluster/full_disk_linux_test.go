package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// onSmallDisk returns a single server whose data directory is a file system of 200 MiB.
func onSmallDisk(t *testing.T, store string) *member {
	m := &member{t: t, id: "server-0", dir: t.TempDir(), expect: 1}
	if err := syscall.Mount("tmpfs", m.dir, "tmpfs", 0, "size=200m,mode=700"); err != nil {
		testtool.Missing(t, "cannot mount a small file system: "+err.Error())
	}
	t.Cleanup(func() {
		m.stop()
		require.NoError(t, syscall.Unmount(m.dir, syscall.MNT_DETACH))
	})
	m.startWith(options{raft: consensus.Tuning{LogStore: store}}, nil)
	return (&testCluster{t: t, members: []*member{m}}).leader()
}

// secret returns a large secret. Each has a project of its own, so that no limit applies.
func secret(n int) *jobs.Secret {
	s := &jobs.Secret{ProjectID: structs.ProjectID(fmt.Sprint("p", n)), Name: "s", Value: make([]byte, 64<<10)}
	_, _ = rand.Read(s.Value)
	return s
}

func asUser(t *testing.T) context.Context { return nomadlike.WithUserWrite(t.Context()) }

// A purge first disables its project, and a restored cloud deletes no backup before its take-over.
func TestFirstStepsOfDeletionsPassAFullDisk(t *testing.T) {
	t.Parallel()
	require.True(t, passesFullDisk(identities.ProjectWrite.Type, nil))
	require.True(t, passesFullDisk(commands.TakeOver.Type, nil))
	require.False(t, passesFullDisk(jobs.SecretPut.Type, nil))
}

func TestFullDiskAllowsDeletions(t *testing.T) {
	t.Parallel()
	for _, store := range []string{consensus.StoreBolt, consensus.StoreWAL} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			m := onSmallDisk(t, store)
			const secrets = 200 // their deletions need a new segment of the WAL
			for n := range secrets {
				_, err := jobs.SecretPut.Propose(asUser(t), m, secret(n))
				require.NoError(t, err)
			}
			w, err := m.Blobs().Create(t.Context())
			require.NoError(t, err)
			defer w.Abort()
			for err == nil {
				_, err = w.Write(make([]byte, 1<<20))
			}
			require.True(t, structs.IsKind(err, structs.KindNoCapacity), err)
			require.InDelta(t, 66<<20, m.identity().DiskFree, 2<<20, "an image stops at the reserve")

			filler := filepath.Join(m.dir, "filler")
			require.ErrorIs(t, os.WriteFile(filler, make([]byte, 70<<20), 0o600), syscall.ENOSPC)
			_, err = jobs.SecretPut.Propose(asUser(t), m, secret(secrets))
			require.ErrorIs(t, err, errNoRoom)
			term := m.node.Term()
			for n := range secrets {
				_, err := jobs.SecretDelete.Propose(asUser(t), m, secret(n))
				require.NoError(t, err)
			}
			require.NoError(t, m.Health(t.Context()))
			require.Equal(t, term, m.node.Term())
		})
	}
}

func TestStateStopsBeforeTheDiskIsFull(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	m, stored := onSmallDisk(t, ""), 0
	put := func() error {
		_, err := jobs.SecretPut.Propose(asUser(t), m, secret(stored))
		return err
	}
	err := put()
	for ; err == nil; err = put() {
		stored++
	}
	require.ErrorIs(t, err, errNoRoom)
	require.Greater(t, stored, 300)
	require.True(t, m.identity().ShortOfSpace)
	for n := range stored {
		_, err := jobs.SecretDelete.Propose(asUser(t), m, &jobs.Secret{ProjectID: secret(n).ProjectID, Name: "s"})
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool { return put() == nil }, 2*testwait.Timeout, 100*time.Millisecond,
		"a snapshot makes room")
}
