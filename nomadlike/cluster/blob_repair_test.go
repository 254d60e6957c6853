package cluster

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/distribution"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// upload creates an active image with the data through a server, and returns its SHA-512.
func upload(t *testing.T, m *member, id structs.ImageID, data []byte) string {
	t.Helper()
	ctx := testContext(t)
	w, err := m.Blobs().Create(ctx)
	require.NoError(t, err)
	_, err = w.Write(data)
	require.NoError(t, err)
	sums, err := w.Commit()
	require.NoError(t, err)
	servers, err := m.Blobs().Spread(ctx, sums.SHA512)
	require.NoError(t, err)
	_, err = images.ImageCreate.Propose(ctx, m, &images.ImageCreateRequest{
		Image: images.Image{ID: id, Status: images.ImageActive, Size: sums.Size, SHA512: sums.SHA512,
			Servers: servers}})
	require.NoError(t, err)
	return sums.SHA512
}

// holders returns the members that have a blob on their disk.
func (c *testCluster) holders(sha string) (ids []structs.ServerID) {
	for _, m := range c.members {
		if m.Server != nil && m.blobs.Local().Has(sha) {
			ids = append(ids, m.id)
		}
	}
	return ids
}

// repairAll has every member repair its store; what is old enough to go is all that was put before.
func (c *testCluster) repairAll() {
	c.t.Helper()
	for _, m := range c.members {
		if m.Server != nil {
			require.NoError(c.t, m.blobs.Repair(testContext(c.t), 0))
		}
	}
}

// awaitImages waits until all members say that they have their image data.
func (c *testCluster) awaitImages() {
	c.t.Helper()
	for _, m := range c.members {
		require.Eventually(c.t, func() bool { return m.identity().Images == structs.ImagesComplete },
			testwait.Timeout, 10*time.Millisecond)
	}
}

// damage changes the first byte of a blob on a member's disk.
func (m *member) damage(sha string) {
	m.t.Helper()
	f, _, err := m.blobs.Local().Open(sha)
	require.NoError(m.t, err)
	b, err := io.ReadAll(f)
	require.NoError(m.t, err)
	require.NoError(m.t, f.Close())
	b[0] ^= 1
	require.NoError(m.t, os.WriteFile(f.Name(), b, 0o600))
}

func (m *member) read(t *testing.T, sha string) ([]byte, error) {
	t.Helper()
	r, _, err := m.Blobs().Open(testContext(t), sha)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// An image is stored on the configured number of servers, and all servers can send it. When a
// server that stores it is removed from Raft, another one gets a copy.
func TestImageCopies(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 3, options{copies: 1})
	c.awaitImages()
	data := bytes.Repeat([]byte("x"), 1<<20)
	var shas []string
	for i := range 6 {
		data[0] = byte(i)
		shas = append(shas, upload(t, c.members[i%3], structs.ImageID(rune('a'+i)), data))
	}
	c.repairAll() // copies the data to the servers that must store it
	c.repairAll() // removes it from the others
	for i, sha := range shas {
		peers, err := c.members[0].node.Peers()
		require.NoError(t, err)
		require.Equal(t, c.members[0].blobs.Keepers(sha, peers), c.holders(sha))
		data[0] = byte(i)
		for _, m := range c.members {
			got, err := m.read(t, sha)
			require.NoError(t, err)
			require.True(t, bytes.Equal(data, got))
		}
	}
	c.repairAll()
	for _, sha := range shas {
		require.Len(t, c.holders(sha), 1, "another repair must not move the data")
	}
}

// A server that received an image for another server keeps its copy until that server has one.
func TestSurplusStaysUntilItIsKept(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 3, options{copies: 2})
	c.awaitImages()
	data := []byte("some bytes")
	sha := upload(t, c.leader(), "i", data)
	c.repairAll()
	c.repairAll()
	kept := c.holders(sha)
	require.Len(t, kept, 2)
	// The third server gets a copy, and one that must have the data loses its own. The third server
	// must keep its copy until the other one has the data again.
	var third, lost *member
	for _, m := range c.members {
		if m.id != kept[0] && m.id != kept[1] {
			third = m
		}
		if m.id == kept[0] {
			lost = m
		}
	}
	require.NoError(t, third.blobs.Pull(testContext(t), sha, lost.addr))
	require.NoError(t, lost.blobs.Local().Delete(sha))
	require.NoError(t, third.blobs.Repair(testContext(t), 0))
	require.Contains(t, c.holders(sha), third.id)
	c.repairAll()
	c.repairAll()
	require.Equal(t, kept, c.holders(sha))
}

// Damaged data on a disk is detected when it is read to the end, when a host reports it, and when
// the store is verified. It is then replaced from another server.
func TestDamagedBlobs(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 3, options{})
	c.awaitImages()
	ctx, data := testContext(t), bytes.Repeat([]byte("0123456789"), 100_000)
	l := c.leader()
	sha := upload(t, l, "i", data)
	c.repairAll()
	require.Len(t, c.holders(sha), 3)

	l.damage(sha)
	got, err := l.read(t, sha)
	require.ErrorContains(t, err, "damaged")
	require.Less(t, len(got), len(data))
	got, err = l.read(t, sha)
	require.NoError(t, err, "from another server")
	require.True(t, bytes.Equal(data, got))
	c.repairAll()
	require.Len(t, c.holders(sha), 3)

	l.damage(sha)
	host := func(sure bool) ([]byte, error) {
		r, _, err := distribution.OpenBlob(ctx, l.pool, l.addr, blobstream.BlobRequest{
			SHA512: sha, Host: true, NoHosts: true,
			Sure: sure})
		require.NoError(t, err)
		defer r.Close()
		return io.ReadAll(r)
	}
	got, err = host(false)
	require.NoError(t, err)
	require.False(t, bytes.Equal(data, got),
		"the server must send the damaged data, because hosts verify it themselves")
	got, err = host(true)
	require.NoError(t, err)
	require.True(t, bytes.Equal(data, got))
	c.repairAll()

	f := c.follower()
	f.damage(sha)
	f.blobs.VerifyAll(ctx)
	require.Eventually(t, func() bool {
		got, err := f.read(t, sha)
		return err == nil && f.blobs.Local().Has(sha) && bytes.Equal(data, got)
	}, testwait.Timeout, 10*time.Millisecond)
}

// A server verifies its store periodically.
func TestVerifyLoop(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 3, options{verify: 50 * time.Millisecond})
	l := c.leader()
	data := []byte("some bytes")
	sha := upload(t, l, "i", data)
	c.repairAll()
	f := c.follower()
	f.damage(sha)
	require.Eventually(t, func() bool {
		r, _, err := f.blobs.Local().Open(sha)
		if err != nil {
			return false
		}
		defer r.Close()
		got, err := io.ReadAll(r)
		return err == nil && bytes.Equal(data, got)
	}, testwait.Timeout, 5*time.Millisecond, "it is not mended")
}

// A new server has the image data when it gets its vote. Data that is lost does not delay that.
func TestNewServerCopiesImagesBeforeItVotes(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newTestCluster(t, 1)
	l := c.leader()
	sha := upload(t, l, "kept", []byte("kept"))
	require.NoError(t, l.blobs.Local().Delete(upload(t, l, "lost", []byte("lost"))))
	m := &member{t: t, id: "new"}
	c.members = append(c.members, m)
	m.startWith(options{memory: true}, c.join())
	c.awaitVote(m)
	require.Contains(t, c.holders(sha), m.id)
}

// Wiping the servers one by one loses no image, if each has its copies before the next is wiped.
func TestImagesOutlastAllDisks(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newTestCluster(t, 3)
	sha := upload(t, c.leader(), "i", []byte("some bytes"))
	for _, m := range c.members {
		c.awaitImages()
		m.stop()
		require.NoError(t, os.RemoveAll(filepath.Join(m.dir, "images")))
		m.startWith(options{}, c.join())
	}
	c.awaitImages()
	require.Len(t, c.holders(sha), 3)
}
