package client

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/imagecache"
	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// realImages provides images from a cache that fetches them from the server, as in a real agent.
type realImages struct{ cache *imagecache.Cache }

func (i realImages) Get(ctx context.Context, img *images.Image, formats []string) (*driver.Image, func(), error) {
	e, err := i.cache.Get(ctx, imagecache.ImageOf(img), formats)
	if err != nil {
		return nil, nil, err
	}
	if e.Format == imagecache.FormatNone {
		return nil, e.Release, nil
	}
	return &driver.Image{Path: e.Path, Format: e.Format}, e.Release, nil
}

func (i realImages) Restore(ctx context.Context, path string, img *images.Image) error {
	if img == nil {
		return i.cache.Restore(ctx, path, nil)
	}
	return i.cache.Restore(ctx, path, new(imagecache.ImageOf(img)))
}

// image uploads a raw image to the server.
func (w *world) image(bytes []byte) *images.Image {
	w.t.Helper()
	b, err := w.srv.Blobs().Create(callContext(w.t))
	require.NoError(w.t, err)
	_, err = b.Write(bytes)
	require.NoError(w.t, err)
	sums, err := b.Commit()
	require.NoError(w.t, err)
	img := images.Image{ID: structs.ImageID(nomadlike.NewUUID()), Name: "disk", Status: images.ImageActive,
		Visibility: "public", DiskFormat: "raw", ContainerFormat: "bare",
		Size: sums.Size, SHA512: sums.SHA512, CreatedAt: structs.TimeOf(time.Now())}
	_, err = images.ImageUpsert.Propose(callContext(w.t), w.srv, &images.ImageUpsertRequest{Image: img, Create: true})
	require.NoError(w.t, err)
	return &img
}

// A host that gets the request to cache an image has the complete file before any instance uses it.
// A failure of one image does not affect the next one.
func TestCacheImages(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	n := &node{id: structs.HostID(nomadlike.NewUUID()), name: "host-raw", drv: &gated{
		Driver: fake.New(nil), gates: map[string]*gate{}}}
	require.NoError(t, n.drv.Configure(callContext(t), &driver.Configuration{
		Settings: []byte(`{"hypervisor_hostname": "host-raw", "image_formats": ["raw"]}`)}))
	t.Cleanup(func() { require.NoError(t, n.drv.Close()) })
	lazy := newNode(t, "host-lazy") // its driver needs no image files
	a := w.newAgent(w.wire, n, lazy)
	dir := t.TempDir()
	from := &ImageFetcher{Pool: a.pool, Servers: func() []string { return []string{w.addr} },
		Self: a.rpc.Addr().String()}
	cache, err := imagecache.New(imagecache.Config{Dir: dir, Fetch: from.Fetch})
	require.NoError(t, err)
	a.c.cfg.Images = realImages{cache}
	a.c.Start()
	for _, h := range a.hosts {
		eventually(t, "registration", func() bool { return h.currentEpoch() != 0 })
	}
	disk := make([]byte, 3<<20)
	_, _ = rand.Read(disk)
	img := w.image(disk)
	file := filepath.Join(dir, img.SHA512+".img")

	resp, err := a.c.cacheImage(callContext(t), &instances.CacheImageRequest{HostID: lazy.id, Image: img})
	require.NoError(t, err)
	require.True(t, resp.Unneeded)
	require.NoFileExists(t, file)
	_, err = a.c.cacheImage(callContext(t), &instances.CacheImageRequest{HostID: "nobody", Image: img})
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
	_, err = a.c.cacheImage(callContext(t), &instances.CacheImageRequest{
		HostID: n.id, Image: &images.Image{ID: "queued"}})
	require.True(t, structs.IsKind(err, structs.KindInvalid), "%v", err)

	agg, err := instances.AggregateCreate.Propose(callContext(t), w.srv, &instances.AggregateCreateRequest{
		UUID: "u", Name: "a", Now: 1})
	require.NoError(t, err)
	for _, h := range []structs.HostID{lazy.id, n.id} {
		_, err = instances.AggregateAddHost.Propose(callContext(t), w.srv, &instances.AggregateHostRequest{
			ID: agg.ID, HostID: h})
		require.NoError(t, err)
	}
	sub, _ := w.srv.Events().Subscribe(w.srv.Stale().Index())
	_, err = commands.ImageCachingBegin.Propose(callContext(t), w.srv, &instances.ImageCachingBeginRequest{
		ID: "c", AggregateID: agg.ID, Images: []structs.ImageID{"gone", img.ID}, Now: 2})
	require.NoError(t, err)
	eventually(t, "its end", func() bool { return instances.GetImageCaching(w.srv.Stale(), "c") == nil })
	require.FileExists(t, file)
	events, whole, err := sub.Next(callContext(t))
	require.NoError(t, err)
	require.True(t, whole)
	did := map[structs.HostID]instances.ImageCachingHost{}
	for _, e := range events {
		if c, ok := e.Entity.(*instances.ImageCaching); ok {
			for _, h := range c.Done {
				did[h.HostID] = h
			}
		}
	}
	require.Equal(t, instances.ImageCachingHost{HostID: n.id, Cached: []structs.ImageID{img.ID},
		Failed: []structs.ImageID{"gone"}}, did[n.id])
	require.Equal(t, []structs.ImageID{"gone", img.ID}, did[lazy.id].Failed, "a driver without image files")
	got, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, disk, got)
}

// Power actions and maintenance are passed to the host's driver, and its errors are returned.
func TestHostPower(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	n := newNode(t, "host-000")
	w.agent(n)
	ctx := callContext(t)
	healthy := func(want bool) func(r state.Reader) bool {
		return func(r state.Reader) bool { return instances.GetHost(r, n.id).DriverHealthy == want }
	}
	require.NoError(t, w.srv.HostMaintenance(ctx, n.id, true))
	require.NoError(t, w.srv.HostPower(ctx, n.id, "shutdown"))
	w.until("the host without power", healthy(false))
	require.NoError(t, w.srv.HostPower(ctx, n.id, "startup"))
	w.until("the host with power", healthy(true))
	require.Error(t, w.srv.HostPower(ctx, n.id, "dance"))
	err := w.srv.HostPower(ctx, "nobody", "reboot")
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
}

// If the driver does not support the action, the caller gets KindNotSupported.
func TestHostPowerUnsupported(t *testing.T) {
	t.Parallel()
	n := newNode(t, "host-000")
	c := &Client{hosts: map[structs.HostID]*Host{n.id: {driver: unable{n.drv}}}}
	_, err := c.hostPower(callContext(t), &instances.HostPowerRequest{HostID: n.id, Action: "reboot"})
	require.True(t, structs.IsKind(err, structs.KindNotSupported), "%v", err)
	_, err = c.hostMaintenance(callContext(t), &instances.HostMaintenanceRequest{HostID: n.id})
	require.True(t, structs.IsKind(err, structs.KindNotSupported), "%v", err)
}

// unable is a driver without support for host actions.
type unable struct{ *gated }

func (unable) HostPower(ctx context.Context, a driver.HostPowerAction) error {
	return driver.Unsupported{}.HostPower(ctx, a)
}

func (unable) HostMaintenance(ctx context.Context, on bool) error {
	return driver.Unsupported{}.HostMaintenance(ctx, on)
}

// A server asks a host how it has connected a port. Hosts of the fake driver connect ports to
// nothing.
func TestPortWiring(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute)
	n := newNode(t, "host-000")
	w.agent(n)
	var p *networks.PortWiring
	eventually(t, "the answer", func() (answered bool) {
		var err error
		p, err = w.srv.PortWiring(callContext(t), n.id, "port")
		return err == nil
	})
	require.Equal(t, &networks.PortWiring{Simulated: true}, p)
	ports := &networks.HostPortsRequest{HostID: n.id, Ports: []networks.PortAddresses{{ID: "port"}}}
	alive, err := w.srv.PingPorts(callContext(t), ports)
	require.NoError(t, err)
	require.Equal(t, []structs.PortID{"port"}, alive)
	ports.InstanceID = "missing"
	require.ErrorContains(t, w.srv.ReplugPorts(callContext(t), ports), "not on this host", "the driver resets links")
	_, err = w.srv.PortWiring(callContext(t), "nobody", "port")
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
}

// A simulated host reports the physical networks of its configuration.
func TestSimulatedNetworks(t *testing.T) {
	t.Parallel()
	h := &Host{c: &Client{cfg: Config{Advertise: "10.0.0.1:4747"}}, cfg: HostConfig{Physical: []string{"provider"}}}
	facts := h.networkFacts()
	require.Empty(t, facts.Refuses(&networks.Network{Type: networks.TypeFlat, PhysicalNetwork: "provider"}))
	require.Empty(t, facts.Refuses(&networks.Network{Type: networks.TypeVXLAN}))
}

func TestHostReportsOnlyResultsOfItsGuests(t *testing.T) {
	t.Parallel()
	w, own, other := steadyWorld(t), newNode(t, "a"), newNode(t, "b")
	a := w.agent(own)
	id := w.active(1)[0]
	b := w.agent(other)
	require.ErrorContains(t, a.hosts[own.id].SetGuestResult(callContext(t), id, 1), "no batch job")
	eventually(t, "the host has its epoch", func() bool { return b.hosts[other.id].currentEpoch() != 0 })
	require.EqualError(t, b.hosts[other.id].SetGuestResult(callContext(t), id, 1), instances.NotFound(id).Error())
}
