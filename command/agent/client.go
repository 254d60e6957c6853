package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/client"
	"github.com/kilonova-cloud/kilonova/client/configdrive"
	"github.com/kilonova-cloud/kilonova/client/drivermanager"
	"github.com/kilonova-cloud/kilonova/client/imagecache"
	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/client/runner"
	"github.com/kilonova-cloud/kilonova/client/sampler"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/distribution"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/version"
)

// newClient creates the hosts of this agent: this machine, or the simulated or remote ones of
// its configuration.
func (a *agent) newClient() error {
	c := a.config.Client
	if len(c.Drivers) == 0 {
		return fmt.Errorf("the client has no driver (want one in client { drivers = [...] })")
	}
	cfg, err := a.clientConfig(c.StateDir)
	if err != nil {
		return err
	}
	if c.Drivers[0] != "fake" {
		if err := letThrough(a.config.DataDir, c.StateDir); err != nil {
			a.logger.Warn("a hypervisor that runs as another user may not have access to its files", "error", err)
		}
	}
	if c.Drivers[0] != "fake" {
		cfg.ConfigDrives = filepath.Join(c.StateDir, "config-drives")
		cfg.Outputs = filepath.Join(c.StateDir, "outputs")
		cfg.ConfigDriveFormat, cfg.VendorData = configdrive.Format(c.ConfigDriveFormat), a.vendorData
		cfg.ConfigDriveInterfaces = c.ConfigDriveInterfaces
	}
	if c.VeNCrypt.CAFile != "" {
		cfg.VeNCrypt = c.VeNCrypt.TLS
	}
	if c.CPUMetrics {
		cfg.Metrics = client.NewCPUMonitor("/proc", "/sys").Measure
	}
	a.session = uuid.NewV4().String()
	a.client = client.New(cfg, a.session)
	name := c.Drivers[0]
	if a.drivers, err = newDriverSet(a, name); err != nil {
		return err
	}
	hosts, err := a.localHosts()
	for _, h := range hosts {
		if err := a.addHost(name, h); err != nil {
			return err
		}
	}
	return err
}

// clientConfig returns the configuration that all drivers need, with files below dir.
func (a *agent) clientConfig(dir string) (client.Config, error) {
	images, err := a.newImages(imagesDir(config.Client{StateDir: dir}))
	if err != nil {
		return client.Config{}, err
	}
	scratch := filepath.Join(dir, "scratch")
	wall := clock.New(nil, filepath.Join(dir, clock.File))
	now, _ := wall.Trusted() // no file is older than the zero time of a hold
	if err := runner.SweepScratch(scratch, now); err != nil {
		a.logger.Warn("cannot remove files of earlier snapshots", "dir", scratch, "error", err)
	}
	return client.Config{RPC: a.rpc, Pool: a.pool, Servers: a.servers, Gossiped: a.member.Gossiped,
		CheckServers: a.member.CheckServers, Advertise: a.rpcAddr, Version: version.Get().Version,
		Images: images, OpenImage: images.cache.OpenOrigin, Prune: images.prune, Upload: images.upload,
		Scratch: scratch, Clock: wall, HardwareNotes: filepath.Join(dir, "hardware"),
		SecretKey: a.config.Gossip.Key, TrustPeers: a.trustMigrationPeers, Logger: a.logger}, nil
}

// imagesDir returns the directory of the hosts' image cache.
func imagesDir(c config.Client) string { return filepath.Join(c.StateDir, "images") }

// driverDir returns the data directory of a driver.
func driverDir(c *config.Config, name string) string {
	return filepath.Join(c.DataDir, "drivers", name)
}

// letThrough adds search permission, and nothing else, to the agent's own directories. A stock
// libvirtd runs QEMU as another user, who needs access to the guests' disks and base images below
// them. Other files there are protected by their own modes. Parent directories belong to the
// operator: the driver reports those that QEMU cannot enter.
func letThrough(dirs ...string) error {
	for _, dir := range dirs {
		info, err := os.Stat(dir)
		if err != nil {
			return err
		}
		mode := info.Mode().Perm()
		if mode&0o001 != 0 { // a group without that right is the server's, which must stay out
			continue
		}
		if err := os.Chmod(dir, mode|0o011); err != nil {
			return err
		}
	}
	return nil
}

func (a *agent) addHost(driverName string, l localHost) error {
	usage := &sampler.Config{File: l.prefix + ".usage"}
	if l.forDriver == "" && runtime.GOOS == "linux" {
		usage.Machine = client.NewCPUMonitor("/proc", "/sys").Sample
	}
	h := a.client.AddHost(client.HostConfig{ID: l.id, IDFile: l.idFile, Name: l.name, Zone: a.config.Zone,
		DriverName: driverName, LeaseFile: l.prefix + ".lease", BootFile: l.prefix + ".boot",
		GuestDir: l.prefix + ".guests", Usage: usage,
		ResumeGuests: a.config.Client.ResumeGuests, FakeChecks: driverName == "fake",
		Reserved: a.config.Client.Reserved.Resources(), Physical: a.physicalNetworks(),
		Offer: a.config.Client.Offer, External: a.externalVolumes()},
		func(h *client.Host) driver.Driver { return a.drivers.open(l.forDriver, h) })
	if l.forDriver == "" {
		a.host = h
	}
	d := a.drivers.drivers[l.forDriver]
	caps := a.drivers.kinds(d)
	// Taps of this machine are of no use to remote hosts. A driver that wants them fails a check.
	switches := network.HasOnlySwitches(caps) || len(a.config.Client.Hosts) > 0
	if !switches || slices.Contains(caps.VolumeKinds, driver.VolumeNBD) {
		a.addStores(h, l.id, driverName)
	}
	if switches {
		h.UseSwitches(network.Config{Logger: a.logger.Named("network"),
			BridgeMappings: a.config.Client.Network.BridgeMappings}, d)
		return nil
	}
	var err error
	if a.network, err = a.newNetworkAgent(); err != nil {
		return fmt.Errorf("start the network agent: %w", err)
	}
	h.UseNetwork(a.network)
	return nil
}

// kindsTimeout is how long the start of the agent waits for the capabilities of a driver.
const kindsTimeout = 5 * time.Second

// kinds returns capabilities that have the driver's kinds of interfaces and volumes, if they may differ from
// taps and NBD. Other drivers are not asked, so that their hosts start without them. A wrong guess becomes
// a failed check of the host.
func (s *driverSet) kinds(d driver.Driver) *driver.Capabilities {
	p := s.a.config.Plugin(s.name)
	var settings map[string]json.RawMessage
	_ = json.Unmarshal(p.Config, &settings) // config.Load has checked it
	if UsesLibvirt(s.a.config) || s.name == "fake" && settings["interface_kinds"] == nil {
		return &driver.Capabilities{}
	}
	ctx, cancel := context.WithTimeout(context.Background(), kindsTimeout)
	defer cancel()
	caps, err := d.Capabilities(ctx)
	switch {
	case err == nil:
		return caps
	case s.name == config.HyperV || len(s.a.config.Client.Hosts) > 0:
		return &driver.Capabilities{InterfaceKinds: []driver.InterfaceKind{driver.InterfaceSwitchPort}}
	}
	s.a.logger.Warn("the driver has not named its kinds of interfaces, assuming taps", "error", err)
	return &driver.Capabilities{}
}

// driverSet is the plugin process of this agent, with a driver for each of its hosts.
type driverSet struct {
	a       *agent
	name    string
	plugin  *drivermanager.Plugin
	drivers map[string]*drivermanager.Driver // by localHost.forDriver
}

func newDriverSet(a *agent, name string) (*driverSet, error) {
	p := a.config.Plugin(name)
	cfg := drivermanager.Config{Name: name, StateDir: filepath.Join(a.config.Client.StateDir, "plugins"),
		Logger: a.logger.Named("plugin")}
	cfg.Command, cfg.Urgent = p.Command(), a.client.MustStopGuests
	cfg.DataDir = driverDir(a.config, name)
	cfg.ImagesDir = imagesDir(a.config.Client)
	plugin, err := drivermanager.New(cfg)
	if err != nil {
		return nil, err
	}
	return &driverSet{a: a, name: name, plugin: plugin, drivers: map[string]*drivermanager.Driver{}}, nil
}

func (s *driverSet) open(host string, h *client.Host) driver.Driver {
	d := s.plugin.Driver(drivermanager.DriverConfig{Host: host, DriverConfig: s.config(s.a.config.Plugin(s.name), host),
		OnFingerprint: h.Fingerprint, OnEvent: h.Event, OnRestart: h.Restarted, OnConfigure: h.Configured})
	s.drivers[host] = d
	return d
}

// config returns the driver's settings, with defaults that depend on this agent for built-in
// drivers.
func (s *driverSet) config(p config.Plugin, host string) json.RawMessage {
	values := map[string]any{}
	if s.name == "fake" && host != "" {
		values["host"] = host
	} else if s.name == "fake" {
		values["hypervisor_hostname"] = s.a.config.Name
	} else if s.name == "libvirt" && s.a.config.Dev {
		values["kvm_probe_timeout"] = "1500ms" // where KVM hangs, a trial should not wait for it
		values["disk_io"] = "auto"
	}
	return withDefaults(p, values)
}

// withDefaults returns a driver's settings, and the given values for those that are not set.
func withDefaults(p config.Plugin, values map[string]any) json.RawMessage {
	var set map[string]any
	_ = json.Unmarshal(p.Config, &set) // config.Load has checked it
	maps.Copy(values, set)
	out, err := json.Marshal(values)
	if err != nil {
		return p.Config
	}
	return out
}

// configureTimeout limits how long a reload waits for a driver that does not answer.
const configureTimeout = 10 * time.Second

// configure passes the settings to the driver of every host, even if they did not change: the
// machine may have changed since the driver rejected them.
func (s *driverSet) configure(ctx context.Context, p config.Plugin) error {
	ctx, cancel := context.WithTimeout(ctx, configureTimeout)
	defer cancel()
	var mu sync.Mutex
	var errs []error
	var wg sync.WaitGroup
	for host, d := range s.drivers {
		wg.Go(func() {
			if err := d.Configure(ctx, &driver.Configuration{Settings: s.config(p, host)}); err != nil {
				mu.Lock()
				errs = append(errs, err)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if len(errs) > 1 { // simulated hosts all have the same error
		return fmt.Errorf("%d hosts: %w", len(errs), errs[0])
	}
	return errors.Join(errs...)
}

// close stops the plugin's process. Guests do not need it, and the next agent starts another one.
// The process of a killed agent keeps running, and the next agent re-attaches to it. So does a
// process that must stop guests if the agent is not back before the lease ends.
func (s *driverSet) close() {
	if err := s.plugin.Shutdown(!s.a.client.NeedsDriver()); err != nil {
		s.a.logger.Warn("cannot stop the driver's process cleanly", "error", err)
	}
}

// imageSource is the host's image cache, filled from the servers and from other hosts.
type imageSource struct {
	a     *agent
	cache *imagecache.Cache
}

func (a *agent) newImages(dir string) (*imageSource, error) {
	i := &imageSource{a: a}
	from := &client.ImageFetcher{Pool: a.pool, Servers: a.servers, Self: a.rpcAddr}
	var err error
	i.cache, err = imagecache.New(imagecache.Config{Dir: dir, Fetch: from.Fetch, Fetched: i.fetched,
		RBD: imagecache.RBD(a.config.Client.ImageRBD), Logger: a.logger.Named("images")})
	return i, err
}

// fetched reads i.a.client at the time of the call: the client does not exist yet when i is
// created.
func (i *imageSource) fetched(sha512 string) { i.a.client.ImageFetched(sha512) }

// upload stores a file on the servers, through the first one that accepts it.
func (i *imageSource) upload(ctx context.Context, req blobstream.BlobWriteRequest, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	req.Size = info.Size()
	err = structs.Errorf(structs.KindUnavailable, "no known server to upload an image to")
	for _, addr := range i.a.pool.Rank(i.a.servers()) {
		if _, serr := f.Seek(0, io.SeekStart); serr != nil {
			return serr
		}
		if err = distribution.WriteBlob(ctx, i.a.pool, addr, req, f); err == nil ||
			!structs.IsKind(err, structs.KindUnavailable) {
			return err
		}
	}
	return err
}

func (i *imageSource) prune(inUse map[string]bool) error {
	_, err := i.cache.Prune(inUse, 0, client.PruneAge)
	return err
}

// Restore downloads a missing base image again.
func (i *imageSource) Restore(ctx context.Context, path string, img *images.Image) error {
	if img == nil {
		return i.cache.Restore(ctx, path, nil)
	}
	return i.cache.Restore(ctx, path, new(imagecache.ImageOf(img)))
}

// Get returns an image for a driver.
func (i *imageSource) Get(ctx context.Context, img *images.Image, formats []string) (*driver.Image, func(), error) {
	e, err := i.cache.Get(ctx, imagecache.ImageOf(img), formats)
	if err != nil {
		return nil, nil, err
	}
	if e.Format == imagecache.FormatNone {
		return nil, e.Release, nil
	}
	return &driver.Image{ID: string(img.ID), Path: e.Path, Format: e.Format, SHA512: e.SHA512,
		DiskFormat: img.DiskFormat, VirtualSize: e.VirtualSize, Properties: img.Properties}, e.Release, nil
}
