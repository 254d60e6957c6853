package vmsource

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const proxmoxGuest = `#The mail server%3A do not stop
agent: 1,fstrim_cloned_disks=1
bios: ovmf
boot: order=ide2;scsi10;net0
cores: 3
efidisk0: lvm:vm-104-disk-0,efitype=4m,pre-enrolled-keys=1,size=4M
hostpci0: 0000:01:00,pcie=1
ide0: /dev/disk/by-id/ata-old,size=9G
ide2: none,media=cdrom
ipconfig0: ip=192.0.2.9/24,gw=192.0.2.1,ip6=auto
machine: pc-q35-8.1+pve0,viommu=intel
memory: current=6144
name: mail
net0: virtio=BC:24:11:00:00:01,bridge=vmbr0,firewall=1,tag=20
net1: model=virtio,macaddr=BC:24:11:00:00:02,bridge=vmbr1
ostype: win11
scsi10: local:104/vm-104-disk-1.qcow2,iothread=1,size=32G
scsi2: ceph:vm-104-disk-2,size=1T
scsihw: virtio-scsi-single
sockets: 2
tpmstate0: lvm:vm-104-disk-3,size=4M,version=v2.0
unused0: lvm:vm-104-disk-4

[PENDING]
cores: 9

[before-upgrade]
memory: 1024
virtio0: lvm:vm-104-disk-9
`

// proxmoxHost plays pvesm and qm.
func proxmoxHost(_ context.Context, program string, args ...string) (string, error) {
	storage, volume, _ := strings.Cut(args[1], ":")
	switch {
	case program == "qm":
		return "status: running", nil
	case storage == "ceph":
		return "rbd:pool/" + volume + ":id=admin", nil
	}
	return "/" + storage + "/" + volume, nil
}

func readProxmoxText(t *testing.T, text []byte) (*Machine, error) {
	path := filepath.Join(t.TempDir(), "104.conf")
	require.NoError(t, os.WriteFile(path, text, 0o600))
	return readProxmox(t.Context(), path, proxmoxHost)
}

func TestProxmox(t *testing.T) {
	t.Parallel()
	for name, text := range variants(proxmoxGuest) {
		m, err := readProxmoxText(t, text)
		require.NoError(t, err, name)
		require.Equal(t, "mail", m.Instance.Name, name)
		require.Equal(t, 6, m.Instance.Flavor.VCPUs)
		require.EqualValues(t, 6144, m.Instance.Flavor.MemoryMiB)
		require.Equal(t, "pc-q35-8.1", m.Instance.MachineType)
		require.Equal(t, map[string]string{"hw_machine_type": "q35", "hw_firmware_type": "uefi", "os_type": "windows",
			"os_secure_boot": "optional", "hw_scsi_model": "virtio-scsi", "hw_vif_model": "virtio",
			"hw_tpm_version": "2.0", "hw_qemu_guest_agent": "yes"}, m.Instance.ImageProperties)
		require.Equal(t, []string{"local:104/vm-104-disk-1.qcow2 qcow2 scsi", "/dev/disk/by-id/ata-old raw sata",
			"ceph:vm-104-disk-2 scsi"}, disksOf(m))
		require.Equal(t, "/lvm/vm-104-disk-0", m.variables.path)
		require.Equal(t, []string{"vmbr0.20 bc:24:11:00:00:01 192.0.2.9", "vmbr1 bc:24:11:00:00:02"}, portsOf(m))
		require.Regexp(t, `^the snapshot "before-upgrade";the device hostpci0[^;]*;the state of the TPM[^;]*$`,
			strings.Join(m.Dropped, ";"))
		running, err := m.Running(t.Context())
		require.NoError(t, err)
		require.Contains(t, running, "qm status 104")
	}
}

func TestProxmoxDefaultsAndRefusals(t *testing.T) {
	t.Parallel()
	m, err := readProxmoxText(t, []byte("scsi0: lvm:vm-104-disk-0"))
	require.NoError(t, err)
	require.Equal(t, "vm-104", m.Instance.Name)
	require.Equal(t, 1, m.Instance.Flavor.VCPUs)
	require.EqualValues(t, 512, m.Instance.Flavor.MemoryMiB)
	require.Equal(t, map[string]string{"hw_machine_type": "pc", "hw_scsi_model": "lsilogic"},
		m.Instance.ImageProperties)
	for text, want := range map[string]string{"memory: 4G": "invalid memory", "cores: 0": "invalid cores",
		"rootfs: lvm:subvol": "container", "arch: aarch64": "want x86", "scsi0: --help": "invalid scsi0",
		"name: a\nwords": "invalid line 2"} {
		_, err := readProxmoxText(t, []byte(text))
		require.ErrorContains(t, err, want)
	}
}
