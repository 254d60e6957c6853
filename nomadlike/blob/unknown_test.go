package blob

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// history returns the state of a cluster with an image for each hash. It was restored unless offset is 0.
func history(cluster string, offset uint64, hashes ...string) state.Reader {
	s := state.NewStore()
	tx := s.Begin(1)
	if offset > 0 {
		tx.Replace(state.NewStore(), offset)
	}
	settings.PutClusterSettings(tx, &settings.ClusterSettings{ClusterID: cluster})
	for _, sha := range hashes {
		images.PutImage(tx, &images.Image{ID: "image", Status: images.ImageActive, SHA512: sha})
	}
	tx.Commit()
	return s.Snapshot()
}

func TestRestoreKeepsUnknownBlobs(t *testing.T) {
	t.Parallel()
	s := open(t)
	collect := func(r state.Reader) []string {
		removed, err := CollectUnneeded(r, s, -time.Hour, nil)
		require.NoError(t, err)
		return removed
	}
	left := put(t, s, []byte("of a failed upload"))
	require.Equal(t, []string{left}, collect(history("", 0)), "a cluster that is about to get its id")
	left = put(t, s, []byte("of a failed upload"))
	require.Equal(t, []string{left}, collect(history("c", 0)))

	saved, later := put(t, s, []byte("saved")), put(t, s, []byte("later"))
	require.Empty(t, collect(history("c", 100, saved)))
	list, err := Unneeded(history("c", 100, saved), s, -time.Hour)
	require.NoError(t, err)
	require.Empty(t, list)
	require.Equal(t, []string{saved}, collect(history("c", 100)), "a deletion after the restore")

	s, err = Open(s.dir, nil)
	require.NoError(t, err)
	require.Empty(t, collect(history("c", 100)), "after a restart")
	require.Empty(t, collect(history("c", 100, later)), "its record was imported")
	require.Empty(t, collect(history("c", 200)), "a second restore, which lacks it again")

	require.NoError(t, os.WriteFile(filepath.Join(s.dir, EraFile), []byte(`{"era": "0`), 0o600))
	require.Empty(t, collect(history("c", 200)), "with a damaged file")
	require.True(t, s.Has(later))
}

func TestUnknownBlobsExpire(t *testing.T) {
	t.Parallel()
	var u Unknown
	now, restored := time.Now(), history("c", 100)
	require.True(t, u.Keeps(restored, "x"), "before the first look")
	file := u.Observe(history("c", 0), nil, now)
	require.False(t, u.Keeps(history("c", 0), "x"))
	require.True(t, u.Keeps(restored, "x"), "a restore in the middle of a sweep")

	for name, c := range map[string]struct {
		state state.Reader
		file  []byte
	}{"restored": {restored, file}, "restored on new disks": {restored, nil},
		"a new cluster that waits for its restore": {history("new", 0), file}} {
		noted := u.Observe(c.state, c.file, now)
		require.Nil(t, u.Observe(c.state, noted, now.Add(KeepUnknown-time.Minute)), name)
		require.True(t, u.Keeps(c.state, "x"), name)
		require.Nil(t, u.Observe(c.state, noted, now.Add(KeepUnknown)), name)
		require.False(t, u.Keeps(c.state, "x"), name)
	}
}
