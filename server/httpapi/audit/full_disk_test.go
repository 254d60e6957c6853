package audit

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testdisk"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// readAll returns the text of all files of a kind.
func readAll(t *testing.T, dir string, kind int) (text string) {
	paths, err := filepath.Glob(filepath.Join(dir, FileNames[kind]+"*"))
	require.NoError(t, err)
	for _, path := range paths {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		text += string(data)
	}
	return text
}

func TestMembersCannotFillTheReserve(t *testing.T) {
	t.Parallel()
	dir, space := t.TempDir(), diskspace.Space{Total: 6 << 20, Free: 1 << 20}
	defer diskspace.Pretend(dir, func() diskspace.Space { return space })()
	l := open(t, dir)
	const count = 1000
	for n := range count {
		path := fmt.Sprintf("/%s/%d", strings.Repeat("x", 200), n)
		l.Write(&Record{Path: path, Result: Refused})
		l.Write(&Record{Path: path, Result: Done})
		l.Write(&Record{Path: path, Result: Done, ByAdministrator: true})
	}
	kept := 0
	for _, kind := range []int{users, refusals} {
		text := readAll(t, dir, kind)
		require.LessOrEqual(t, int64(len(text)), space.Reserve()/32)
		require.Contains(t, text, `/950"`, "the newest records stay")
		kept += strings.Count(text, "\n")
	}
	require.EqualValues(t, 2*count-kept, testutil.ToFloat64(l.Collector()), "each deleted record is counted")
	require.Equal(t, count, strings.Count(readAll(t, dir, changes), "\n"))
}

func TestFullDiskRecordsDeletions(t *testing.T) {
	t.Parallel()
	dir := testdisk.Small(t, 32)
	l := open(t, dir)
	testdisk.Fill(t, dir)
	for range 3000 { // more than the refusals' own room
		l.Write(&Record{Path: strings.Repeat("x", 400), Result: Refused})
	}
	for range 100 {
		l.Write(&Record{Method: "DELETE", Result: Done, ByAdministrator: true})
		testdisk.Fill(t, dir)
	}
	require.Equal(t, 100, strings.Count(readAll(t, dir, changes), "DELETE"))
}
