package drivermanager

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/fanout"
)

// DriverConfig configures a plugin for one host.
//
// The Driver never makes two concurrent calls of the same callback. Close waits for running
// callbacks, so a callback must not wait for Close, and must return when the Driver's methods fail.
// Fingerprints and events in quick succession are merged; see throttle.
type DriverConfig struct {
	// Host is the name of a simulated host; "" for the machine itself.
	Host string
	// DriverConfig is the driver's block of the agent's configuration.
	DriverConfig json.RawMessage
	// OnFingerprint receives the fingerprints of the host. It also receives an unhealthy one if the
	// plugin has been down for unhealthyAfter, hangs or refuses its configuration.
	OnFingerprint func(*driver.Fingerprint)
	// OnEvent receives changes that guests made themselves, such as a shutdown. Events are lost
	// while the plugin is down, so OnRestart must compare the guests with the records.
	OnEvent func(*driver.Event)
	// OnRestart is called when a plugin that crashed is back and configured. The agent then calls
	// Recover for each instance. It is not called for the first plugin, whether started or
	// re-attached. If the plugin restarts while OnRestart runs, OnRestart is called once more.
	OnRestart func()
	// OnConfigure is called by Configure when the driver has accepted the settings, which may have changed its
	// capabilities.
	OnConfigure func()
}

const (
	// unhealthyAfter is how long a plugin may be down before its hosts are reported as unhealthy. A
	// quick restart after a crash should not affect the scheduler.
	unhealthyAfter = 5 * time.Second

	minRetry = 100 * time.Millisecond
	maxRetry = 15 * time.Second

	eventBacklog = 4096
)

// Driver is the driver of one host. It implements driver.Driver and sends each call to the running
// plugin process:
//
//   - If no plugin is running and configured, a call waits for one until its context ends. The error
//     then wraps both ErrUnavailable (retryable) and the context's error.
//   - If the plugin dies during a call, the call returns a retryable ErrUnavailable. The plugin may
//     have done the work.
//   - If the plugin refuses its configuration, calls return that error at once.
//   - After Close or Shutdown, calls return an ErrUnavailable that is not retryable.
//
// The Fingerprint and Events channels stay open when the plugin restarts, until their context ends
// or the Driver is closed.
type Driver struct {
	plugin *Plugin
	config DriverConfig
	logger hclog.Logger
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	work   sync.WaitGroup

	fingerprints fanout.Hub[driver.Fingerprint]
	events       fanout.Hub[driver.Event]
	printQueue   *throttle[driver.Fingerprint, bool] // for OnFingerprint
	eventQueue   *throttle[driver.Event, string]     // for OnEvent
	restarts     chan struct{}                       // capacity 1; requests OnRestart

	// configuring is held during calls of Configure, so that the plugin receives the newest
	// configuration last. It is locked before mu.
	configuring sync.Mutex

	// mu guards the following fields.
	mu        sync.Mutex
	raw       []byte         // settings of the driver, as JSON
	client    *driver.Client // client of the running and configured plugin, or nil
	current   *live          // running plugin process, configured or not
	refused   error          // error with which it permanently refused raw
	changed   chan struct{}  // closed and replaced when client, current, refused or closed changes
	health    health
	lastPrint *driver.Fingerprint // delivered last
	lastError string
	closed    bool
}

var _ driver.Driver = (*Driver)(nil)

// Driver returns a driver for one host. In the background, it configures the plugin after each
// start and keeps its streams open. A host must have only one Driver at a time.
func (p *Plugin) Driver(config DriverConfig) *Driver {
	ctx, cancel := context.WithCancel(context.Background())
	d := &Driver{
		plugin: p, config: config, logger: p.config.Logger, ctx: ctx, cancel: cancel,
		raw: config.DriverConfig, changed: make(chan struct{}), restarts: make(chan struct{}, 1),
		printQueue: newFingerprintThrottle(), eventQueue: newEventThrottle(),
	}
	if config.Host != "" {
		d.logger = d.logger.With("host", config.Host)
	}
	p.mu.Lock()
	closed := p.closed
	if !closed {
		p.drivers[d] = struct{}{}
	}
	p.mu.Unlock()
	if closed {
		d.Close()
		return d
	}
	d.work.Go(d.run)
	if config.OnFingerprint != nil {
		d.work.Go(func() { d.printQueue.run(ctx, config.OnFingerprint) })
	}
	if config.OnEvent != nil {
		d.work.Go(func() { d.eventQueue.run(ctx, config.OnEvent) })
	}
	if config.OnRestart != nil {
		d.work.Go(d.restarted)
	}
	return d
}

// Close stops the Driver and waits for running callbacks. The plugin and the guests continue to
// run.
func (d *Driver) Close() {
	d.mu.Lock()
	d.closed, d.client = true, nil
	d.notifyLocked()
	d.mu.Unlock()
	d.cancel()
	d.work.Wait()
	d.fingerprints.Close()
	d.events.Close()
	d.plugin.mu.Lock()
	delete(d.plugin.drivers, d)
	d.plugin.mu.Unlock()
}

// notifyLocked wakes all goroutines that wait for a change. The caller holds d.mu.
func (d *Driver) notifyLocked() {
	close(d.changed)
	d.changed = make(chan struct{})
}

// acquire returns a client of the running plugin. It waits until the plugin is configured, and
// returns an error if ctx ends, the Driver is closed, or the plugin refuses its configuration.
func (d *Driver) acquire(ctx context.Context) (*driver.Client, error) {
	for {
		d.mu.Lock()
		client, refused, changed, closed, last := d.client, d.refused, d.changed, d.closed, d.lastError
		if d.current != nil && d.current.ended() {
			client, refused = nil, nil // the process has exited, and run will reset these fields
		}
		d.mu.Unlock()
		switch {
		case closed:
			return nil, errClosed(d.plugin.config.Name)
		case client != nil:
			return client, nil
		case refused != nil:
			return nil, refused
		}
		select {
		case <-changed:
		case <-ctx.Done():
			if down := d.plugin.down(); down != "" {
				last = down
			}
			return nil, unavailable(ctx, d.plugin.config.Name, last)
		}
	}
}

// down returns the reason why the plugin is not running, or "" if it is running.
func (p *Plugin) down() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.live != nil {
		return ""
	}
	return p.lastError
}

// downDetail is like down, but includes the stderr of a failed start. Only operators may see it.
func (p *Plugin) downDetail() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.live != nil {
		return ""
	}
	return p.lastDetail
}

// run serves each process of the plugin in turn, until the Driver is closed.
func (d *Driver) run() {
	var last *live
	for {
		l, err := d.await(last)
		if err != nil {
			return // the Driver or the Plugin is closed
		}
		d.serve(l, last != nil)
		last = l
	}
}

// await waits for a process after last. If this takes longer than unhealthyAfter, it reports an
// unhealthy host with the reason, and again when the reason changes.
func (d *Driver) await(last *live) (*live, error) {
	for reported := ""; ; {
		ctx, cancel := context.WithTimeout(d.ctx, unhealthyAfter)
		l, err := d.plugin.next(ctx, last)
		cancel()
		if err == nil || d.ctx.Err() != nil {
			return l, err
		}
		if why := cmp.Or(d.plugin.downDetail(), notStarted); why != reported {
			reported = why
			name := d.plugin.config.Name
			d.setLastError(fmt.Errorf(notRunning, name, cmp.Or(d.plugin.down(), notStarted)))
			d.markUnhealthy(fmt.Sprintf(notRunning, name, why))
		}
	}
}

// serve configures a process and follows its streams until it exits or the Driver is closed. again
// is true after a restart.
func (d *Driver) serve(l *live, again bool) {
	ctx, cancel := context.WithCancel(d.ctx)
	defer cancel()
	gone := make(chan struct{})
	go func() { // cancels ctx when the process exits
		defer close(gone)
		d.followHangs(ctx, l)
		cancel()
	}()
	defer func() { <-gone; d.clearCurrent() }()

	d.mu.Lock()
	d.current = l
	d.mu.Unlock()
	if !d.configure(ctx, l) {
		return
	}
	if again {
		select {
		case d.restarts <- struct{}{}:
		default: // restarted has not yet handled the previous restart
		}
	}
	client := l.conn.Client(d.config.Host)
	if !d.checkCapabilities(ctx, client) {
		return
	}
	var streams sync.WaitGroup
	streams.Go(func() {
		follow(ctx, d, stream[driver.Fingerprint]{
			name: "fingerprints", watch: client.WatchFingerprint, deliver: d.fingerprint,
			silent: d.silent, limit: d.plugin.config.FingerprintTimeout,
		})
	})
	streams.Go(func() { d.followEvents(ctx, client) })
	streams.Wait()
}

// clearCurrent resets the fields that belong to a process after its end.
func (d *Driver) clearCurrent() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.client, d.current, d.refused = nil, nil, nil
	d.health = health{reported: d.lastPrint} // stays until the next process sends a fingerprint
	d.notifyLocked()
}

// configure sends the configuration to a new process until the driver accepts it. It retries with a
// backoff. If the driver refuses the configuration permanently, configure waits for a new one from
// the method Configure instead. It returns false if ctx ends first.
func (d *Driver) configure(ctx context.Context, l *live) bool {
	backoff := wait.Backoff{Min: minRetry, Max: maxRetry}
	for {
		if d.configured() {
			return true // by a call of Configure
		}
		err := d.apply(ctx, l, nil)
		if err == nil {
			return true
		}
		if ctx.Err() != nil {
			return false
		}
		d.logger.Error("driver refused its configuration", "error", err)
		d.unhealthy(err)
		timer := time.NewTimer(backoff.Next())
		retryNow := timer.C
		d.mu.Lock()
		changed := d.changed
		if d.refused != nil { // a retry with the same configuration would fail again
			retryNow = nil
		} else {
			changed = nil
		}
		d.mu.Unlock()
		select {
		case <-changed:
		case <-retryNow:
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return false
		}
	}
}

// checkCapabilities waits until the driver returns valid capabilities, because the host cannot be
// registered without them. It returns false if ctx ends first.
func (d *Driver) checkCapabilities(ctx context.Context, client *driver.Client) bool {
	backoff := wait.Backoff{Min: minRetry, Max: maxRetry}
	for {
		_, err := d.capabilities(ctx, client)
		if err == nil {
			return true
		}
		if ctx.Err() != nil {
			return false
		}
		retry := backoff.Next()
		d.logger.Error("driver returned no valid capabilities, retrying", "in", retry, "error", err)
		d.unhealthy(err)
		if !wait.Sleep(ctx, retry) {
			return false
		}
	}
}

// capabilities returns the driver's validated capabilities, with the traits that are derived from
// them.
func (d *Driver) capabilities(ctx context.Context, client *driver.Client) (*driver.Capabilities, error) {
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	caps, err := client.Capabilities(ctx)
	if err != nil {
		return nil, err
	}
	if err := caps.Validate(); err != nil {
		return nil, err
	}
	if name := d.plugin.config.Name; caps.Name != name {
		return nil, driver.Errorf(driver.KindInvalid,
			"capabilities: invalid Name %q (want %q, as in the agent's configuration)", caps.Name, name)
	}
	caps.Traits = caps.AllTraits()
	return caps, nil
}

func (d *Driver) configured() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.client != nil
}

// Settings returns the settings that a new process would get.
func (d *Driver) Settings() []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.raw
}

// permanent reports whether the driver would refuse the same configuration again.
func permanent(err error) bool {
	return driver.KindOf(err) == driver.KindInvalid && !driver.Retryable(err)
}

// apply sends the settings raw to a process; nil means the present ones. If the driver accepts
// them, they are stored for future processes.
func (d *Driver) apply(ctx context.Context, l *live, raw []byte) error {
	d.configuring.Lock()
	defer d.configuring.Unlock()
	d.mu.Lock()
	if raw == nil {
		raw = d.raw
	}
	d.mu.Unlock()
	client := l.conn.Client(d.config.Host)
	err := client.Configure(ctx, &driver.Configuration{
		Settings: raw, DataDir: d.plugin.config.DataDir, ImagesDir: d.plugin.config.ImagesDir,
	})

	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current != l || d.closed {
		if err == nil {
			err = driver.Errorf(driver.KindUnavailable, "driver %s exited during its configuration",
				d.plugin.config.Name)
		}
		return err
	}
	switch {
	case err == nil:
		d.raw, d.client, d.refused = raw, client, nil
	case d.client != nil: // the driver continues with its previous configuration
		d.lastError = err.Error()
		return err
	case permanent(err):
		if d.refused != nil { // no settings work, so the host reports the fault of the newest
			d.raw = raw
		}
		d.refused = err
		d.lastError = err.Error()
	default:
		d.lastError = err.Error()
		return err
	}
	d.notifyLocked()
	return err
}

// Configure implements driver.Driver. Accepted settings also apply to future processes; refused
// ones replace only refused ones. The directories in config are ignored: those of the plugin's Config apply.
func (d *Driver) Configure(ctx context.Context, config *driver.Configuration) error {
	raw := []byte{}
	if config != nil && config.Settings != nil {
		raw = config.Settings
	}
	for {
		d.mu.Lock()
		l, changed, closed := d.current, d.changed, d.closed
		d.mu.Unlock()
		if closed {
			return errClosed(d.plugin.config.Name)
		}
		if l != nil && !l.ended() { // run resets d.current only some time after the exit
			err := d.apply(ctx, l, raw)
			if err == nil && d.config.OnConfigure != nil {
				d.config.OnConfigure()
			}
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return unavailable(ctx, d.plugin.config.Name, d.plugin.down())
		}
	}
}

// restarted calls OnRestart after each restart, until the Driver is closed.
func (d *Driver) restarted() {
	for {
		select {
		case <-d.restarts:
			d.config.OnRestart()
		case <-d.ctx.Done():
			return
		}
	}
}

// Status returns the present status of the host.
func (d *Driver) Status() HostStatus {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := HostStatus{Host: d.config.Host, Configured: d.client != nil, LastError: d.lastError}
	if d.lastPrint != nil {
		s.Healthy, s.HealthDescription = d.lastPrint.Healthy, d.lastPrint.HealthDescription
	}
	return s
}
