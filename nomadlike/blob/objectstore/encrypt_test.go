package objectstore

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
)

func (c *cluster) putEncrypted(key string, data []byte) objects.Piece {
	w, err := c.servers[0].CreateEncrypted(c.t.Context(), int64(len(data)))
	require.NoError(c.t, err)
	defer w.Close()
	_, err = w.Write(data)
	require.NoError(c.t, err)
	piece, err := w.Spread(c.t.Context())
	require.NoError(c.t, err)
	require.NoError(c.t, c.commit(key, piece))
	return piece
}

func TestEncryptedRanges(t *testing.T) {
	c := newCluster(t, 2, 1)
	const one = objects.PackageSize
	edges := []int64{0, 1, one - 1, one, one + 1, 2 * one, chunkSize, chunkSize + one + 7}
	for n := 1; n < len(edges); n++ {
		data := random(int(edges[n]))
		p := c.putEncrypted(fmt.Sprint(n), data)
		c.await("one copy of each", func() bool { return c.servers[0].files("")+c.servers[1].files("") == n })
		for i, from := range edges[:n] {
			for _, to := range edges[i : n+1] {
				for _, s := range c.servers {
					got, err := s.read(from, to-from, p)
					require.NoError(t, err)
					require.True(t, bytes.Equal(data[from:to], got), "%d to %d of %d", from, to, p.Size)
				}
			}
		}
	}
}

func TestEncryptedBlobIsRepairedAndNeedsItsKey(t *testing.T) {
	c, data := newCluster(t, 3, 0), random(3*chunkSize)
	p := c.putEncrypted("k", data)
	c.awaitFiles("blobs", 1, 1, 1)
	file, err := os.ReadFile(c.servers[2].path(p.Blob))
	require.NoError(t, err)
	require.False(t, bytes.Contains(file, data[:16]) || bytes.Contains(file, p.Key))

	damage(t, c.servers[0], p, chunkSize+100)
	got, err := c.servers[0].read(0, p.Size, p)
	require.NoError(t, err)
	require.True(t, bytes.Equal(data, got))
	c.await("the repair", func() bool { return c.servers[0].isIntact(p, file) })

	p.Key = c.putEncrypted("other", data).Key
	_, err = c.servers[0].read(0, p.Size, p)
	require.ErrorIs(t, err, errLost)
}
