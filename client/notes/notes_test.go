package notes

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func open(t *testing.T, dir string) *Folder {
	f := Open(dir)
	t.Cleanup(f.Close)
	return f
}

func TestFirstNotesShareOneFileAndLaterOnesWin(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "new")
	f := open(t, dir)
	for _, name := range []string{"a", "b", "c"} {
		require.NoError(t, f.Add(name, []byte("first\n"+name)))
	}
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, entries, 1)

	require.NoError(t, f.Add("b", []byte("second")))
	require.NoError(t, f.Add("c", []byte("second")))
	f.Remove("c")
	require.NoError(t, f.Add("d", []byte("in the new journal")))
	for _, f := range []*Folder{f, open(t, dir)} {
		require.Equal(t, []string{"a", "b", "d"}, f.Names())
		require.Equal(t, "first\na", string(f.Read("a")))
		require.Equal(t, "second", string(f.Read("b")))
		require.Nil(t, f.Read("c"))
	}
}

func TestCutLineLosesOnlyItsNote(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	whole := appendLine(nil, "a", []byte("kept"))
	line := appendLine(nil, "b", []byte("cut short"))
	for n := range line {
		require.NoError(t, os.WriteFile(filepath.Join(dir, journal), append(whole, line[:n]...), 0o600))
		require.NoError(t, open(t, dir).Add("c", []byte("later")))
		require.Equal(t, []string{"a", "c"}, open(t, dir).Names())
	}
}

func TestPruneSparesNotesThatAreUsedOrWrittenAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for _, name := range []string{"used", "unused", "written"} { // as 3c763d48 stores all notes
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o600))
		}
		f := open(t, dir)
		require.NoError(t, f.Add("line", []byte("x")))
		used := map[string]bool{"used": true}
		grace := func(string) time.Duration { return time.Minute }
		f.Prune(used, grace)
		require.Len(t, f.Names(), 4)
		time.Sleep(time.Hour)
		require.NoError(t, f.Add("written", []byte("again")))
		f.Prune(used, grace)
		require.Equal(t, []string{"used", "written"}, open(t, dir).Names())
		require.Equal(t, "used", string(f.Read("used")))
	})
}

// This test is not parallel, because the journals of other tests would count against maxOpenJournals.
func TestManyFoldersKeepFewFilesOpen(t *testing.T) {
	dir := t.TempDir()
	stillOpen := 0
	for i := range 2 * maxOpenJournals {
		f := open(t, filepath.Join(dir, strconv.Itoa(i)))
		require.NoError(t, f.Add("a", []byte("1")))
		require.NoError(t, f.Add("b", []byte("2")))
		require.Equal(t, []string{"a", "b"}, open(t, f.dir).Names())
		if f.end != nil {
			stillOpen++
		}
	}
	require.Equal(t, maxOpenJournals, stillOpen)
}
