//go:build linux

package libvirt

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/gate"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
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
		StateDir: h.settings["state_dir"].(string), Socket: h.bed.socket}
	go func() {
		for {
			source, err := l.Accept()
			if err != nil {
				return
			}
			go h.relay(source, c)
		}
	}()
}

func (h *testHost) relay(source net.Conn, c *Config) {
	defer source.Close()
	libvirtd, err := c.Dial(h.t.Context())
	if err != nil {
		return
	}
	defer libvirtd.Close()
	(&gate.Gate{Source: source, Libvirtd: libvirtd, Permits: c.Permit, Log: hclog.NewNullLogger(),
		TrustingSource: func(start func()) error {
			h.arrivals.Add(1)
			start()
			return nil
		}}).Relay()
}

func TestMigrationWaitsUntilQEMUTrustsTheDestination(t *testing.T) {
	t.Parallel()
	bed := realBed(t)
	dest := bed.migrating(t)[1]
	source, err := bed.addPeer(4, "")
	must(t, err)
	_, err = script(filepath.Join("..", "..", "scripts", "libvirtd", "certify"), t.TempDir(),
		filepath.Join(source.dir, "v"), source.address)
	must(t, err)
	file := func(b *testBed) string { return filepath.Join(b.dir, "v", "pki", "qemu", "ca-cert.pem") }
	read := func(b *testBed) []byte {
		text, err := os.ReadFile(file(b))
		must(t, err)
		return text
	}
	own, both := read(source), slices.Concat(read(dest), read(source))
	must(t, atomicfile.Write(file(dest), both, 0o644))
	shared := map[string]any{"shared_storage": true, "disk_cache": "none", "call_timeout": "2m"}
	for _, settings := range []map[string]any{{"call_timeout": "2m"}, shared} { // with a copy of the disks, and without
		must(t, atomicfile.Write(file(source), own, 0o644))
		m := &move{t: t, from: source.host(t, settings), to: dest.host(t, settings)}
		m.spec = m.from.marked()
		progress := m.prepare().begin()
		for p := range progress {
			require.False(t, p.Done, p.Err)
			if m.to.arrivals.Load() > 1 {
				break
			}
		}
		require.Greater(t, m.to.arrivals.Load(), int32(1))
		must(t, atomicfile.Write(file(source), both, 0o644))
		require.Empty(t, result(progress))
		m.requireArrived()
	}

	must(t, atomicfile.Write(file(source), own, 0o644))
	m := &move{t: t, from: source.host(t, map[string]any{"call_timeout": "24h"}), to: dest.host(t, nil)}
	m.spec = m.from.marked()
	progress := m.prepare().begin()
	require.Eventually(t, func() bool { return m.to.arrivals.Load() > 1 }, bootTime, transferPoll)
	must(t, m.from.AbortMigration(t.Context(), &m.req.InstanceRef))
	require.NotEmpty(t, result(progress))
	m.requireStayed()

	m.from.configure(map[string]any{"call_timeout": "30s"})
	require.Regexp(t, distrust, result(m.check().begin()))
	m.requireStayed()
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
