// Package fake is a hypervisor without machines: it keeps guests as records, in memory and in a
// journal, and does to them what a real driver does to virtual machines. Its configuration scripts
// how it fails, dawdles and dies, so that everything above a driver can be tested and loaded
// without a hypervisor. See Config for the keys and Control for what can be done to it from outside
// while it runs.
package fake

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/fanout"
)

// Name is the driver's name in the agent's configuration.
const Name = "fake"

const version = "1.0.0"

// Driver is one simulated host. Make it with New; it answers nothing before Configure.
type Driver struct {
	logger hclog.Logger
	script atomic.Pointer[script]
	now    func() time.Time
	die    func() // ends the process as kill -9 does; tests replace it

	events       fanout.Hub[driver.Event]
	fingerprints fanout.Hub[driver.Fingerprint]
	lease        driver.LeaseTimer
	observer     Observer
	consoles     consoleServer
	screens      consoleServer

	// mu guards everything below. It is never held while the driver waits for anything but the
	// journal's write.
	mu      sync.Mutex
	config  *Config // nil before Configure
	guests  map[string]*guest
	graves  graves
	host    hostState
	journal *journal // nil: memory only
	control *controlFile
	moving  map[string]*migration  // live migrations from this host, by instance
	runs    map[string]*time.Timer // that power guests off, see RunKey; nil after Close
	changed chan struct{}          // closed and replaced when a guest's power changed

	// Both are nil until a call needs them.
	written map[string]map[string]blocks // by the owner and the name of a disk
	opened  map[string]*openDisks        // by instance
}

// New makes a driver for one host.
func New(logger hclog.Logger) *Driver {
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	d := &Driver{
		logger:  logger,
		now:     time.Now,
		die:     killSelf,
		guests:  map[string]*guest{},
		moving:  map[string]*migration{},
		runs:    map[string]*time.Timer{},
		host:    hostState{Powered: true, Healthy: true},
		changed: make(chan struct{}),
		lease:   driver.LeaseTimer{Logger: logger},
	}
	d.script.Store(&script{})
	return d
}

var _ driver.Driver = (*Driver)(nil)

// Configure implements driver.Driver. The first call opens the journal; later ones may change
// everything but state_dir and host. Failure, crash and latency rules start counting anew with
// each.
func (d *Driver) Configure(_ context.Context, c *driver.Configuration) error {
	config, err := parseConfig(c)
	if err != nil {
		return err
	}
	rules, err := newScript(config.Script)
	if err != nil {
		return err
	}
	var control *controlFile
	defer func() { control.catchUp() }() // after the unlock, because controls take mu
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.config == nil {
		if err := d.openLocked(config); err != nil {
			return err
		}
		for _, g := range d.guests {
			d.timeRunLocked(g)
		}
	} else if d.config.StateDir != config.StateDir || d.config.Host != config.Host {
		return driver.Errorf(driver.KindInvalid, "state_dir and host cannot change while the driver runs: they are "+
			"%q and %q",
			d.config.StateDir, d.config.Host)
	}
	d.watchControlLocked(config.ControlFile)
	control, d.config = d.control, config
	rules.disarm(d.host.Fired)
	d.script.Store(rules)
	d.fingerprints.Publish(d.fingerprintLocked())
	return nil
}

// Close lets go of the journal and ends streams. Guests stay as they are for the next driver on the
// same state_dir.
func (d *Driver) Close() error {
	d.lease.Close()
	d.consoles.close()
	d.screens.close()
	d.events.Close()
	d.fingerprints.Close()
	d.mu.Lock()
	control := d.control
	d.control = nil
	for id := range d.runs {
		d.cancelRunLocked(id)
	}
	d.runs = nil
	d.endAllDisksLocked("the driver is stopping")
	d.mu.Unlock()
	control.stop() // not under mu, which its goroutine takes

	d.mu.Lock()
	defer d.mu.Unlock()
	if d.journal == nil {
		return nil
	}
	err := d.journal.close()
	d.journal = nil
	return err
}

// Capabilities implements driver.Driver.
func (d *Driver) Capabilities(context.Context) (*driver.Capabilities, error) {
	d.mu.Lock()
	config := d.config
	d.mu.Unlock()
	if config == nil {
		config = defaults()
	}
	return &driver.Capabilities{
		Name:         Name,
		Version:      version,
		ImageFormats: config.ImageFormats,
		Methods: append(driver.OptionalMethods(), driver.MethodUpdateInterface, driver.MethodResetLinks,
			driver.MethodProbeGuestAgent, driver.MethodOpenDisks, driver.MethodReadCounters),
		InterfaceKinds:      config.InterfaceKinds,
		VolumeKinds:         config.VolumeKinds,
		MigrationNeedsImage: config.MigrationNeedsImage,
		Traits: []string{
			"COMPUTE_ACCELERATORS", "COMPUTE_DEVICE_TAGGING", "COMPUTE_MEM_BACKING_FILE",
			"COMPUTE_NET_ATTACH_INTERFACE_WITH_TAG", "COMPUTE_RESCUE_BFV", "COMPUTE_TRUSTED_CERTS",
			"COMPUTE_VOLUME_ATTACH_WITH_TAG", "COMPUTE_VOLUME_MULTI_ATTACH",
		},
	}, nil
}

// Fingerprint implements driver.Driver. A slow reader gets the newest value, not every one.
func (d *Driver) Fingerprint(ctx context.Context) (<-chan *driver.Fingerprint, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.config == nil {
		return nil, driver.Errorf(driver.KindUnavailable, "the driver is not configured yet")
	}
	return d.fingerprints.Subscribe(ctx, 1, d.fingerprintLocked()), nil
}

// Forward passes fingerprints and events to an agent in the same process. It must be called before
// Configure. The functions must not block or call the driver.
func (d *Driver) Forward(fingerprint func(*driver.Fingerprint), event func(*driver.Event)) {
	d.fingerprints.Forward(fingerprint)
	d.events.Forward(event)
}

const eventBacklog = 4096

// Events implements driver.Driver. A reader that is more than eventBacklog behind loses the oldest.
func (d *Driver) Events(ctx context.Context) (<-chan *driver.Event, error) {
	return d.events.Subscribe(ctx, eventBacklog, nil), nil
}

func (d *Driver) fingerprintLocked() *driver.Fingerprint {
	c := d.config
	f := &driver.Fingerprint{
		Healthy:            d.host.Healthy && d.host.Powered,
		HealthDescription:  d.host.Description,
		HypervisorType:     c.HypervisorType,
		HypervisorVersion:  c.HypervisorVersion,
		HypervisorHostname: c.HypervisorHostname,
		Inventory:          c.inventory(),
		Traits:             c.Traits,
		Architectures:      c.Architectures,
		CPU: driver.CPUInfo{
			Arch: c.Architectures[0], Model: "fake", Vendor: "Kilonova",
			Sockets: 1, Cores: c.VCPUs / c.ThreadsPerCore, Threads: c.ThreadsPerCore, Features: c.CPUFeatures,
		},
		Attributes: c.Attributes,
		Checks:     c.Checks,
	}
	if !d.host.Powered {
		f.HealthDescription = "the host lost power; the control action host_power_on brings it back"
	}
	return f
}
