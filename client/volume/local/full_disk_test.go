package local

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testdisk"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

// A deletion must write the volume's record before it frees any space, so it needs the store's spare room.
func TestCopyIsDeletedOnAFullDisk(t *testing.T) {
	t.Parallel()
	disk := testdisk.Small(t, 16)
	s, err := New(Config{Dir: filepath.Join(disk, "volumes"), RunDir: t.TempDir(), HostID: "b"})
	require.NoError(t, err)
	defer s.Close()
	v := newVolume(s, "70a599e0-31e7-49b7-b260-868f441e862b")
	require.NoError(t, v.updateState(func(s *state) { s.Top = "1.raw" }))
	require.NoError(t, os.WriteFile(v.path("1.raw"), []byte("data"), 0o600))
	testdisk.Fill(t, disk)

	layout := &volumes.Layout{ID: v.id, Generation: 1, Engine: "a", Copies: []volumes.Copy{{HostID: "a"}}}
	layout.Hosts = append(layout.Hosts, "b")
	require.NoError(t, s.Delete(t.Context(), layout))
	require.NoFileExists(t, v.path("1.raw"))
}
