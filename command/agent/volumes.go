package agent

import (
	"net/netip"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/client"
	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/fake"
	"github.com/kilonova-cloud/kilonova/client/volume/local"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// addStores gives a host its volume store. A host whose store cannot be opened runs instances without
// volumes.
func (a *agent) addStores(h *client.Host, id structs.HostID, driverName string) {
	c := a.config.Client.Volumes
	if !c.Enabled {
		return
	}
	name, open := "local", func(cluster volume.Cluster) (volume.Store, error) {
		rpc, _ := netip.ParseAddrPort(a.rpcAddr) // without an address, volumes stay on their host
		return local.New(local.Config{Dir: c.Dir, RunDir: a.volumeRunDir(id), HostID: id, Address: rpc.Addr(),
			MinPort: c.MinPort, MaxPort: c.MaxPort, ReserveGiB: int64(c.ReserveGiB),
			RebuildRate: int64(c.RebuildMiBPerSecond) << 20, Cluster: cluster, Logger: a.logger.Named("volumes")})
	}
	if driverName == "fake" {
		name, open = "fake", func(cluster volume.Cluster) (volume.Store, error) { return fake.New(id, cluster), nil }
	}
	if err := h.AddStore(name, c.Copies, open); err != nil {
		a.logger.Error("cannot open the volume store, instances on this host cannot have volumes", "error", err)
	}
}

// volumeRunDir returns the directory for the sockets of a host's volumes. It is outside the data's file
// system where possible, so that a full disk does not keep the store from replacing a daemon.
func (a *agent) volumeRunDir(id structs.HostID) string {
	switch c := &a.config.Client; {
	case c.Volumes.RunDir != "":
		return c.Volumes.RunDir
	case a.config.Dev || os.Geteuid() != 0:
		return filepath.Join(c.StateDir, "run")
	}
	return filepath.Join("/run/kilonova/volumes", string(id))
}
