package fencing

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testdisk"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestRecordIsWrittenOnAFullDisk(t *testing.T) {
	t.Parallel()
	disk := testdisk.Small(t, 1)
	f, err := Open(filepath.Join(disk, "fence"))
	require.NoError(t, err)
	old := driver.InstanceRef{InstanceID: testID, OperationID: "a long name of an operation", Generation: 1}
	require.NoError(t, f.Admit(old, 0))
	require.NoError(t, f.Note(old, "start"))
	testdisk.Fill(t, disk)

	next := driver.InstanceRef{InstanceID: testID, OperationID: "short", Generation: 2}
	require.NoError(t, f.Admit(next, 0))
	require.NoError(t, f.Note(next, "stop"))
	f, err = Open(filepath.Join(disk, "fence"))
	require.NoError(t, err)
	require.ErrorIs(t, f.Check(old), driver.ErrConflict)
	done, err := f.Done(next, "stop")
	require.NoError(t, err)
	require.True(t, done)
}
