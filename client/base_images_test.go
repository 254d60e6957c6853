package client

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/imagecache"
	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The base image of a guest that the cluster does not know is never pruned. A client that starts
// fetches it again if it is missing.
func TestBaseImageOfAnUnknownGuest(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	n := &node{id: structs.HostID(nomadlike.NewUUID()), name: "host-raw", drv: &gated{
		Driver: fake.New(nil), gates: map[string]*gate{}}}
	require.NoError(t, n.drv.Configure(callContext(t), &driver.Configuration{
		Settings: []byte(`{"hypervisor_hostname": "host-raw", "image_formats": ["raw"]}`)}))
	t.Cleanup(func() { require.NoError(t, n.drv.Close()) })
	a := w.newAgent(w.wire, n)
	from := &ImageFetcher{Pool: a.pool, Servers: func() []string { return []string{w.addr} },
		Self: a.rpc.Addr().String()}
	dir := t.TempDir()
	cache, err := imagecache.New(imagecache.Config{Dir: dir, Fetch: from.Fetch})
	require.NoError(t, err)
	a.c.cfg.Images = realImages{cache}
	base, unused := w.image([]byte("the base of a guest")), w.image([]byte("of no guest"))
	file := func(img *images.Image) string { return filepath.Join(dir, img.SHA512+".img") }
	_, err = n.drv.Create(callContext(t), &driver.InstanceSpec{
		InstanceRef: driver.InstanceRef{InstanceID: nomadlike.NewUUID(), OperationID: "o", Generation: 1},
		VCPUs:       1, MemoryMiB: 64, Image: &driver.Image{ID: "i", Path: file(base), Format: "raw"}})
	require.NoError(t, err)

	inUse, err := a.c.imagesInUse(callContext(t))
	require.NoError(t, err)
	require.Nil(t, inUse, "the images in use must be unknown before the first reconciliation")
	a.c.Start()
	eventually(t, "the missing base image", func() bool { _, err := os.Stat(file(base)); return err == nil })
	entry, err := cache.Get(callContext(t), imagecache.ImageOf(unused), []string{"raw"})
	require.NoError(t, err)
	entry.Release()

	inUse, err = a.c.imagesInUse(callContext(t))
	require.NoError(t, err)
	removed, err := cache.Prune(inUse, 0, -time.Minute)
	require.NoError(t, err)
	require.Equal(t, []string{filepath.Base(file(unused))}, removed)
	require.FileExists(t, file(base))
}
