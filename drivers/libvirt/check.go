package libvirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/aio"
	"github.com/kilonova-cloud/kilonova/internal/sharedfs"
	"github.com/kilonova-cloud/kilonova/packaging"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Check tests this machine for a configuration, as a running driver does for its fingerprint. It
// changes nothing, and works with or without such a driver. The checks are libvirt, kvm, security,
// disk and, if they are used, aio, aarch64, multipath and injection; only libvirt and disk remain while
// libvirt does not answer. It may take as long as call_timeout and kvm_probe_timeout together.
func Check(ctx context.Context, config *driver.Configuration) []driver.HostCheck {
	cfg, err := ParseConfig(config)
	if err = cmp.Or(checkSystem(), err); err != nil {
		return []driver.HostCheck{{Name: "libvirt", Text: err.Error(), Blocks: driver.AbilityInstances}}
	}
	h := bareHost(cfg, hclog.NewNullLogger())
	h.readOnly = true
	defer h.link.close()
	defer h.slow.close()
	checks, _ := h.checks(ctx)
	return checks
}

// checks tests the host. It is healthy if the driver can work, even if it should take no instances.
func (h *host) checks(ctx context.Context) (checks []driver.HostCheck, healthy bool) {
	var known *facts
	socket, err := call(ctx, h.link, "ask libvirtd for a sign of life", func(s *session) (string, error) {
		_, err := s.ConnectGetLibVersion()
		return s.socket, err
	})
	if err == nil {
		known, err = h.hypervisor(ctx)
	}
	if err != nil {
		disk, _ := h.checkDisk(ctx, fileOwner{})
		cure := cureLibvirt(h.root, err)
		if h.cfg.containers() {
			cure = lines(packaging.KindOf(h.root).Install("libvirt-daemon-driver-lxc", "libvirt-daemon-lxc"), cure)
		}
		checks = []driver.HostCheck{{Name: "libvirt", Text: strings.TrimSuffix(err.Error(), "; "+runHostCheck),
			Cure: cure, Blocks: driver.AbilityInstances}, disk}
		if check, ok := h.checkArchitecture(); ok { // the operator should know before installing libvirt
			checks = append(checks, check)
		}
		return checks, false
	}
	disk, usable := h.checkDisk(ctx, known.owner)
	if disk.Passed && h.storage.pool != nil && slices.Contains(known.host.MissingProtocols, "rbd") {
		disk = driver.HostCheck{Name: "disk", Text: "QEMU has no driver for the disks in Ceph",
			Blocks: driver.AbilityInstances, Cure: lines(packaging.KindOf(h.root).Install("qemu-block-extra",
				"qemu-kvm-block-rbd"), cureLibvirt(h.root, nil))}
	}
	daemon := passed("libvirt", fmt.Sprintf("libvirt %s answers at %s", versionText(known.libvirtVersion), socket))
	if daemon.Cure = cureShutdown(h.root); daemon.Cure != "" {
		daemon.Passed = false
		daemon.Text += ", but libvirt-guests is disabled, so a shutdown of the host cuts the power of its guests"
	}
	checks = []driver.HostCheck{daemon, known.kvm, h.checkSecurity(known), disk}
	if !h.cfg.containers() && (h.cfg.DiskIO == "auto" || h.cfg.DiskIO == "native") {
		checks = append(checks, h.checkAIO(known.host.CacheMode))
	}
	if len(h.cfg.EmulatedArchitectures) > 0 && known.kvm.Blocks == "" {
		checks = append(checks, checkAArch64(h.root, known))
	}
	if check, affected := h.cfg.checkGnuTLS(h.root); affected && !h.cfg.containers() {
		checks = append(checks, check)
	}
	if h.cfg.Multipath {
		checks = append(checks, h.checkMultipath(ctx))
	}
	if !h.cfg.containers() && h.nvme.Installed() {
		checks = append(checks, h.checkNVMe(ctx))
	}
	if h.cfg.injects() {
		checks = append(checks, h.checkGuestfish())
	}
	return checks, usable && known.kvm.Blocks == ""
}

// checkDisk tests that QEMU can reach its directories, and that disks can be made there. The first
// makes them usable: guests can still be stopped and deleted.
func (h *host) checkDisk(ctx context.Context, owner fileOwner) (check driver.HostCheck, usable bool) {
	check = driver.HostCheck{Name: "disk", Blocks: driver.AbilityInstances}
	if err := h.checkReach(owner); err != nil {
		check.Text, check.Cure = err.Error(), h.cureReach(owner)
		return check, false
	}
	total, free, err := h.storage.space(ctx)
	reserve := h.cfg.reserve(total)
	_, noTool := exec.LookPath(h.cfg.QemuImg)
	unsafe := h.cfg.checkSharing(ctx)
	switch {
	case unsafe != nil:
		check.Text, check.Cure = unsafe.Error(), sharedfs.Cure(unsafe)
	case err != nil:
		check.Text = fmt.Sprintf("the storage of the disks cannot be measured: %v", err)
		if _, missing := exec.LookPath("ceph"); missing != nil && h.storage.kind == "rbd" {
			check.Cure = packaging.KindOf(h.root).Install("ceph-common", "ceph-common")
		}
	case noTool != nil:
		check.Text = fmt.Sprintf("the program %s, which makes disks, is missing", h.cfg.QemuImg)
		check.Cure = packaging.KindOf(h.root).Install("qemu-utils", "qemu-img")
	case free < reserve:
		check.Text = fmt.Sprintf("less than %d MiB are free for disks (the reserve, or min_free_disk_mib): the "+
			"host takes no instances, and guests pause when they cannot write; delete instances or enlarge the storage",
			reserve/mib)
	default:
		check = passed("disk", fmt.Sprintf("at least %d MiB are free for disks", reserve/mib))
	}
	return check, err == nil
}

// checkAIO tests the room for native AIO. An agent makes it when it starts, if it may.
func (h *host) checkAIO(cache string) driver.HostCheck {
	if err := h.cfg.CheckCache(cache); err != nil {
		return driver.HostCheck{Name: "aio", Text: err.Error() + `; set disk_io = "auto"`,
			Blocks: driver.AbilityInstances}
	}
	if aio.HasRoom(h.root) {
		return passed("aio", "the kernel has room for the native AIO of further guests")
	}
	if h.readOnly && aio.CanRaise() {
		return passed("aio", "the agent raises the kernel's limit of native AIO when it starts")
	}
	effect := "so new disks use threads, which take more processor time"
	if h.cfg.DiskIO == "native" {
		effect = "so guests with disk_io native may fail to start"
	}
	return driver.HostCheck{Name: "aio", Text: "fs.aio-max-nr leaves little room for native AIO, " + effect,
		Cure: lines(fmt.Sprintf("echo fs.aio-max-nr=%d > /etc/sysctl.d/60-kilonova.conf", aio.Limit),
			"sysctl --system")}
}

// errNoQEMU says that libvirt runs and has no emulator for the guests.
var errNoQEMU = driver.Errorf(driver.KindInternal, "libvirt finds no QEMU for x86-64 guests")

// cureLibvirt returns the commands that make libvirt work after err, or with nil restart it. A host
// has either libvirtd or the modular daemons: starting one kind stops the other.
func cureLibvirt(root fs.FS, err error) string {
	if err != nil && strings.Contains(err.Error(), joinGroup) {
		return "usermod -aG libvirt " + fileOwner{uid: os.Getuid()}.name()
	}
	kind := packaging.KindOf(root)
	install := kind.Install("libvirt-daemon-system qemu-system-x86 qemu-utils", "libvirt-daemon-kvm")
	installed, modular := isInstalled(root), kind == packaging.RPM
	if installed {
		modular = hasUnit(root, "virtqemud") && !(hasUnit(root, "libvirtd") && isEnabled(root, "libvirtd"))
	}
	if installed && err != error(errNoQEMU) {
		install = ""
	}
	switch {
	case !exists(root, "run/systemd/system"):
		return lines(install, "virtlogd --daemon || true", "libvirtd --daemon")
	case modular:
		return lines(install, "systemctl enable --now virtqemud.socket virtsecretd.socket virtlogd.socket",
			"systemctl restart virtqemud.service")
	}
	return lines(install, "systemctl enable libvirtd.service", "systemctl restart libvirtd.service")
}

// StartCommands returns the commands that start those services of an installed libvirt that are off,
// also at each boot, or "". The packages of some distributions do not start them.
func StartCommands() string {
	root := os.DirFS("/")
	var daemon, guests string
	if Socket() == "" && isInstalled(root) {
		daemon = cureLibvirt(root, nil)
	}
	if !isMasked(root, "libvirt-guests") { // the operator's choice, of which Check warns
		guests = cureShutdown(root)
	}
	return lines(daemon, guests)
}

// cureShutdown returns the commands after which guests shut down with their host, or "" if they do.
func cureShutdown(root fs.FS) string {
	if !exists(root, "run/systemd/system") || !hasUnit(root, "libvirt-guests") || isEnabled(root, "libvirt-guests") {
		return ""
	}
	var commands []string
	if packaging.KindOf(root) == packaging.RPM {
		// By default it would start guests itself there, before the servers have confirmed them.
		const file = "etc/sysconfig/libvirt-guests"
		own, _ := fs.ReadFile(root, file) // it is optional
		for _, setting := range [][2]string{{"ON_BOOT=", "ignore"}, {"ON_SHUTDOWN=", "shutdown"}} {
			if !strings.Contains("\n"+string(own), "\n"+setting[0]) {
				commands = append(commands, `printf '\n`+setting[0]+setting[1]+`\n' >> /`+file)
			}
		}
	}
	if isMasked(root, "libvirt-guests") {
		commands = append(commands, "systemctl unmask libvirt-guests.service")
	}
	return lines(append(commands, "systemctl enable --now libvirt-guests.service")...)
}

func isMasked(root fs.FS, service string) bool {
	target, _ := fs.ReadLink(root, "etc/systemd/system/"+service+".service")
	return target == "/dev/null"
}

func isEnabled(root fs.FS, service string) bool {
	links, _ := fs.Glob(root, "etc/systemd/system/*.wants/"+service+".*") // the pattern is valid
	return len(links) > 0
}

func isInstalled(root fs.FS) bool { return hasUnit(root, "libvirtd") || hasUnit(root, "virtqemud") }

func hasUnit(root fs.FS, service string) bool {
	path := "lib/systemd/system/" + service + ".service"
	return exists(root, path) || exists(root, "usr/"+path)
}

func passed(name, text string) driver.HostCheck {
	return driver.HostCheck{Name: name, Passed: true, Text: text}
}

// lines joins the commands that are not empty.
func lines(commands ...string) string {
	return strings.Join(strings.FieldsFunc(strings.Join(commands, "\n"), func(r rune) bool { return r == '\n' }), "\n")
}

func exists(root fs.FS, name string) bool {
	_, err := fs.Stat(root, name)
	return err == nil
}

// nearestDir returns dir, or while that does not exist the closest directory above it.
func nearestDir(dir string) string {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		return nearestDir(filepath.Dir(dir))
	}
	return dir
}
