//go:build linux

package libvirt

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
	"uuid"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/container"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/conformance"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// containerInit ends on SIGTERM, and has a shell on the console.
const containerInit = `#!/bin/sh
/bin/busybox --install -s /bin
trap 'exit 0' TERM
echo "container ready with" $(ls /sys/class/net)
sh </dev/console >/dev/console 2>&1 &
while :; do sleep 1000 & wait $!; done
`

// containerBed starts a libvirtd that sees the mounts of the test. Its image is a root file system with BusyBox.
func containerBed(t *testing.T) *testBed {
	b := &testBed{dir: filepath.Join(realBed(t).dir, "c")}
	must(t, errors.Join(os.Mkdir(b.dir, 0o711), syscall.Mount(b.dir, b.dir, "", syscall.MS_BIND, ""),
		syscall.Mount("", b.dir, "", syscall.MS_SHARED, "")))
	t.Cleanup(func() {
		_, err := script(filepath.Join("..", "..", "scripts", "libvirtd", "stop"), "--guests",
			filepath.Join(b.dir, "v"))
		must(t, errors.Join(err, syscall.Unmount(b.dir, syscall.MNT_DETACH), os.RemoveAll(b.dir)))
	})
	must(t, errors.Join(os.Mkdir(filepath.Join(b.dir, "v"), 0o755),
		os.WriteFile(filepath.Join(b.dir, "v", "containers"), nil, 0o600)))
	var err error
	b.socket, err = b.startLibvirtd()
	must(t, err)
	b.image = b.archive(t, tar.Header{Name: "./bin/busybox", Mode: 0o755, Linkname: readText(t, "/bin/busybox")},
		tar.Header{Name: "bin/sh", Typeflag: tar.TypeSymlink, Linkname: "/bin/busybox"},
		tar.Header{Name: "sbin/init", Mode: 0o755, Linkname: containerInit},
		tar.Header{Name: "owned", Mode: 0o4750, Uid: 7, Gid: 8})
	return b
}

// archive writes an image. The Linkname of a regular file is its content.
func (b *testBed) archive(t *testing.T, files ...tar.Header) string {
	var packed bytes.Buffer
	zipped := gzip.NewWriter(&packed)
	w := tar.NewWriter(zipped)
	for _, h := range files {
		var content string
		if h.Typeflag == 0 {
			content, h.Size, h.Linkname = h.Linkname, int64(len(h.Linkname)), ""
		}
		must(t, w.WriteHeader(&h))
		_, err := w.Write([]byte(content))
		must(t, err)
	}
	path := filepath.Join(b.dir, uuid.NewV4().String())
	must(t, errors.Join(w.Close(), zipped.Close(), os.WriteFile(path, packed.Bytes(), 0o600)))
	return path
}

func (b *testBed) containerSpec(t testing.TB) *driver.InstanceSpec {
	spec := b.spec(t, "container")
	spec.RootGiB, spec.Image.Format = 1, "raw"
	return spec
}

var containerSettings = map[string]any{"virt_type": "lxc", "tb_cache_mib": nil, "max_processes": 50}

func TestContainers(t *testing.T) {
	b := containerBed(t)
	t.Run("conformance", func(t *testing.T) {
		conformance.Run(t, func(t testing.TB) *conformance.Harness {
			settings := b.ownDirs(t)
			settings["virt_type"], settings["tb_cache_mib"] = "lxc", nil
			return &conformance.Harness{New: func(l hclog.Logger) driver.Driver { return New(l) },
				Config: b.config(t, settings), Spec: b.containerSpec, ConsoleContains: "container ready",
				Timeout: bootTime, Grace: 20 * time.Second, Parallel: 3, Logger: testLogger(t)}
		})
	})
	t.Run("life", func(t *testing.T) { containerLife(t, b) })
	t.Run("systemd", func(t *testing.T) { containerWithSystemd(t, b) })
	t.Run("ids", func(t *testing.T) { containerIDs(t, b) })
	t.Run("refusals", func(t *testing.T) { containerRefusals(t, b) })
}

// likeSystemd has the name of systemd, and ends only at its signal.
const likeSystemd = `#!/bin/sh
printf systemd >/proc/self/comm
trap 'echo powered off >/said; exit 0' 38
echo "container ready," $(/bin/busybox cat /said)
while :; do /bin/busybox sleep 1000 & wait $!; done
`

func containerWithSystemd(t *testing.T, b *testBed) {
	h, spec := b.host(t, containerSettings), b.containerSpec(t)
	spec.Image.Path = b.archive(t, tar.Header{Name: "bin/busybox", Mode: 0o755, Linkname: readText(t, "/bin/busybox")},
		tar.Header{Name: "bin/sh", Typeflag: tar.TypeSymlink, Linkname: "/bin/busybox"},
		tar.Header{Name: "sbin/init", Mode: 0o755, Linkname: likeSystemd})
	h.create(spec)
	waitConsole(t, h.Driver, spec.InstanceID, "container ready", 1)
	must(t, h.Reboot(t.Context(), &driver.RebootRequest{InstanceRef: next(spec).InstanceRef, Type: driver.RebootSoft}))
	waitConsole(t, h.Driver, spec.InstanceID, "container ready, powered off", 1)
	h.destroy(spec)
}

// peerOf returns a tap device whose frames reach a namespace with the address 192.0.2.1, and a function that runs a
// command there.
func peerOf(t *testing.T) (tap string, run func(string) error) {
	tap = fmt.Sprint("klvlxc", os.Getpid()%10000)
	shell := func(script string) error {
		output, err := exec.Command("sh", "-ec", strings.ReplaceAll(script, "@", tap)).CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%s: %w: %s", script, err, output)
		}
		return err
	}
	t.Cleanup(func() { must(t, shell("ip link del @; ip link del @b; ip link del @v; ip netns del @")) })
	must(t, shell(`ip netns add @; ip tuntap add @ mode tap; ip link add @b type bridge
		ip link add @v type veth peer eth0 netns @; ip link set @ master @b up; ip link set @v master @b up
		ip link set @b addrgenmode none; ip link set @b up
		ip -n @ addr add 192.0.2.1/24 dev eth0; ip -n @ link set eth0 up`))
	return tap, func(command string) error { return shell("ip netns exec @ " + command) }
}

func containerLife(t *testing.T, b *testBed) {
	tap, peer := peerOf(t)
	h, spec := b.host(t, containerSettings), b.containerSpec(t)
	id := spec.InstanceID
	spec.Interfaces = []driver.Interface{{ID: "p", MAC: "fa:16:3e:00:00:07", MTU: 1400,
		Tap: &driver.TapInterface{Device: tap}}}
	require.Equal(t, "LXC", h.host.fingerprint(t.Context()).HypervisorType)
	h.create(spec)
	waitConsole(t, h.Driver, id, "container ready with eth0 lo", 1)
	l := (&login{t: t, id: id}).reconnect(h.Driver)
	l.require(`[ "$(stat -c '%a %u %g' /owned)" = '4750 7 8' ]`)
	l.require(`[ $(stat -f -c '%b * %S' / | bc) -lt 1073741824 ]`)
	l.require(`ip link show eth0 | tr -d '\n' | grep -q 'mtu 1400.*fa:16:3e:00:00:07'`)
	l.require("echo kept >/kept; ip addr add 192.0.2.7/24 dev eth0; ip link set eth0 up")
	reachable := func() {
		t.Helper()
		require.Eventually(t, func() bool { return peer("busybox ping -c 1 -W 1 192.0.2.7") == nil },
			bootTime, time.Second)
	}
	reachable()

	l.close()
	h.restart()
	reachable()
	l = l.reconnect(h.Driver)
	l.enter("reboot -f")
	waitConsole(t, h.Driver, id, "container ready with eth0 lo", 2)
	l.close()
	must(t, h.Reboot(t.Context(), &driver.RebootRequest{InstanceRef: next(spec).InstanceRef, Type: driver.RebootHard}))
	waitConsole(t, h.Driver, id, "container ready with eth0 lo", 3)
	l = l.reconnect(h.Driver)
	l.require("grep -q kept /kept")
	l.require("sh -c 'for i in $(seq 20); do sleep 600 & done'")
	l.require("! sh -c 'for i in $(seq 40); do sleep 600 & done'")
	l.close()

	h.destroy(spec)
	require.Empty(t, h.files())
	require.NotContains(t, readText(t, "/proc/self/mounts"), id)
}

// makeSharedFolder makes the folder and the disk of a container without a range of its own.
func makeSharedFolder(t *testing.T, h *host, spec *driver.InstanceSpec) {
	must(t, h.prepareFolder(t.Context(), spec.InstanceRef))
	f := newFolder(h.cfg.InstancesDir, spec.InstanceID)
	disk, dir := f.file("root.ext4"), f.file(domain.RootFS)
	must(t, exec.Command("mkfs.ext4", "-q", disk, "32M").Run())
	must(t, container.Mount(t.Context(), disk, dir))
	must(t, container.Unpack(t.Context(), strings.NewReader(readText(t, spec.Image.Path)), dir, gib, 1912602624))
}

func containerIDs(t *testing.T, b *testBed) {
	h := b.host(t, containerSettings)
	rootID := func(spec *driver.InstanceSpec, boots int) int {
		t.Helper()
		id, err := newFolder(h.host.cfg.InstancesDir, spec.InstanceID).rootID()
		must(t, err)
		waitConsole(t, h.Driver, spec.InstanceID, "container ready", boots)
		l := (&login{t: t, id: spec.InstanceID}).reconnect(h.Driver)
		defer l.close()
		l.require(fmt.Sprintf(`[ $(cat /proc/self/?id_map | grep -c '^ *0 *%d ') = 2 ]`, id))
		l.require(`[ "$(stat -c '%a %u %g' /owned)" = '4750 7 8' ] && touch /sbin/new`)
		return id
	}
	old, fresh := b.containerSpec(t), b.containerSpec(t)
	makeSharedFolder(t, h.host, old)
	h.create(old)
	h.create(fresh)
	own := rootID(fresh, 1)
	require.Greater(t, own, sharedRootID)
	require.Equal(t, sharedRootID, rootID(old, 1))

	h.restart()
	for spec, want := range map[*driver.InstanceSpec]int{old: sharedRootID, fresh: own} {
		must(t, h.Destroy(t.Context(), &driver.DestroyRequest{InstanceRef: next(spec).InstanceRef}))
		_, err := h.Recover(t.Context(), next(spec))
		must(t, err)
		must(t, h.Redefine(t.Context(), next(spec)))
		must(t, h.Start(t.Context(), &next(spec).InstanceRef))
		require.Equal(t, want, rootID(spec, 2))
		again := next(spec)
		again.Image = spec.Image
		_, err = h.Rebuild(t.Context(), again)
		must(t, err)
	}
	require.Equal(t, own, rootID(fresh, 1))
	require.NotContains(t, []int{sharedRootID, own}, rootID(old, 1))
	h.destroy(old)
	h.destroy(fresh)
	require.Empty(t, h.files())
}

func containerRefusals(t *testing.T, b *testBed) {
	h, outside := b.host(t, containerSettings), t.TempDir()
	for want, change := range map[string]func(*driver.InstanceSpec){
		"no tar archive": func(s *driver.InstanceSpec) { s.Image.Path = realBed(t).image },
		"escapes": func(s *driver.InstanceSpec) {
			s.Image.Path = b.archive(t, tar.Header{Name: "out", Typeflag: tar.TypeSymlink, Linkname: outside},
				tar.Header{Name: "out/file"})
		},
		"invalid owner": func(s *driver.InstanceSpec) {
			s.Image.Path = b.archive(t, tar.Header{Name: "f", Uid: 1 << 16})
		},
		"only a root disk":    func(s *driver.InstanceSpec) { s.SwapMiB = 1 },
		"no virtual hardware": func(s *driver.InstanceSpec) { s.ExtraSpecs = map[string]string{"hw:tpm_version": "2.0"} },
	} {
		spec := b.containerSpec(t)
		change(spec)
		_, err := h.Create(t.Context(), spec)
		require.ErrorIs(t, err, driver.ErrInvalid, want)
		require.ErrorContains(t, err, want)
		h.destroy(spec)
	}
	require.NoFileExists(t, filepath.Join(outside, "file"))
	require.Empty(t, h.files())
	_, err := ParseConfig(&driver.Configuration{Settings: []byte(`{"virt_type": "lxc", "images_type": "raw"}`)})
	require.ErrorContains(t, err, "images_type does not apply")
}

func TestContainerHostTakesOnlyAutomaticDiskIO(t *testing.T) {
	t.Parallel()
	_, err := ParseConfig(&driver.Configuration{Settings: []byte(`{"virt_type": "lxc", "disk_io": "auto"}`)})
	require.NoError(t, err)
	_, err = ParseConfig(&driver.Configuration{Settings: []byte(`{"virt_type": "lxc", "disk_io": "native"}`)})
	require.ErrorContains(t, err, "disk_io does not apply")
}
