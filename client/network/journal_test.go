package network

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func TestJournal(t *testing.T) {
	t.Parallel()
	j := journal{path: filepath.Join(t.TempDir(), journalFile)}
	view, err := j.read()
	require.NoError(t, err)
	require.Nil(t, view)

	views := []*networks.HostView{{}}
	for i := range maxRecords + 3 {
		next := &networks.HostView{Index: uint64(i), Networks: []networks.HostNetwork{
			{ID: "n", Ports: []networks.HostPort{{MAC: "a"}, {MAC: "b", Order: i}}}}}
		require.NoError(t, j.write(next, views[i].ChangeTo(next)))
		views = append(views, next)
	}
	view, err = j.read()
	require.NoError(t, err)
	require.Equal(t, views[len(views)-1], view)
	info, err := os.Stat(j.path)
	require.NoError(t, err)
	require.Less(t, info.Size(), int64(2000), "the journal has started again")

	require.NoError(t, os.Truncate(j.path, info.Size()-1))
	view, err = j.read()
	require.NoError(t, err)
	require.Equal(t, views[len(views)-2], view, "an incomplete record does not count")
}
