package fencing

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const testID = "11111111-2222-4333-8444-555555555555"

func TestRecords(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	open := func() *Records {
		f, err := Open(dir)
		require.NoError(t, err)
		return f
	}
	ref := func(generation uint64, operation string) driver.InstanceRef {
		return driver.InstanceRef{InstanceID: testID, OperationID: operation, Generation: generation}
	}
	f := open()
	require.NoError(t, f.Check(ref(0, "")))
	require.NoError(t, f.Admit(ref(5, ""), 0))
	require.NoError(t, f.Note(ref(5, "op"), "start"))

	for _, f := range []*Records{f, open()} { // what is on disk counts as what is in memory
		require.ErrorIs(t, f.Check(ref(4, "")), driver.ErrConflict)
		require.ErrorIs(t, f.Admit(ref(4, ""), 0), driver.ErrConflict)
		require.ErrorContains(t, f.Check(ref(4, "")), "generation 4 is stale, this host has seen 5")
		require.NoError(t, f.Check(ref(5, "")))
		done, err := f.Done(ref(5, "op"), "start")
		require.NoError(t, err)
		require.True(t, done)
		for _, other := range [][2]string{{"op", "stop"}, {"other", "start"}, {"", "start"}} {
			done, err := f.Done(ref(5, other[0]), other[1])
			require.NoError(t, err)
			require.False(t, done, other)
		}
	}
	require.NoError(t, f.Note(ref(5, ""), "start"))
	done, err := f.Done(ref(5, ""), "start")
	require.NoError(t, err)
	require.False(t, done, "an empty operation id is never a repetition")

	require.ErrorIs(t, f.Admit(ref(6, ""), 7), driver.ErrConflict, "the guest's own metadata counts too")
	generation, err := f.Generation(testID)
	require.NoError(t, err)
	require.EqualValues(t, 5, generation, "a refused generation is not remembered")
}

func TestRecordsIgnoreDatesAndComplain(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f, err := Open(dir)
	require.NoError(t, err)
	ref := driver.InstanceRef{InstanceID: testID, Generation: 3}
	require.NoError(t, f.Admit(ref, 0))
	path := filepath.Join(dir, testID)
	old := time.Now().AddDate(-1, 0, 0)
	require.NoError(t, os.Chtimes(path, old, old))
	f, err = Open(dir)
	require.NoError(t, err)
	require.NoError(t, f.Admit(driver.InstanceRef{InstanceID: "other", Generation: 1}, 0))
	require.ErrorIs(t, f.Check(driver.InstanceRef{InstanceID: testID, Generation: 1}), driver.ErrConflict)

	f, err = Open(dir)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, []byte("{"), 0o600))
	require.ErrorContains(t, f.Check(ref), path, "a broken record is no licence")
	require.NoError(t, f.Check(driver.InstanceRef{InstanceID: "../" + testID}))
}
