package rootkey

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

var secret, label = []byte("a token key"), []byte("entry 7")

func load(t *testing.T, dir string, isNew bool) *Ring {
	r, err := Load(filepath.Join(dir, "root"), filepath.Join(dir, "data"), isNew)
	require.NoError(t, err)
	return r
}

func requireOpens(t *testing.T, r *Ring, sealed []byte) {
	plain, err := r.Open(sealed, label)
	require.NoError(t, err)
	require.Equal(t, secret, plain)
}

func TestRotation(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := load(t, dir, false)
	require.Equal(t, secret, r.Seal(secret, label), "an upgraded server waits for the cluster's key")
	first := Key{}.Next()
	require.NoError(t, r.Adopt(first))
	stolen, before := load(t, dir, false), r.Seal(secret, label)
	require.NotContains(t, string(before), string(secret))
	require.NoError(t, r.Adopt(first.Next()))
	require.NoError(t, r.Adopt(first))
	after := r.Seal(secret, label)
	for _, sealed := range [][]byte{secret, before, after} {
		requireOpens(t, load(t, dir, false), sealed)
	}
	_, err := r.Open(after, []byte("entry 8"))
	require.Error(t, err)
	_, err = stolen.Open(after, label)
	require.ErrorContains(t, err, "lacks data key 1")
	require.NoError(t, r.writeRoots([]Key{first}))
	_, err = Load(r.rootFile, r.dataFile, false)
	require.ErrorContains(t, err, "does not decrypt")
}

func TestInterruptedRotation(t *testing.T) {
	t.Parallel()
	for _, rewritten := range []bool{false, true} {
		dir := t.TempDir()
		r := load(t, dir, true)
		old, next, sealed := r.Root(), r.Root().Next(), r.Seal(secret, label)
		if rewritten {
			require.NoError(t, r.Adopt(next))
		}
		require.NoError(t, r.writeRoots([]Key{next, old}))
		requireOpens(t, load(t, dir, false), sealed)
		require.Equal(t, []Key{next}, load(t, dir, false).inRootFile)
	}
}

func TestMissingRootKey(t *testing.T) {
	t.Parallel()
	r := load(t, t.TempDir(), true)
	require.NoError(t, os.Remove(r.rootFile))
	_, err := Load(r.rootFile, r.dataFile, false)
	require.ErrorContains(t, err, "Copy it from another server")
}

func TestStream(t *testing.T) {
	t.Parallel()
	for _, encrypts := range []bool{false, true} {
		r := load(t, t.TempDir(), encrypts)
		for _, size := range []int{20, 64 << 10, 200_000} {
			want, file := bytes.Repeat(secret, size)[:size], new(bytes.Buffer)
			w, err := r.SealStream(file, label)
			require.NoError(t, err)
			_, err = w.Write(want)
			require.NoError(t, err)
			require.NoError(t, w.Close())
			require.Equal(t, !encrypts, bytes.Contains(file.Bytes(), secret))
			plain, n, err := r.OpenStream(file, int64(file.Len()), label)
			require.NoError(t, err)
			require.EqualValues(t, size, n)
			got, err := io.ReadAll(plain)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	}
}
