// Package redfish is the driver for bare metal: each host is a machine with a BMC, and its one guest is
// the system on its disk. kilonova-driver-redfish is the program around it; kilonova does not link it.
//
// Disks are written by the medium that scripts/redfish-medium builds. The driver has the BMC boot it,
// and serves it a job (server.go). Calls only note a job in the machine's record (record.go), and a loop
// carries it out (job.go), so that a job outlives the call and the process.
package redfish

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/fanout"
	"github.com/kilonova-cloud/kilonova/plugins/fencing"
)

// Name is the name of the driver.
const Name = "redfish"

const (
	architecture = "x86_64" // of the medium
	// uplink stands for the machine's interface in the agent's bridge_mappings.
	uplink = "uplink"
)

// Driver drives one machine.
type Driver struct {
	driver.Unsupported
	server *Server
	logger hclog.Logger
	prints fanout.Hub[driver.Fingerprint]
	events fanout.Hub[driver.Event]
	wake   chan struct{} // ends the pause of run
	locks  fencing.Locks // see lock
	// confirmed is closed by the first ConfirmInstances. Until then the record may be an old copy.
	confirmed chan struct{}

	// Tests replace these.
	pause     time.Duration // see bmc.pause
	transport func(*config) http.RoundTripper

	configuring sync.Mutex // serializes Configure and Close
	// The first Configure sets these.
	dir  string
	seen *fencing.Records
	stop func() // ends run and waits for it

	mu        sync.Mutex
	config    *config
	record    record
	changed   chan struct{}
	readWith  *config             // the settings with which the record's hardware was read
	polled    bool                // the first poll has ended
	problem   string              // of the last poll
	published *driver.Fingerprint // nil before the end of the first poll
}

// NewDriver returns the driver of one host, for driver.ServeConfig.
func (s *Server) NewDriver(logger hclog.Logger) driver.Driver {
	return &Driver{server: s, logger: logger, wake: make(chan struct{}, 1), changed: make(chan struct{}),
		confirmed: make(chan struct{}), pause: time.Second, transport: newTransport}
}

// Configure implements driver.Driver. It also has the inventory read again, and repeats a wipe that
// has failed.
func (d *Driver) Configure(ctx context.Context, from *driver.Configuration) error {
	c, err := parseConfig(from.Settings, driver.HostName(ctx))
	if err != nil {
		return err
	}
	d.configuring.Lock()
	defer d.configuring.Unlock()
	if d.stop == nil {
		if err := d.open(from.DataDir, c); err != nil {
			return err
		}
	}
	if err := d.server.add(d, c.Listen, from.DataDir); err != nil {
		return err
	}
	d.mu.Lock()
	d.config = c
	d.mu.Unlock()
	if d.stop == nil {
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() { d.run(ctx) })
		d.stop = func() { cancel(); running.Wait() }
	}
	defer d.poke()
	return d.update(func(r *record) {
		if r.Stage == stageWipeFailed {
			r.enter(stageWiping)
		}
	})
}

// open reads what earlier processes have left.
func (d *Driver) open(dataDir string, c *config) (err error) {
	if dataDir == "" {
		return invalid("the driver needs a data directory")
	}
	d.dir = filepath.Join(dataDir, "machines", c.name)
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return err
	}
	if d.seen, err = fencing.Open(filepath.Join(d.dir, "generations")); err != nil {
		return err
	}
	r, err := readRecord(d.recordPath())
	if !r.Job.Begun { // the BMC may have missed a part of the medium while no driver ran
		r.Job = job{Image: r.Job.Image}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.record, d.config = r, c
	return err
}

// Close ends the driver's work, and leaves the machine as it is.
func (d *Driver) Close() error {
	d.configuring.Lock()
	defer d.configuring.Unlock()
	if d.stop != nil {
		d.stop()
	}
	d.prints.Close()
	d.events.Close()
	return d.server.remove(d)
}

// Capabilities implements driver.Driver.
func (d *Driver) Capabilities(context.Context) (*driver.Capabilities, error) {
	return &driver.Capabilities{Name: Name, Version: "1.0.0", ImageFormats: []string{"raw"},
		Methods:        []string{"Rebuild", driver.MethodConfirmInstances},
		InterfaceKinds: []driver.InterfaceKind{driver.InterfaceSwitchPort}}, nil
}

// Fingerprint implements driver.Driver. The first value waits for the first answer of the BMC.
func (d *Driver) Fingerprint(ctx context.Context) (<-chan *driver.Fingerprint, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.prints.Subscribe(ctx, 1, d.published), nil
}

// publish sends the fingerprint if it has changed. The caller holds d.mu.
func (d *Driver) publish() {
	if !d.polled {
		return
	}
	if f := d.fingerprint(); !reflect.DeepEqual(f, d.published) {
		d.published = f
		d.prints.Publish(f)
	}
}

// Events implements driver.Driver.
func (d *Driver) Events(ctx context.Context) (<-chan *driver.Event, error) {
	return d.events.Subscribe(ctx, 16, nil), nil
}

func (d *Driver) settings() *config {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.config
}

// lock serializes the uses of the BMC, and the changes of the record's stage and guest.
func (d *Driver) lock(ctx context.Context) (unlock func(), err error) { return d.locks.Lock(ctx, "") }

// maxText limits a text of the BMC or the medium, in characters.
const maxText = 500

// presentable returns such a text for logs and users. BMCs quote requests in their errors.
func (d *Driver) presentable(text string) string {
	r, _ := d.current()
	for _, secret := range []string{d.settings().machine.Password, r.Job.Token} {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "[hidden]")
		}
	}
	words := strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	runes := []rune(strings.Join(words, " "))
	return string(runes[:min(len(runes), maxText)])
}
