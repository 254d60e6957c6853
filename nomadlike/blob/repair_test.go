package blob

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// world returns a state with the given images.
func world(all ...*images.Image) state.Reader {
	s := state.NewStore()
	tx := s.Begin(1)
	for _, i := range all {
		images.PutImage(tx, i)
	}
	tx.Commit()
	return s.Snapshot()
}

func TestMissing(t *testing.T) {
	t.Parallel()
	s := open(t)
	here, away := put(t, s, []byte("here")), sha([]byte("away"))
	missing := Missing(world(
		&images.Image{ID: "a", Status: images.ImageActive, SHA512: here},
		&images.Image{ID: "a2", Status: images.ImageActive, SHA512: away, Stores: []string{"far"}},
		&images.Image{ID: "a3", Status: images.ImageActive, SHA512: sha([]byte("far")), Stores: []string{"far"}},
		&images.Image{ID: "b", Status: images.ImageActive, SHA512: away, CreatedAt: 2},
		&images.Image{ID: "c", Status: images.ImageActive, SHA512: away, CreatedAt: 1},
		&images.Image{ID: "d", Status: images.ImageQueued}), s)
	require.Equal(t, []string{away}, missing)
}

func TestUnneeded(t *testing.T) {
	t.Parallel()
	s := open(t)
	named, free, young := put(t, s, []byte("named")), put(t, s, []byte("free")), put(t, s, []byte("young"))
	age(t, s, named, time.Hour)
	age(t, s, free, time.Hour)
	active := &images.Image{ID: "a", Status: images.ImageActive, SHA512: named}
	old := &images.Image{ID: "s", Status: images.ImageSaving, CreatedAt: structs.TimeOf(time.Now().Add(-2 * time.Hour))}
	late := &images.Image{ID: "s", Status: images.ImageSaving, CreatedAt: structs.TimeOf(time.Now())}

	list, err := Unneeded(world(active, old), s, time.Minute)
	require.NoError(t, err)
	require.Empty(t, list, "a running upload that began before the blob was stored may need it")
	removed, err := CollectUnneeded(world(active, old), s, time.Minute, nil)
	require.NoError(t, err)
	require.Empty(t, removed)

	list, err = Unneeded(world(active, late), s, time.Minute)
	require.NoError(t, err)
	require.Len(t, list, 1)
	require.Equal(t, free, list[0].SHA512)
	require.True(t, s.Keep(free))
	removed, err = CollectUnneeded(world(active, late), s, time.Minute, nil)
	require.NoError(t, err)
	require.Empty(t, removed, "Keep must reset the blob's age")
	age(t, s, free, time.Hour)
	removed, err = CollectUnneeded(world(active, late), s, time.Minute, nil)
	require.NoError(t, err)
	require.Equal(t, []string{free}, removed)
	require.True(t, s.Has(named))
	require.True(t, s.Has(young))
	require.False(t, s.Keep(free))
	require.False(t, s.Keep("../x"))
}

// Staged bytes are needed, bytes in another store are not, and a running import protects the blobs
// that it may use.
func TestUnneededAndImports(t *testing.T) {
	t.Parallel()
	s := open(t)
	staged, elsewhere, coming := put(t, s, []byte("staged")), put(t, s, []byte("elsewhere")),
		put(t, s, []byte("coming"))
	for _, sha := range []string{staged, elsewhere, coming} {
		age(t, s, sha, time.Hour)
	}
	long := structs.TimeOf(time.Now().Add(-2 * time.Hour))
	all := []*images.Image{{ID: "a", Status: images.ImageUploading, SHA512: staged, CreatedAt: long},
		{ID: "b", Status: images.ImageActive, SHA512: elsewhere, Stores: []string{"far"}, CreatedAt: long}}
	for _, busy := range []*images.Image{{ID: "c", Status: images.ImageImporting, TaskID: "t", CreatedAt: long},
		{ID: "c", Status: images.ImageActive, SHA512: elsewhere, Stores: []string{"far"}, TaskID: "t", CreatedAt: long},
		{ID: "c", Status: images.ImageUploading, CreatedAt: long}} {
		list, err := Unneeded(world(append(all, busy)...), s, time.Minute)
		require.NoError(t, err)
		require.Empty(t, list, "%s", busy.Status)
	}
	removed, err := CollectUnneeded(world(all...), s, time.Minute, nil)
	require.NoError(t, err)
	require.ElementsMatch(t, []string{elsewhere, coming}, removed)
	gone := &images.Image{ID: "d", Status: images.ImageUploading, SHA512: coming}
	require.Equal(t, []string{coming}, Missing(world(append(all, gone)...), s),
		"staged bytes must be copied, too")
}

// The bytes of a deleted image stay while a host has an instance that was created from it.
func TestBytesOfADeletedImage(t *testing.T) {
	t.Parallel()
	s := open(t)
	base := put(t, s, []byte("base"))
	age(t, s, base, time.Hour)
	instance := &instances.Instance{ID: "i", ProjectID: "p", ImageSHA512: base, HostID: "h"}
	with := func(i *instances.Instance) state.Reader {
		store := state.NewStore()
		tx := store.Begin(1)
		instances.PutInstance(tx, i)
		tx.Commit()
		return store.Snapshot()
	}
	removed, err := CollectUnneeded(with(instance), s, time.Minute, nil)
	require.NoError(t, err)
	require.Empty(t, removed)
	list, err := Unneeded(with(instance), s, time.Minute)
	require.NoError(t, err)
	require.Empty(t, list)

	offloaded := *instance
	offloaded.HostID = ""
	removed, err = CollectUnneeded(with(&offloaded), s, time.Minute, nil)
	require.NoError(t, err)
	require.Equal(t, []string{base}, removed)
	require.Empty(t, Missing(with(&offloaded), s))
	require.Equal(t, []string{base}, Missing(with(instance), s), "a new server must copy it")
}
