package program

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

func TestOutput(t *testing.T) {
	t.Parallel()
	o := &output{dir: t.TempDir()}
	write := func(offset int64, data string, oldest bool, want int64) {
		t.Helper()
		end, err := o.write(offset, []byte(data), oldest)
		require.NoError(t, err)
		require.Equal(t, want, end)
	}
	read := func(offset int64) string {
		out, err := o.read(offset)
		require.NoError(t, err)
		return string(out.Data)
	}
	write(0, "ab", true, 2)
	write(1, "bc\n", false, 4)
	write(0, "ab", true, 4)
	write(9, "x", false, 4)
	write(9, "x", true, 10)
	require.Equal(t, "bc\n[kilonova: 5 bytes are missing]\nx", read(1))
	require.Empty(t, read(99))

	for i := range int64(10) {
		write(10+i*maxPost, strings.Repeat("y", maxPost), false, 10+(i+1)*maxPost)
	}
	require.Len(t, strings.TrimPrefix(read(0), "[kilonova: 2097162 bytes are missing]\n"), keptBytes)
	files, _, err := o.segments()
	require.NoError(t, err)
	require.Len(t, files, 8)
}

func TestOutputLeavesTheReserve(t *testing.T) {
	t.Parallel()
	o := &output{dir: t.TempDir()}
	undo := diskspace.Pretend(o.dir, func() diskspace.Space { return diskspace.Space{Total: 300, Free: 102} })
	_, err := o.write(0, []byte("lost"), true)
	undo()
	require.ErrorAs(t, err, new(*diskspace.FullError))
	_, err = o.write(4, []byte("kept"), false)
	require.NoError(t, err)
	out, err := o.read(0)
	require.NoError(t, err)
	require.Equal(t, "[kilonova: 4 bytes are missing]\nkept", string(out.Data))
}
