//go:build linux

package libvirt

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/gate"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// openGate has guests arrive through a gate, as they do through an agent. settings are those that the host will get.
func (h *testHost) openGate(settings map[string]any) {
	l, err := net.Listen("tcp", h.bed.address+":0")
	must(h.t, err)
	h.t.Cleanup(func() { _ = l.Close() })
	h.settings["live_migration_uri"] = fmt.Sprintf("qemu+tcp://%%s:%d/system", l.Addr().(*net.TCPAddr).Port)
	h.settings["live_migration_with_native_tls"] = true
	c := &Config{InstancesDir: cmp.Or(settings["instances_dir"], h.settings["instances_dir"]).(string),
		StateDir: h.settings["state_dir"].(string)}
	go func() {
		for {
			source, err := l.Accept()
			if err != nil {
				return
			}
			go relay(source, h.bed.socket, c.Permit)
		}
	}()
}

func relay(source net.Conn, socket string, permits gate.Permits) {
	defer source.Close()
	libvirtd, err := net.Dial("unix", socket)
	if err != nil {
		return
	}
	defer libvirtd.Close()
	go func() {
		_, _ = io.Copy(source, libvirtd)
		_ = source.Close()
	}()
	_ = gate.Relay(libvirtd, source, permits, hclog.NewNullLogger())
}

func TestArrivingGuestKeepsToItsPermit(t *testing.T) {
	t.Parallel()
	m := newMove(t, nil, nil).prepare()
	k, err := handshakeOf(m.req)
	must(t, err)
	mark := folder(k.Dest.Folder).incoming()
	k.Dest.Disks[domain.Root].Path = mark // as whoever passes the handshake on could
	m.req.CheckData = k.answer().Data
	require.Contains(t, result(m.begin()),
		fmt.Sprintf("the destination refuses the migration: /domain/devices/disk/source@file may not be %q", mark))
	m.requireStayed()
	require.False(t, m.to.host.cfg.permits().has(m.spec.InstanceID))
}

func TestUnexpectedGuestDoesNotArrive(t *testing.T) {
	t.Parallel()
	m := newMove(t, nil, nil).prepare()
	f := newFolder(m.to.host.cfg.InstancesDir, m.spec.InstanceID)
	must(t, os.Symlink("elsewhere", f.file(kernelFile)))
	_, err := m.to.host.cfg.Permit(m.spec.InstanceID)
	require.ErrorContains(t, err, "symbolic link")
	must(t, os.Remove(f.incoming()))
	require.Contains(t, result(m.begin()), "does not expect the instance")
	m.requireStayed()
}

func requireMigrates(t *testing.T, settings map[string]any, change func(*driver.InstanceSpec)) {
	t.Parallel()
	pair := realBed(t).migrating(t)
	m := &move{t: t, from: pair[0].host(t, settings), to: pair[1].host(t, settings), spec: pair[0].blankSpec(t)}
	m.spec.MemoryMiB = 256
	change(m.spec)
	m.from.create(m.spec)
	require.Empty(t, result(m.check().begin()))
	must(t, m.to.FinishMigration(t.Context(), m.req))
	m.requireRunsOn(m.to, m.from)
}

func TestUEFIGuestMigratesWithItsCD(t *testing.T) {
	requireMigrates(t, nil, func(spec *driver.InstanceSpec) {
		spec.ImageProperties = map[string]string{"hw_firmware_type": "uefi", "hw_machine_type": "q35"}
		spec.Image.DiskFormat, spec.RootGiB = "iso", 1
	})
}

func TestAArch64GuestMigrates(t *testing.T) {
	testtool.Need(t, "qemu-system-aarch64")
	requireMigrates(t, map[string]any{"emulated_architectures": []string{"aarch64"}, "spare_pcie_ports": 1},
		func(spec *driver.InstanceSpec) {
			spec.ImageProperties = map[string]string{"hw_architecture": "aarch64"}
		})
}
