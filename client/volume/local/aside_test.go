package local

import (
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

func TestCopyFromBeforeARestoreIsSetAside(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a")
	storetest.Fill(t, l.Attach("a"), 0, 7)
	l.Detach("a")
	l.cluster.Stop("a")
	l.Update(func(layout *volumes.Layout) {
		layout.Generation++
		layout.Renewed = layout.Generation
		layout.Engine, layout.Copies = "b", []volumes.Copy{{HostID: "b"}}
	})
	l.Must("b", storetest.Create(volume.Source{}))

	l.cluster.Start("a")
	l.Must("a", storetest.Delete)
	found, err := l.cluster.Store("a").List(t.Context())
	require.NoError(t, err)
	found = slices.DeleteFunc(found, func(f volume.Found) bool { return f.SizeGiB == 0 })
	require.Len(t, found, 1)
	of, err := volumes.AsideID(found[0].ID, "a", found[0].Generation)
	require.NoError(t, err)
	require.Equal(t, l.ID, of)

	// The host can take a copy of the restored volume.
	l.Update(func(layout *volumes.Layout) {
		layout.Copies = append(layout.Copies, volumes.Copy{HostID: "a", Stale: true})
	})
	l.waitForSync()
	storetest.Expect(t, l.Attach("a"), 0, 0)

	dir, _ := l.cluster.Dirs("a")
	files, err := filepath.Glob(filepath.Join(dir, string(found[0].ID), "*.raw"))
	require.NoError(t, err)
	require.Len(t, files, 1)
	out, err := exec.CommandContext(t.Context(), "qemu-io", "-f", "raw", "-c", "read -P 7 0 512", files[0]).Output()
	require.NoError(t, err, "%s", out)

	// This is the assignment that `operator unknown-data delete` makes.
	l.Must("a", func(ctx context.Context, s volume.Store, _ *volumes.Layout) error {
		return s.Delete(ctx, &volumes.Layout{ID: found[0].ID, Generation: found[0].Generation})
	})
	require.NoFileExists(t, files[0])
}

// The volume agent holds its own lock while it calls Follow. If Follow waited for a write to one slow disk,
// all volumes of the host would wait too.
func TestFollowOfARestoredVolumeWaitsForNoWrite(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a")
	l.Update(func(layout *volumes.Layout) { layout.Renewed = 1 })
	store := l.cluster.Store("a").(labStore).Store
	v, err := store.acquire(l.ID)
	require.NoError(t, err)
	defer v.release()
	layout := l.Layout()

	v.state.writing.Lock()
	defer v.state.writing.Unlock()
	testwait.Returns(t, "Follow", func() { store.Follow(layout) })
}
