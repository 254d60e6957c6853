package agent

import (
	"net/netip"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/client"
	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/ceph"
	"github.com/kilonova-cloud/kilonova/client/volume/fake"
	"github.com/kilonova-cloud/kilonova/client/volume/local"
	"github.com/kilonova-cloud/kilonova/client/volume/nfs"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/internal/aio"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// opener opens a volume store.
type opener func(volume.Cluster) (volume.Store, error)

// addStores gives a host its volume stores. A host runs instances even if no store can be opened.
func (a *agent) addStores(h *client.Host, id structs.HostID, driverName string) {
	c := a.config.Client.Volumes
	if !c.Enabled {
		return
	}
	add := func(name string, copies int, open opener) {
		if err := h.AddStore(name, copies, open); err != nil {
			a.logger.Error("cannot open a volume store, instances on this host cannot use its volumes", "store", name,
				"error", err)
		}
	}
	if driverName == "fake" {
		add("fake", c.Copies, openFake(id, ""))
		for _, s := range c.Ceph {
			add(s.Name, 1, openFake(id, s.Pool))
		}
		for _, s := range c.NFS {
			add(s.Name, 1, openFake(id, s.Dir))
		}
		return
	}
	if err := aio.Raise(); err != nil { // the driver's check aio has the cure
		a.logger.Debug("cannot raise the kernel's limit of native AIO", "error", err)
	}
	runDir, logger := a.volumeRunDir(id), a.logger.Named("volumes")
	add("local", c.Copies, func(cluster volume.Cluster) (volume.Store, error) {
		rpc, _ := netip.ParseAddrPort(a.rpcAddr) // without an address, volumes stay on their host
		return local.New(local.Config{Dir: c.Dir, RunDir: runDir, HostID: id, Address: rpc.Addr(),
			MinPort: c.MinPort, MaxPort: c.MaxPort, ReserveGiB: int64(c.ReserveGiB),
			RebuildRate: int64(c.RebuildMiBPerSecond) << 20, Cluster: cluster, Guests: h, Logger: logger})
	})
	for _, s := range c.Ceph {
		add(s.Name, 1, func(volume.Cluster) (volume.Store, error) {
			return ceph.New(ceph.Config{Pool: s.Pool, User: s.User, ConfigFile: s.ConfigFile, Keyring: s.KeyringFile,
				RunDir: sharedRunDir(runDir, s.Name), HostID: id, Logger: logger.With("store", s.Name)})
		})
	}
	for _, s := range c.NFS {
		add(s.Name, 1, func(volume.Cluster) (volume.Store, error) {
			return nfs.New(nfs.Config{Dir: s.Dir, ReserveGiB: int64(c.ReserveGiB), RunDir: sharedRunDir(runDir, s.Name),
				HostID: id, Logger: logger.With("store", s.Name)})
		})
	}
}

// openFake opens a store without data. shared is the storage that it simulates, or "".
func openFake(id structs.HostID, shared string) opener {
	return func(cluster volume.Cluster) (volume.Store, error) {
		s := fake.New(id, cluster)
		s.Shared = shared
		return s, nil
	}
}

// sharedRunDir returns the directory for the sockets of a shared store. Its name is short, because the
// path of a socket is limited, and is no id of a volume, so that the local store ignores it.
func sharedRunDir(runDir, name string) string {
	return filepath.Join(runDir, "."+qsd.ShortHash(name)[:8])
}

// volumeRunDir returns the directory for the sockets of a host's volumes. It is outside the data's file
// system where possible, so that a full disk does not keep the store from replacing a daemon.
func (a *agent) volumeRunDir(id structs.HostID) string {
	c := &a.config.Client
	// The rule for AppArmor in packaging/ names the usual directory.
	own, usual := filepath.Join(c.StateDir, "run"), filepath.Join("/run/kilonova/volumes", string(id))
	switch {
	case c.Volumes.RunDir != "":
		return c.Volumes.RunDir
	case os.Geteuid() != 0:
		return own
	case a.config.Dev:
		a.devRunDir = devRunDir(own, usual)
		return a.devRunDir
	}
	return usual
}

// devRunDir returns usual, unless that cannot be made or volumes are connected in own.
func devRunDir(own, usual string) string {
	if entries, _ := os.ReadDir(own); len(entries) > 0 {
		return own
	}
	if _, err := qsd.MakeSocketDir(usual); err != nil {
		return own
	}
	return usual
}
