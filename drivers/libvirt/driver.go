package libvirt

import (
	"context"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/hub"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/fencing"
)

const (
	// Name is the driver's name in configuration and catalog.
	Name = "libvirt"
	// Version is the driver's own version.
	Version = "0.1.0"
)

// eventBacklog is how many events a subscriber may be behind before it is cut off.
const eventBacklog = 4096

// Driver runs guests through libvirtd. Make it with New, and give it a configuration with Configure
// before anything else.
type Driver struct {
	driver.Unsupported

	log          hclog.Logger
	events       *hub.Hub[*driver.Event]
	fingerprints *hub.Hub[*driver.Fingerprint]
	locks        *fencing.Locks
	keys         keyring
	lease        driver.LeaseTimer

	mu   sync.Mutex // guards host
	host *host      // nil until Configure
}

var _ driver.Driver = (*Driver)(nil)

// New returns a driver that does nothing until it is configured.
func New(logger hclog.Logger) *Driver {
	return &Driver{
		log:          logger.Named(Name),
		events:       hub.New[*driver.Event](eventBacklog),
		fingerprints: hub.New[*driver.Fingerprint](1),
		locks:        &fencing.Locks{},
		lease:        driver.LeaseTimer{Logger: logger.Named(Name)},
	}
}

// Configure reads the configuration, opens the state folder and starts to watch libvirtd. libvirtd
// itself need not be reachable yet: the fingerprint says so until it is. A repetition with another
// configuration replaces the first; calls in flight end with ErrUnavailable.
func (d *Driver) Configure(_ context.Context, config *driver.Configuration) error {
	if err := checkSystem(); err != nil {
		return err
	}
	cfg, err := ParseConfig(config)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.host != nil && d.host.sameConfig(cfg) {
		return nil
	}
	h, err := newHost(cfg, d.log, d.events, d.fingerprints)
	if err != nil {
		return err
	}
	if d.host != nil {
		d.host.stop()
	}
	d.host = h
	h.start(d.locks, &d.keys)
	return nil
}

// Close stops the driver's goroutines and its connection to libvirtd, and closes every stream.
// Guests run on.
func (d *Driver) Close() error {
	d.lease.Close()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.host != nil {
		d.host.stop()
		d.host = nil
	}
	d.events.Close()
	d.fingerprints.Close()
	return nil
}

// configured returns the host, or ErrConflict before Configure.
func (d *Driver) configured() (*host, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.host == nil {
		return nil, conflict("the libvirt driver is not configured; call Configure first")
	}
	return d.host, nil
}

// optional are the methods of driver.Unsupported that this driver has.
var optional = []string{
	"AbortMigration", "AttachInterface", "AttachVolume", "BackingFiles", "CheckMigrateDestination",
	"CheckMigrateSource", "ConfirmResize", "ConsoleEndpoint", "DetachInterface", "DetachVolume", "Diagnostics",
	"ExportDisks", "ExtendVolume", "FinishMigration", "ForceCompleteMigration", "ImportDisks", "LiveMigrate", "Pause",
	"PrepareMigration", "Quiesce", "Rebuild", "Redefine", "Rescue", "Resize", "Resume", "RevertResize",
	"RollbackMigration", "SetAdminPassword", "SetLease", "Snapshot", "Suspend", "SwapVolume", "TriggerCrashDump",
	"Unpause", "Unquiesce", "Unrescue", "VolumeConnector", "VolumeUsage",
}

// optionalInterfaces are the methods of the optional interfaces that this driver has.
var optionalInterfaces = []string{driver.MethodResetLinks, driver.MethodProbeGuestAgent, driver.MethodOpenDisks,
	driver.MethodSetVolumePath, driver.MethodReadCounters}

// Capabilities says what the driver can do on any host with its virt_type; what depends on the host is
// in the fingerprint.
func (d *Driver) Capabilities(context.Context) (*driver.Capabilities, error) {
	if d.runsContainers() {
		return &driver.Capabilities{Name: Name, Version: Version, ImageFormats: []string{"raw"},
			Methods: slices.Clone(containerMethods), InterfaceKinds: []driver.InterfaceKind{driver.InterfaceTap}}, nil
	}
	h, err := d.configured()
	return &driver.Capabilities{
		Name:         Name,
		Version:      Version,
		ImageFormats: []string{"qcow2", "raw"},
		Methods:      slices.Concat(optional, optionalInterfaces),
		InterfaceKinds: []driver.InterfaceKind{
			driver.InterfaceTap, driver.InterfaceVhostUser, driver.InterfaceHostDevice,
		},
		VolumeKinds: []driver.VolumeKind{
			driver.VolumeFile, driver.VolumeBlock, driver.VolumeNBD, driver.VolumeRBD, driver.VolumeISCSI,
			driver.VolumeNFS, driver.VolumeNVMe,
		},
		Traits: []string{"COMPUTE_RESCUE_BFV", "COMPUTE_VOLUME_ATTACH_WITH_TAG", "COMPUTE_VOLUME_MULTI_ATTACH"},

		WantsInterfacesFile: err == nil && h.cfg.injects(),
	}, nil
}

// Fingerprint streams the host's inventory and health.
func (d *Driver) Fingerprint(ctx context.Context) (<-chan *driver.Fingerprint, error) {
	if _, err := d.configured(); err != nil {
		return nil, err
	}
	return d.fingerprints.Subscribe(ctx), nil
}

// Events streams what guests do. A subscriber that falls far behind finds its channel closed: it
// subscribes again and lists, as after any gap.
func (d *Driver) Events(ctx context.Context) (<-chan *driver.Event, error) {
	if _, err := d.configured(); err != nil {
		return nil, err
	}
	return d.events.Subscribe(ctx), nil
}
