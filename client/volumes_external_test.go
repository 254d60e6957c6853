package client

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestCephKey(t *testing.T) {
	t.Parallel()
	e := ExternalVolumes{CephKeyFiles: map[string]string{}}
	for _, name := range []string{"uuid", "cinder"} {
		e.CephKeyFiles[name] = filepath.Join(t.TempDir(), name)
		require.NoError(t, os.WriteFile(e.CephKeyFiles[name], []byte("key of "+name+"\n"), 0o600))
	}
	for want, info := range map[string]volumes.RBDInfo{
		"key of uuid":   {User: "cinder", SecretUUID: "uuid"},
		"key of cinder": {User: "cinder", SecretUUID: "other"},
		"":              {SecretUUID: "uuid"},
	} {
		key, err := e.cephKey(&info)
		require.NoError(t, err)
		require.Equal(t, want, key)
	}
	_, err := e.cephKey(&volumes.RBDInfo{User: "nova", SecretUUID: "other"})
	require.ErrorContains(t, err, `want "other" in client.ceph_key_files`)
}

func TestExternalVolumesFitTheDriver(t *testing.T) {
	t.Parallel()
	w, n := steadyWorld(t), newNode(t, "a")
	n.script(t, `,"volume_kinds":["iscsi","smb","nfs","nvme"]`)
	n.drv.connector = map[string]string{"os_type": "win32", "platform": "AMD64", "nqn": "nqn.a",
		"nvme_hostid": "id", "nvme_native_multipath": "true"}
	smb := volumes.SMBInfo{Share: `\\files\v`, File: "v.vhdx", Format: "vhdx", User: "u", Password: "s3cret"}
	w.front.mu.Lock()
	w.front.connections = map[structs.AttachmentID]volumes.ConnectionInfo{"smb": {SMB: &smb},
		"nfs":   {NFS: &volumes.NFSInfo{Server: "files"}},
		"nvme":  {NVMe: &volumes.NVMeInfo{NQN: "nqn.v", NSID: 10}},
		"iscsi": {ISCSI: &volumes.ISCSIInfo{}}, "rbd": {RBD: &volumes.RBDInfo{User: "cinder"}}}
	w.front.mu.Unlock()
	h := w.agent(n).hosts[n.id]
	disk := func(id structs.AttachmentID) (*driver.Volume, error) {
		return guestVolumes{h: h}.Disk(callContext(t), &volumes.GuestDisk{External: id})
	}
	v, err := disk("smb")
	require.NoError(t, err)
	require.Equal(t, driver.SMBVolume(smb), *v.SMB)
	require.Equal(t, "win32", w.host(n).Attributes[volumes.AttributeOSType])
	v, err = disk("iscsi")
	require.NoError(t, err)
	require.Equal(t, "iqn.2026-01.fake:a", v.ISCSI.Initiator)
	v, err = disk("nfs")
	require.NoError(t, err)
	require.Equal(t, "files", v.NFS.Server)
	v, err = disk("nvme")
	require.NoError(t, err)
	require.Equal(t, &driver.NVMeVolume{NQN: "nqn.v", NSID: 10}, v.NVMe)
	require.Subset(t, w.host(n).Attributes, map[string]string{volumes.AttributeNQN: "nqn.a",
		volumes.AttributeNVMeHostID: "id", volumes.AttributeNVMeMultipath: "true"})
	_, err = disk("rbd")
	require.ErrorContains(t, err, "is reached by rbd, which the driver fake cannot attach (it has [iscsi smb nfs nvme])")
}

func TestOnlyMultipathHostsGetPaths(t *testing.T) {
	t.Parallel()
	info := &volumes.ISCSIInfo{Portal: "a:3260", IQN: "x", LUN: 1}
	require.Equal(t, []driver.ISCSIPath{{Portal: "a:3260", IQN: "x", LUN: 1}}, iscsiVolume(info, "", true).Paths)
	info.Paths = []volumes.ISCSIPath{{Portal: "a:3260"}, {Portal: "b:3260"}}
	require.Equal(t, []driver.ISCSIPath{{Portal: "a:3260"}, {Portal: "b:3260"}}, iscsiVolume(info, "", true).Paths)
	require.Empty(t, iscsiVolume(info, "", false).Paths)
}

// VolumeConnector adds the attributes of the test.
func (g *gated) VolumeConnector(ctx context.Context) (*driver.VolumeConnector, error) {
	c, err := g.Driver.VolumeConnector(ctx)
	if err == nil {
		c.Attributes = g.connector
	}
	return c, err
}

// serveConnections answers Volume.Connect from f.connections.
func (f *front) serveConnections() {
	rpc.Handle(f.rpc, "Volume.Connect", rpc.AnyAgent,
		func(_ context.Context, req *volumes.ExternalConnectRequest) (*volumes.ConnectionInfo, error) {
			f.mu.Lock()
			defer f.mu.Unlock()
			return new(f.connections[req.ID]), nil
		})
}
