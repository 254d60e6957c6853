package hyperv

import (
	"cmp"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/settings"
)

// Config is the driver's block of the agent's configuration.
type Config struct {
	// InstancesDir holds a folder for each instance, and the parents of root disks. Default: instances,
	// in the driver's data directory.
	InstancesDir string `json:"instances_dir"`
	// StateDir holds the fencing records and the sockets of consoles. Default: state, in the driver's
	// data directory.
	StateDir string `json:"state_dir"`
	// QemuImg is the program that converts disks. Default: qemu-img in PATH or below Program Files.
	QemuImg string `json:"qemu_img"`
	// DefaultGeneration is that of a virtual machine whose image names none: 1 (BIOS) or 2 (UEFI).
	// Default: 1.
	DefaultGeneration int `json:"default_generation"`
	// DynamicMemoryRatio, above 1, starts a guest with its flavor's memory divided by this number, and
	// gives it the rest when it needs it. Default: 1.
	DynamicMemoryRatio float64 `json:"dynamic_memory_ratio"`
	// LimitCPUFeatures hides newer instructions from guests, so that they can migrate live between
	// different processors of one vendor. Default: false.
	LimitCPUFeatures bool `json:"limit_cpu_features"`
	// ConsoleLogKiB bounds each guest's console log on disk, in KiB. Default: 4096.
	ConsoleLogKiB int `json:"console_log_kib"`
	// SoftRebootTimeout is how long a soft reboot waits, when the call does not say, until it turns
	// hard. Default: 60s.
	SoftRebootTimeout settings.Duration `json:"soft_reboot_timeout"`
	// ShutdownRetry is how often a guest is asked again to shut down. Default: 10s.
	ShutdownRetry settings.Duration `json:"shutdown_retry"`
	// CallTimeout is how long WMI may take to answer one call. Default: 60s.
	CallTimeout settings.Duration `json:"call_timeout"`

	dataDir string // the driver's, or StateDir if it has none
}

// parseConfig reads the settings and fills in the defaults. Errors are ErrInvalid and name the key.
func parseConfig(from *driver.Configuration) (*Config, error) {
	c := &Config{DefaultGeneration: 1, DynamicMemoryRatio: 1, ConsoleLogKiB: 4096,
		SoftRebootTimeout: settings.Duration(time.Minute), ShutdownRetry: settings.Duration(10 * time.Second),
		CallTimeout: settings.Duration(time.Minute)}
	if err := settings.Decode(from.Settings, c); err != nil {
		return nil, err
	}
	c.InstancesDir = filepath.Clean(cmp.Or(c.InstancesDir, filepath.Join(from.DataDir, "instances")))
	c.StateDir = filepath.Clean(cmp.Or(c.StateDir, filepath.Join(from.DataDir, "state")))
	c.dataDir = cmp.Or(from.DataDir, c.StateDir)
	switch {
	case !filepath.IsAbs(c.InstancesDir):
		return nil, invalid("invalid instances_dir %q (want an absolute path)", c.InstancesDir)
	case filepath.Dir(c.InstancesDir) == c.InstancesDir:
		return nil, invalid("invalid instances_dir %q (want a folder of its own, because all virtual machines get "+
			"access to it)", c.InstancesDir)
	case !filepath.IsAbs(c.StateDir):
		return nil, invalid("invalid state_dir %q (want an absolute path)", c.StateDir)
	case c.DefaultGeneration != 1 && c.DefaultGeneration != 2:
		return nil, invalid("invalid default_generation %d (want 1 or 2)", c.DefaultGeneration)
	case c.DynamicMemoryRatio < 1:
		return nil, invalid("invalid dynamic_memory_ratio %v (want 1 or more)", c.DynamicMemoryRatio)
	case c.ConsoleLogKiB < 64:
		return nil, invalid("invalid console_log_kib %d (want 64 or more)", c.ConsoleLogKiB)
	}
	return c, nil
}
