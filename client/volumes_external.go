package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// initiatorPrefix and the id of a host make its iSCSI name.
const initiatorPrefix = "iqn.2026-01.cloud.kilonova:"

// ExternalVolumes has what a host needs for the volumes of an external Block Storage service.
type ExternalVolumes struct {
	IP string // at which the storage sees the host
	// CephKeyFiles has the files with the keys of Ceph, by the UUID of their secret or by user.
	CephKeyFiles map[string]string
}

// guestVolumes implements runner.Volumes for the volumes of stores and of an external service.
type guestVolumes struct {
	*volume.Agent
	h *Host
}

func (g guestVolumes) Disk(ctx context.Context, d *volumes.GuestDisk) (*driver.Volume, error) {
	if d.External == "" {
		return g.Agent.Disk(ctx, d)
	}
	connector, multipath, err := g.connector(ctx)
	if err != nil {
		return nil, err
	}
	info, err := g.awaitConnection(ctx, d, connector)
	if err != nil {
		return nil, err
	}
	v := &driver.Volume{ID: string(d.VolumeID)}
	if r := info.RBD; r != nil {
		v.RBD = &driver.RBDVolume{Monitors: r.Monitors, Pool: r.Pool, Image: r.Image, User: r.User}
	} else if i := info.ISCSI; i != nil {
		v.ISCSI = iscsiVolume(i, connector.Initiator, multipath)
	} else if info.NVMe != nil {
		v.NVMe = new(driver.NVMeVolume(*info.NVMe))
	} else if info.NFS != nil {
		v.NFS = new(driver.NFSVolume(*info.NFS))
	} else {
		v.SMB = new(driver.SMBVolume(*info.SMB))
	}
	if caps := g.h.knownCapabilities(); caps != nil && !slices.Contains(caps.VolumeKinds, v.Kind()) {
		return nil, structs.Errorf(structs.KindNotSupported, "volume %s is reached by %s, which the driver %s cannot "+
			"attach (it has %v)", d.VolumeID, v.Kind(), caps.Name, caps.VolumeKinds)
	}
	if v.RBD != nil {
		if v.RBD.Key, err = g.h.cfg.External.cephKey(info.RBD); err != nil {
			return nil, err
		}
	}
	disk := *d
	disk.ReadOnly, disk.Limits = info.ReadOnly, info.Limits
	return volume.AsDisk(v, &disk), nil
}

// iscsiVolume converts a connection. With multipath the host logs in, even if there is only one path.
func iscsiVolume(i *volumes.ISCSIInfo, initiator string, multipath bool) *driver.ISCSIVolume {
	v := &driver.ISCSIVolume{Portals: []string{i.Portal}, IQN: i.IQN, LUN: i.LUN, User: i.User, Password: i.Password,
		Initiator: initiator}
	if !multipath {
		return v
	}
	for _, p := range i.Paths {
		v.Paths = append(v.Paths, driver.ISCSIPath(p))
	}
	if v.Paths == nil {
		v.Paths = []driver.ISCSIPath{{Portal: i.Portal, IQN: i.IQN, LUN: i.LUN}}
	}
	return v
}

// connector describes the host to the Block Storage service, as far as possible in the driver's words.
func (g guestVolumes) connector(ctx context.Context) (c volumes.Connector, multipath bool, err error) {
	c = volumes.Connector{Host: g.h.cfg.Name, IP: g.h.cfg.External.IP, Initiator: initiatorPrefix + string(g.h.cfg.ID)}
	own, err := g.h.driver.VolumeConnector(ctx)
	if errors.Is(err, driver.ErrNotSupported) {
		return c, false, nil
	} else if err != nil {
		return c, false, err
	}
	c.Initiator = cmp.Or(own.InitiatorName, c.Initiator)
	return c, own.Multipath, g.h.announceSystem(ctx, connectorSystem{
		osType: own.Attributes["os_type"], platform: own.Attributes["platform"], multipath: own.Multipath,
		nqn: own.Attributes["nqn"], nvmeHostID: own.Attributes["nvme_hostid"],
		nvmeMultipath: own.Attributes["nvme_native_multipath"]})
}

// connectorSystem is the operating system in a connector; "" for the default. The leader reads it from the
// attributes of the host.
type connectorSystem struct {
	osType, platform string
	multipath        bool

	nqn, nvmeHostID, nvmeMultipath string
}

// addTo returns the attributes with the system.
func (s connectorSystem) addTo(attributes map[string]string) map[string]string {
	if s == (connectorSystem{}) {
		return attributes
	}
	all := map[string]string{volumes.AttributeOSType: s.osType, volumes.AttributePlatform: s.platform}
	if s.multipath {
		all[volumes.AttributeMultipath] = "true"
	}
	if s.nqn != "" {
		all[volumes.AttributeNQN] = s.nqn
		all[volumes.AttributeNVMeHostID] = s.nvmeHostID
		all[volumes.AttributeNVMeMultipath] = s.nvmeMultipath
	}
	maps.Copy(all, attributes)
	return all
}

// announceSystem returns when the host is registered with the system.
func (h *Host) announceSystem(ctx context.Context, s connectorSystem) error {
	for {
		h.mu.Lock()
		known := h.knownSystem == s
		h.system, h.register = s, h.register || h.system != s
		h.mu.Unlock()
		if known {
			return nil
		}
		if wake(h.kick); !wait.Sleep(ctx, minRetry) {
			return ctx.Err()
		}
	}
}

// awaitConnection asks the servers until the leader has connected a volume to this host.
func (g guestVolumes) awaitConnection(ctx context.Context, d *volumes.GuestDisk,
	connector volumes.Connector) (*volumes.ConnectionInfo, error) {
	for pause := minRetry; ; pause = min(pause+minRetry, 2*time.Second) {
		info, err := call[volumes.ConnectionInfo](ctx, g.h.c, "Volume.Connect", &volumes.ExternalConnectRequest{
			HostSession: volumes.HostSession{HostID: g.h.cfg.ID, Epoch: g.h.currentEpoch()}, ID: d.External,
			Connector: connector, Target: d.SwapTarget, KnowsNFS: true})
		if err != nil && !transient(err) || err == nil && info.Made() {
			return info, err
		}
		if !wait.Sleep(ctx, pause) {
			return nil, structs.Errorf(structs.KindTimeout, "the Block Storage service has not connected volume %s: %w",
				d.VolumeID, cmp.Or(err, ctx.Err()))
		}
	}
}

// cephKey reads the key for an image. It reads it each time, so that a new key needs no restart.
func (e *ExternalVolumes) cephKey(r *volumes.RBDInfo) (string, error) {
	if r.User == "" {
		return "", nil
	}
	file := cmp.Or(e.CephKeyFiles[r.SecretUUID], e.CephKeyFiles[r.User])
	if file == "" {
		return "", structs.Errorf(structs.KindNotFound, "this host has no key of the Ceph user %s (want %q in "+
			"client.ceph_key_files)", r.User, cmp.Or(r.SecretUUID, r.User))
	}
	key, err := os.ReadFile(file)
	if err != nil {
		return "", structs.Errorf(structs.KindNotFound, "read the key of the Ceph user %s: %w", r.User, err)
	}
	return strings.TrimSpace(string(key)), nil
}
