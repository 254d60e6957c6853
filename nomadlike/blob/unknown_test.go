package blob

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup/restore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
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

func TestUnknownBlobsStayUntilTheyAreDeleted(t *testing.T) {
	t.Parallel()
	m, s := fsmtest.New(), open(t)
	require.NoError(t, fsmtest.Propose(m, settings.FormatRaise,
		&settings.FormatRaiseRequest{Format: fsm.FormatKeeping}))
	s.Unknown().ID = "images@s"
	collect := func() []string {
		removed, err := CollectUnneeded(m.Store.Snapshot(), s, -time.Hour, nil)
		require.NoError(t, err)
		require.NoError(t, s.Unknown().Report(t.Context(), m, m.Store.Snapshot()))
		return removed
	}
	unknown := put(t, s, []byte("later"))
	require.NoError(t, fsmtest.Propose(m, restore.Recovered, &fsm.None{}))
	require.Empty(t, collect())
	record := backups.GetUnknown(m.Store.Snapshot(), "images@s")
	require.Equal(t, []int64{1, 5}, []int64{int64(record.Files), record.Bytes})
	left := put(t, s, []byte("of a failed upload after the restore"))
	require.Equal(t, []string{left}, collect())

	// Release 0.2.0 has noted only a time.
	old := fmt.Sprintf(`{"era": %q, "keep_until": "2020-01-01T00:00:00Z"}`, objects.Era(m.Store.Snapshot()))
	require.NoError(t, os.WriteFile(filepath.Join(s.dir, EraFile), []byte(old), 0o600))
	require.Empty(t, collect())

	require.NoError(t, fsmtest.Propose(m, volumes.DeleteUnknown, &backups.IDRequest{ID: "images@s"}))
	require.True(t, s.Unknown().Outdated(m.Store.Snapshot()))
	require.Equal(t, []string{unknown}, collect())
	require.Nil(t, backups.GetUnknown(m.Store.Snapshot(), "images@s"))
}
