//go:build e2e

package host

import (
	"fmt"
	"testing"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/sharedfs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Root follows no link in a guest's folder, whether QEMU or a host on the same NFS has made it.
func TestLinksOfOthersAreNotFollowed(t *testing.T) {
	m := newLAN(t, 1).boot(1)
	m.prepareCalls()
	m.run(`sudo sh -ec 'truncate -s 1M /var/lib/blank; mkdir /srv/nfs /mnt/guests; ln -s /etc/shadow /srv/nfs/link
		echo "/srv/nfs 192.0.2.0/24(rw,no_root_squash,no_subtree_check)" >/etc/exports; systemctl start nfs-server'`)
	id := uuid.NewV4().String()
	ref := func() driver.InstanceRef {
		return driver.InstanceRef{InstanceID: id, OperationID: uuid.NewV4().String(), Generation: 1}
	}
	use := func() {
		m.call(nil, "Create", &driver.InstanceSpec{InstanceRef: ref(), Hostname: "guest", VCPUs: 1, MemoryMiB: 32,
			PowerOn: true, Image: &driver.Image{ID: "blank", Path: "/var/lib/blank", Format: "raw"}},
			"ConsoleEndpoint", &driver.ConsoleEndpointRequest{InstanceID: id, Kind: driver.ConsoleVNC},
			"Snapshot", &driver.SnapshotRequest{InstanceRef: ref(), Format: "qcow2", Path: "/var/lib/snapshot"})
		m.run("sudo virsh destroy " + id + "; sudo virsh start " + id)
	}
	destroy := func() { m.call(nil, "Destroy", &driver.DestroyRequest{InstanceRef: ref(), DestroyDisks: true}) }

	use()
	link := "/var/lib/kilonova/drivers/libvirt/instances/" + id + "/link"
	m.run("sudo -u libvirt-qemu ln -s /etc/shadow " + link)
	require.Contains(t, m.refuse("sudo cat "+link), "Permission denied")
	destroy()

	check := func(dir string) driver.HostCheck {
		m.settings = fmt.Sprintf(`{"virt_type": "qemu", "call_timeout": "3m", "tb_cache_mib": 16, "disk_cache": "none",
			"shared_storage": true, "instances_dir": "%s/node-1", "min_free_disk_mib": 1}`, dir)
		return m.driverCheck("disk")
	}
	require.Contains(t, check("/srv/nfs").Text, "give /srv/nfs a bind mount")
	mount := "sudo mount -t nfs " + m.address + ":/srv/nfs /mnt/guests -o vers=4.2,hard"
	m.run(mount)
	m.run("sudo " + check("/mnt/guests").Cure)
	require.True(t, check("/mnt/guests").Passed)

	m.run("sudo umount /mnt/guests; " + mount + "," + sharedfs.Options)
	require.Contains(t, m.refuse("sudo cat /mnt/guests/link"), "Too many levels of symbolic links")
	use()
	destroy()
}
