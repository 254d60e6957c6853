package libvirt

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/settings"
)

// VirtType says what executes the guests' instructions.
type VirtType string

const (
	// VirtAuto takes KVM when a probe guest ran on it, QEMU otherwise.
	VirtAuto VirtType = "auto"
	// VirtKVM is the processor's own virtualisation. It is taken at its word: nothing is probed.
	VirtKVM VirtType = "kvm"
	// VirtQEMU is emulation (TCG): it works everywhere and is many times slower.
	VirtQEMU VirtType = "qemu"
	// VirtLXC makes guests containers, which share the host's kernel.
	VirtLXC VirtType = domain.LXC
)

// Config is the driver's block of the agent's configuration. Its JSON names are the keys that
// operators write; an unknown key or a wrong value is ErrInvalid. A missing key, and an empty
// string, mean the default.
type Config struct {
	// URI is the libvirt driver to open on the socket: qemu:///system (default) or qemu:///session.
	// With virt_type lxc it is lxc:///system.
	URI string `json:"uri"`
	// Socket is libvirt's unix socket. Default: the first of defaultSockets that accepts a connection.
	Socket string `json:"socket"`
	// VirtType is auto (default), kvm, qemu or lxc.
	VirtType VirtType `json:"virt_type"`
	// KVMProbeTimeout is how long the probe guest of virt_type auto may take. It needs half a second;
	// the rest is for a machine that is busy booting. Default: 10s.
	KVMProbeTimeout Duration `json:"kvm_probe_timeout"`
	// Settings has the keys that shape every guest.
	domain.Settings
	// Emulator is QEMU's path. Default: the one that libvirt names.
	Emulator string `json:"emulator"`
	// EmulatedArchitectures are those that the host emulates beside its own: aarch64.
	EmulatedArchitectures []string `json:"emulated_architectures"`
	// QemuImg is the program that makes overlays. Default: qemu-img, found in PATH.
	QemuImg string `json:"qemu_img"`
	// InstancesDir holds a folder for each instance. Default: instances, in the driver's data
	// directory.
	InstancesDir string `json:"instances_dir"`
	// StateDir holds the fencing records and the result of the KVM probe. Default: state, in the
	// driver's data directory.
	StateDir string `json:"state_dir"`
	// DiskCache is QEMU's cache mode of disks: none, writeback, writethrough, directsync, unsafe,
	// or auto (default), which is none where instances_dir's file system can do direct I/O and
	// writeback elsewhere.
	DiskCache string `json:"disk_cache"`
	// ConsoleLogKiB bounds each guest's console log on disk, in KiB. Default: 4096.
	ConsoleLogKiB int `json:"console_log_kib"`
	// GuestsPerSample is how many guests ReadCounters asks for memory, disks and interfaces. Default: 16, and fewer on
	// a host with many guests.
	GuestsPerSample int `json:"guests_per_sample"`
	// MaxProcesses limits the processes and threads of each container. Default: 4096.
	MaxProcesses int `json:"max_processes"`
	// SoftRebootTimeout is how long a soft reboot waits, when the call does not say, until it turns
	// hard. Default: 60s.
	SoftRebootTimeout Duration `json:"soft_reboot_timeout"`
	// ShutdownRetry is how often the power button is pressed again while a guest is asked to shut
	// down: a guest that is still booting does not notice the first time. Default: 10s.
	ShutdownRetry Duration `json:"shutdown_retry"`
	// CallTimeout is how long libvirtd may take to accept a connection, and to answer an ordinary
	// call on it; then the connection is dropped. Default: 30s.
	CallTimeout Duration `json:"call_timeout"`
	// Multipath has open-iscsi and multipathd connect iSCSI volumes, instead of QEMU.
	Multipath bool `json:"volume_use_multipath"`

	StorageConfig
	InjectConfig
	MigrationConfig

	// dataDir is the driver's data directory, as the agent gave it.
	dataDir string
	// imagesDir is where the agent keeps the base images, "" when not known. It is only looked at
	// to say which directory above it QEMU's user cannot enter.
	imagesDir string
}

// defaultSockets are those of libvirtd or virtproxyd, and of the modular daemon for QEMU.
var defaultSockets = []string{"/run/libvirt/libvirt-sock", "/run/libvirt/virtqemud-sock"}

// Socket returns the path of this machine's libvirt socket, or "" if it has none.
func Socket() string {
	for _, path := range defaultSockets {
		if info, err := os.Stat(path); err == nil && info.Mode().Type() == fs.ModeSocket {
			return path
		}
	}
	return ""
}

// sockets returns the sockets to try at each connection.
func (c *Config) sockets() []string {
	if c.Socket != "" {
		return []string{c.Socket}
	}
	if c.containers() {
		return []string{defaultSockets[0], "/run/libvirt/virtlxcd-sock"}
	}
	return defaultSockets
}

// defaultDataDir is for a driver that was given none.
const defaultDataDir = "/var/lib/kilonova/drivers/libvirt"

// Duration is a time.Duration, in JSON a string such as "90s".
type Duration = settings.Duration

// ParseConfig reads the settings, fills in the defaults and checks every value. Errors are
// ErrInvalid and name the key.
func ParseConfig(from *driver.Configuration) (*Config, error) {
	c := &Config{dataDir: from.DataDir, imagesDir: from.ImagesDir}
	if err := settings.Decode(from.Settings, c); err != nil {
		return nil, err
	}
	if err := c.checkContainerKeys(from.Settings); err != nil {
		return nil, err
	}
	c.setDefaults()
	if err := c.check(); err != nil {
		return nil, err
	}
	return c, nil
}

// earlierDir returns where the agent had this driver keep a directory before every driver got its
// own data directory: directly below the agent's. A host that was set up then keeps its guests
// there.
func earlierDir(dataDir, name string) string { return filepath.Join(dataDir, "..", "..", name) }

// firstDir returns the first directory if it exists, and otherwise the second.
func firstDir(first, second string) string {
	if info, err := os.Stat(first); err == nil && info.IsDir() {
		return first
	}
	return second
}

// uris returns the URIs that fit the virt_type, the default first.
func (c *Config) uris() []string {
	if c.containers() {
		return []string{"lxc:///system"}
	}
	return []string{"qemu:///system", "qemu:///session"}
}

func (c *Config) setDefaults() {
	dataDir := cmp.Or(c.dataDir, defaultDataDir)
	for _, d := range []struct {
		value    *string
		fallback string
	}{
		{&c.URI, c.uris()[0]},
		{(*string)(&c.VirtType), string(VirtAuto)},
		{&c.QemuImg, "qemu-img"},
		{&c.InstancesDir, firstDir(earlierDir(dataDir, "instances"), filepath.Join(dataDir, "instances"))},
		{&c.StateDir, firstDir(earlierDir(dataDir, "libvirt"), filepath.Join(dataDir, "state"))},
		{&c.DiskCache, "auto"},
	} {
		if *d.value == "" {
			*d.value = d.fallback
		}
	}
	for _, d := range []struct {
		value    *Duration
		fallback time.Duration
	}{
		{&c.SoftRebootTimeout, 60 * time.Second},
		{&c.KVMProbeTimeout, 10 * time.Second},
		{&c.ShutdownRetry, 10 * time.Second},
		{&c.CallTimeout, 30 * time.Second},
	} {
		if *d.value == 0 {
			*d.value = Duration(d.fallback)
		}
	}
	c.Settings.SetDefaults()
	c.StorageConfig.setDefaults()
	c.MigrationConfig.setDefaults()
	if c.ConsoleLogKiB == 0 {
		c.ConsoleLogKiB = 4096
	}
}

func (c *Config) check() error {
	for _, choice := range []struct {
		key, value string
		allowed    []string
	}{
		{"uri", c.URI, c.uris()},
		{"virt_type", string(c.VirtType), []string{"auto", "kvm", "qemu", "lxc"}},
		{"disk_cache", c.DiskCache, []string{"auto", "none", "writeback", "writethrough", "directsync", "unsafe"}},
	} {
		if !slices.Contains(choice.allowed, choice.value) {
			return invalid("%s %q is not known; it may be %s", choice.key, choice.value,
				strings.TrimPrefix(strings.Join(choice.allowed, ", "), ", "))
		}
	}
	for _, arch := range c.EmulatedArchitectures {
		if arch != domain.AArch64 {
			return invalid("invalid emulated_architectures entry %q (want %s)", arch, domain.AArch64)
		}
	}
	if err := c.Settings.Check(string(c.VirtType)); err != nil {
		return err
	}
	if c.MaxProcesses != 0 && (!c.containers() || c.MaxProcesses < 16 || c.MaxProcesses > 1<<22) {
		return invalid("invalid max_processes %d (want 16 to 4194304, and virt_type lxc)", c.MaxProcesses)
	}
	if c.GuestsPerSample < 0 || c.GuestsPerSample > 200 {
		return invalid("invalid guests_per_sample %d (want 1 to 200)", c.GuestsPerSample)
	}
	if c.ConsoleLogKiB < 64 {
		return invalid("console_log_kib %d is too small; 64 or more", c.ConsoleLogKiB)
	}
	return cmp.Or(c.StorageConfig.check(), c.InjectConfig.check(), c.MigrationConfig.check(), c.checkPaths())
}

func (c *Config) checkPaths() error {
	for key, path := range map[string]string{
		"socket": c.Socket, "instances_dir": c.InstancesDir, "state_dir": c.StateDir,
		"emulator": c.Emulator, "tpm_state_dir": c.TPMStateDir, "images_rbd_ceph_conf": c.CephConf,
		"rbd_key_file": c.RBDKeyFile,
	} {
		if path != "" && !filepath.IsAbs(path) {
			return invalid("%s %q must be an absolute path", key, path)
		}
	}
	c.InstancesDir = filepath.Clean(c.InstancesDir)
	return nil
}

func invalid(format string, args ...any) *driver.Error {
	return driver.Errorf(driver.KindInvalid, format, args...)
}
