package imagecache

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAppendSparseKeepsContent(t *testing.T) {
	t.Parallel()
	hole, data := make([]byte, 3*len(zeros)+5), []byte("data")
	for _, parts := range [][][]byte{{hole}, {hole, data}, {data, hole}, {data, hole, hole, data, {0}},
		{slices.Concat(hole, data, hole)}} {
		path := filepath.Join(t.TempDir(), "image")
		f, err := os.Create(path)
		require.NoError(t, err)
		for _, part := range parts {
			require.NoError(t, appendSparse(f, part))
		}
		require.NoError(t, f.Close())
		got, err := os.ReadFile(path)
		require.NoError(t, err)
		require.True(t, bytes.Equal(slices.Concat(parts...), got))
	}
}
