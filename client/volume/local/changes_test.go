package local

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/nbd"
)

// changes returns the changes since a mark, and the first bytes of the volume.
func (l *lab) changes(since, name string, length int) (changes *volume.Changes, data []byte) {
	l.t.Helper()
	data = make([]byte, max(length, 512))
	l.Must("", func(ctx context.Context, s volume.Store, layout *volumes.Layout) error {
		disk, c, release, err := s.(volume.Tracker).ExportChanges(ctx, layout, since, name)
		if changes = c; err == nil {
			defer release()
			storetest.WithDisk(l.t, disk, func(c *nbd.Conn) error { return c.Read(data, 0) })
		}
		return err
	})
	return changes, data
}

func TestChangesOutliveEnginesAndAgents(t *testing.T) {
	t.Parallel()
	l := newLab(t, nil, "a", "b")
	disk := l.Attach("a")
	storetest.Fill(t, disk, 0, 1)
	changes, _ := l.changes("", "first", 0)
	require.Nil(t, changes)

	var want []volume.Extent
	for i, event := range []func(){
		func() { l.Must("", storetest.Snapshot("s")) },
		func() { l.cluster.Restart("a") },
		func() { l.Detach("a"); l.Attach("a") },
		func() { l.Use("a", "c"); disk = l.Connect("c") },
		func() { l.Must("", storetest.DeleteSnapshot("s")); l.waitForRaw("a") },
	} {
		want = append(want, volume.Extent{Offset: int64(i+1) * mib, Length: clusterSize})
		storetest.Fill(t, disk, want[i].Offset, 2)
		event()
	}
	onDisk(t, disk, "write -z 1023M 1M")
	want = append(want, volume.Extent{Offset: gib - mib, Length: mib})
	for range 2 { // as a job that is repeated
		changes, _ = l.changes("first", "second", 0)
		require.Equal(t, &volume.Changes{Extents: want}, changes)
	}
	changes, _ = l.changes("second", "third", 0)
	require.Equal(t, &volume.Changes{}, changes)
}

func TestChangesAreUnknownAfterWritesThatWereNotNoted(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*lab, *driver.Volume){
		"kill": func(l *lab, disk *driver.Volume) {
			storetest.Fill(l.t, disk, 0, 1)
			require.NoError(l.t, l.daemon("a", engineDaemon).Kill())
		},
		"another engine": func(l *lab, _ *driver.Volume) {
			l.Detach("a")
			storetest.Fill(l.t, l.Attach("b"), 0, 1)
			l.Detach("b")
			l.Attach("a")
		},
		"revert": func(l *lab, _ *driver.Volume) {
			l.Detach("a")
			l.Must("", storetest.Revert("s"))
		},
		"growth": func(l *lab, _ *driver.Volume) { l.Must("", storetest.Grow(2)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, nil, "a", "b")
			disk := l.Attach("a")
			l.Must("", storetest.Snapshot("s"))
			l.changes("", "first", 0)
			event(l, disk)
			changes, _ := l.changes("first", "second", 0)
			require.Nil(t, changes)
		})
	}
}

// The guest writes as soon as each engine accepts it.
func TestChangesOfABusyGuest(t *testing.T) {
	t.Parallel()
	const length = 16 * mib
	l := newLab(t, nil, "a")
	disk := l.Attach("a")
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	defer func() { stop(); <-stopped }()
	go func() {
		defer close(stopped)
		for i := 0; ctx.Err() == nil; i++ {
			storetest.Fill(t, disk, int64(i)*clusterSize%length, byte(1+i%251))
		}
	}()
	_, data := l.changes("", "0", length)
	for i := range 8 {
		changes, next := l.changes(fmt.Sprint(i), fmt.Sprint(i+1), length)
		require.NotNil(t, changes)
		for _, e := range changes.Extents {
			copy(data[e.Offset:][:e.Length], next[e.Offset:])
		}
		require.True(t, bytes.Equal(data, next), "a change is missing")
	}
}

func TestMarkCoversWhatWasAdded(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		size := rapid.Int64Range(1, 1<<42).Draw(t, "size")
		var m mark
		var added []volume.Extent
		for range 3 {
			e := volume.Extent{Offset: rapid.Int64Range(0, size-1).Draw(t, "offset")}
			e.Length = rapid.Int64Range(1, min(size-e.Offset, gib)).Draw(t, "length")
			m.add(e, granule(size))
			added = append(added, e)
		}
		changes := m.changes(size).Extents
		for _, e := range added {
			require.True(t, slices.ContainsFunc(changes, func(c volume.Extent) bool {
				return c.Offset <= e.Offset && e.Offset+e.Length <= c.Offset+c.Length && c.Offset+c.Length <= size
			}), "%v is not in %v", e, changes)
		}
	})
}
