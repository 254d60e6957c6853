// Package hyperv runs guests on Microsoft Hyper-V. It reaches Windows through package wmi alone, and so
// runs on any system against package simulator.
//
// A guest is a virtual machine named kilonova-<instance id>, and a folder <instances_dir>/<instance id>
// with its disks, console log and record. A virtual machine whose configuration is in another folder
// belongs to someone else.
//
// Hyper-V changes one device with each call, and the driver can die between any two. So a method first
// makes the files that it needs, then writes the record (record.go), which is the whole definition of the
// guest, and then makes the virtual machine match the record (define.go). That last step reads before it
// writes, and completes whatever an earlier attempt has left. Every start repeats it.
package hyperv

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/local"
	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/fanout"
	"github.com/kilonova-cloud/kilonova/plugins/fencing"
)

const (
	// Name is the driver's name in configuration and catalog.
	Name = "hyperv"
	// Version is the driver's own version.
	Version = "0.1.0"
)

// Driver runs guests on the Hyper-V of this machine. Call Configure first.
type Driver struct {
	driver.Unsupported

	log     hclog.Logger
	connect func() (wmi.Service, wmi.Machine, error)
	locks   fencing.Locks // by instance id, file of a parent, or name of an iSCSI target
	// passwords has those of volumes, by volume id. They are never stored: Recover brings them again.
	passwords    sync.Map
	events       fanout.Hub[driver.Event]
	fingerprints fanout.Hub[driver.Fingerprint]

	mu   sync.Mutex // guards host
	host *host      // nil until Configure
}

var (
	_ driver.Driver           = (*Driver)(nil)
	_ driver.InterfaceUpdater = (*Driver)(nil)
)

// New returns a driver for the local Windows machine.
func New(logger hclog.Logger) *Driver { return &Driver{log: logger, connect: local.Connect} }

// NewWith returns a driver that uses another implementation of the layer.
func NewWith(logger hclog.Logger, service wmi.Service, machine wmi.Machine) *Driver {
	return &Driver{log: logger, connect: func() (wmi.Service, wmi.Machine, error) { return service, machine, nil }}
}

// host is the driver with one configuration.
type host struct {
	*Driver
	cfg     *Config
	wmi     wmi.Service
	machine wmi.Machine
	fence   *fencing.Records

	ctx    context.Context // ends with the configuration
	cancel context.CancelFunc
	work   sync.WaitGroup

	services sync.Map     // paths of Hyper-V's services, by class
	records  sync.RWMutex // Windows cannot replace a file that is being read
	consoles consoles
	watcher  watcher
	facts    facts
	parents  lastUse

	conversions conversions
}

// Configure reads the settings and prepares the folders. Hyper-V need not work yet: the fingerprint
// says so until it does.
func (d *Driver) Configure(_ context.Context, config *driver.Configuration) error {
	cfg, err := parseConfig(config)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	h, old := &host{Driver: d, cfg: cfg}, d.host
	switch {
	case old != nil && *old.cfg == *cfg:
		return nil
	case old != nil:
		h.wmi, h.machine = old.wmi, old.machine
	default:
		if h.wmi, h.machine, err = d.connect(); err != nil {
			return notSupported("%v", err)
		}
	}
	if err := h.makeFolders(); err != nil {
		if old == nil {
			_ = h.wmi.Close()
		}
		return err
	}
	if old != nil {
		old.stop()
	}
	d.host = h
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.work.Go(h.reportHost)
	h.work.Go(h.watchGuests)
	h.work.Go(h.sweep)
	return nil
}

func (h *host) makeFolders() (err error) {
	// By default, every user of Windows can read and add files on a data volume.
	for _, dir := range []string{h.cfg.InstancesDir, h.cfg.StateDir, h.parentsDir(), h.socketsDir(), h.targetsDir()} {
		if err := secretfile.MakeDir(dir); err != nil {
			return fileError(err)
		}
	}
	if err := h.noteInstancesDir(); err != nil {
		return err
	}
	if h.fence, err = fencing.Open(filepath.Join(h.cfg.StateDir, "fence")); err != nil {
		return fileError(err)
	}
	return fileError(h.machine.Grant(h.cfg.InstancesDir))
}

// noteInstancesDir refuses a new instances_dir while the old one has guests. They would run on unseen, also
// after the end of the lease.
func (h *host) noteInstancesDir() error {
	note := filepath.Join(h.cfg.dataDir, "instances_dir") // a check beside the agent has another
	old, _ := os.ReadFile(note)                           // a new host has none
	if strings.EqualFold(string(old), h.cfg.InstancesDir) {
		return nil
	}
	if len(old) > 0 {
		records, _ := (&host{cfg: &Config{InstancesDir: string(old)}}).readRecords()
		if len(records) > 0 {
			return invalid("instances_dir cannot change while %s has %d instances; move or delete them first", old,
				len(records))
		}
	}
	return writeFile(note, strings.NewReader(h.cfg.InstancesDir))
}

func (h *host) stop() {
	h.cancel()
	h.work.Wait()
	h.closeConsoles()
	h.endConversions("")
}

// Close ends the driver's goroutines and streams. Guests run on.
func (d *Driver) Close() (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.host != nil {
		d.host.stop()
		err, d.host = d.host.wmi.Close(), nil
	}
	d.events.Close()
	d.fingerprints.Close()
	return err
}

// configured returns the host, or ErrConflict before Configure.
func (d *Driver) configured() (*host, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.host == nil {
		return nil, conflict("the hyperv driver is not configured; call Configure first")
	}
	return d.host, nil
}

// Capabilities implements driver.Driver.
func (d *Driver) Capabilities(context.Context) (*driver.Capabilities, error) {
	return &driver.Capabilities{
		Name: Name, Version: Version, ImageFormats: []string{"vhdx", "vhd", "iso"}, MigrationNeedsImage: true,
		InterfaceKinds: []driver.InterfaceKind{driver.InterfaceSwitchPort},
		VolumeKinds:    []driver.VolumeKind{driver.VolumeFile, driver.VolumeISCSI, driver.VolumeSMB},
		Methods: []string{
			"AbortMigration", "AttachInterface", "AttachVolume", "CheckMigrateDestination", "CheckMigrateSource",
			"ConsoleEndpoint", "DetachInterface", "DetachVolume", "Diagnostics", "ExportDisks", "ExtendVolume",
			"FinishMigration", "ImportDisks", "LiveMigrate", "Pause", "PrepareMigration", "Rebuild", "Redefine",
			"Rescue", "Resize", "Resume", "RollbackMigration", "Snapshot", "Suspend", "TriggerCrashDump", "Unpause",
			"Unrescue", "UpdateInterface", "VolumeConnector",
		},
		Traits: []string{
			"COMPUTE_FIRMWARE_BIOS", "COMPUTE_FIRMWARE_UEFI", "COMPUTE_RESCUE_BFV",
			"COMPUTE_SECURITY_UEFI_SECURE_BOOT", "COMPUTE_STORAGE_BUS_IDE", "COMPUTE_STORAGE_BUS_SCSI",
		},
	}, nil
}
