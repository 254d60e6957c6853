package drivermanager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Plugin supervises a plugin process and restarts it when it exits unexpectedly. All methods are
// safe for concurrent use.
type Plugin struct {
	config *Config         // read-only; see nextConfig for the present Command
	ctx    context.Context // canceled by Shutdown
	cancel context.CancelFunc
	done   chan struct{} // closed when supervise has returned

	shutdown sync.Mutex // held by Shutdown, so that a second call waits for the first

	// mu guards the following fields.
	mu          sync.Mutex
	command     []string      // argv of the next process
	live        *live         // the running process, or nil
	changed     chan struct{} // closed and replaced when live, live.hung or closed changes
	drivers     map[*Driver]struct{}
	state       State
	restarts    int
	lastError   string
	lastDetail  string // lastError with the stderr of a failed start
	lastErrorAt time.Time
	closed      bool
}

// New validates the configuration and starts the plugin in the background, or re-attaches to the
// running one of an earlier agent. It retries until the plugin has started; see WaitReady. The
// caller must call Shutdown.
func New(config Config) (*Plugin, error) {
	if err := config.setDefaults(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &Plugin{
		config: &config, ctx: ctx, cancel: cancel, done: make(chan struct{}),
		changed: make(chan struct{}), drivers: map[*Driver]struct{}{}, state: StateStarting, command: config.Command,
	}
	go p.supervise()
	return p, nil
}

// SetCommand changes the plugin's argv; see Config.Command. The running process continues. The new
// command applies after its exit, or when the next agent starts.
func (p *Plugin) SetCommand(command []string) error {
	command, err := commandOf(p.config.Name, command)
	if err != nil {
		return err
	}
	p.mu.Lock()
	p.command = command
	p.mu.Unlock()
	return nil
}

// nextConfig returns the configuration for the next process.
func (p *Plugin) nextConfig() *Config {
	c := *p.config
	p.mu.Lock()
	c.Command = p.command
	p.mu.Unlock()
	return &c
}

// WaitReady waits until the plugin is running. If ctx ends first, the error has the reason why the
// plugin has not started.
func (p *Plugin) WaitReady(ctx context.Context) error {
	_, err := p.next(ctx, nil)
	return err
}

// next waits for a running process other than old.
func (p *Plugin) next(ctx context.Context, old *live) (*live, error) {
	for {
		p.mu.Lock()
		l, changed, closed := p.live, p.changed, p.closed
		p.mu.Unlock()
		if closed {
			return nil, errClosed(p.config.Name)
		}
		if l != nil && l != old {
			return l, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, unavailable(ctx, p.config.Name, p.down())
		}
	}
}

const (
	notRunning = "driver %s is not running: %s"
	notStarted = "it has not started yet"
)

func errClosed(name string) error {
	return &driver.Error{Kind: driver.KindUnavailable, Message: "driver " + name + ": the agent is shutting down"}
}

// unavailable returns the error for a call whose context ended before the plugin was ready. It
// wraps both ErrUnavailable and the context's error. reason may be "".
func unavailable(ctx context.Context, name, reason string) error {
	return fmt.Errorf("%w (%w)", driver.Errorf(driver.KindUnavailable, notRunning, name, cmp.Or(reason, notStarted)),
		ctx.Err())
}

// supervise keeps the plugin running until Shutdown.
func (p *Plugin) supervise() {
	defer close(p.done)
	backoff := wait.Backoff{Min: p.config.MinBackoff, Max: p.config.MaxBackoff}
	for {
		l, err := attachOrLaunch(p.ctx, p.nextConfig())
		if p.ctx.Err() != nil {
			if l != nil {
				p.publish(l) // Shutdown detaches or kills it
			}
			return
		}
		if err == nil {
			p.publish(l)
			err = p.watch(l)
			if err == nil {
				return // Shutdown
			}
			p.lose(l, err)
			if time.Since(l.since) > stableAfter {
				backoff.Reset()
			}
		}
		p.fail(err)
		pause := backoff.Next()
		p.config.Logger.Error("driver plugin is down, restarting", "in", pause, "error", forOperators(err))
		if !wait.Sleep(p.ctx, pause) {
			return
		}
	}
}

// watch waits for the exit of the process and returns its cause, or nil after Shutdown. It kills a
// process that does not answer pings.
func (p *Plugin) watch(l *live) error {
	ctx, cancel := context.WithCancel(p.ctx)
	var pinger sync.WaitGroup
	defer pinger.Wait()
	defer cancel()
	hangs := make(chan struct{})
	pinger.Go(func() {
		setHung := func(hung bool) { p.setHung(l, hung) }
		if awaitHang(ctx, time.Tick(p.config.PingInterval), l.ping, setHung, p.config.Urgent) {
			close(hangs)
		}
	})
	select {
	case <-p.ctx.Done():
		return nil
	case <-l.proc.exited:
		if l.proc.exit != nil {
			return fmt.Errorf("process %d exited: %w", l.proc.pid, l.proc.exit)
		}
		return fmt.Errorf("process %d exited", l.proc.pid)
	case <-hangs:
		err := fmt.Errorf("process %d hangs: no answer to pings", l.proc.pid)
		return errors.Join(err, end(l.proc))
	}
}

// setHung logs whether the process answers, and notifies the Drivers.
func (p *Plugin) setHung(l *live, hung bool) {
	if hung {
		p.config.Logger.Error("driver plugin does not answer", "pid", l.proc.pid)
	} else {
		p.config.Logger.Info("driver plugin answers again", "pid", l.proc.pid)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	l.hung = hung
	p.notifyLocked()
}

// publish makes a running process available to the Drivers.
func (p *Plugin) publish(l *live) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.live, p.state = l, StateRunning
	p.notifyLocked()
}

// lose records the exit of a process with its cause, and removes its files in StateDir.
func (p *Plugin) lose(l *live, cause error) {
	p.mu.Lock()
	p.failLocked(cause) // first, so that nobody sees the state without its cause
	p.live, p.state = nil, StateRestarting
	p.restarts++
	p.notifyLocked()
	p.mu.Unlock()
	l.detach()
	l.record.forget(p.config)
}

// notifyLocked wakes all goroutines that wait for a change. The caller holds p.mu.
func (p *Plugin) notifyLocked() {
	close(p.changed)
	p.changed = make(chan struct{})
}

func (p *Plugin) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failLocked(err)
}

func (p *Plugin) failLocked(err error) {
	p.lastError, p.lastDetail, p.lastErrorAt = err.Error(), forOperators(err), time.Now()
}

// Shutdown closes all Drivers of the plugin and stops supervising it. Running and later calls of
// the Drivers return ErrUnavailable. With kill, the plugin process is stopped, gracefully if
// possible; otherwise it continues to run, so that a later agent can re-attach to it. Guests
// continue to run in both cases. Shutdown returns an error if the process cannot be stopped.
// Further calls do nothing.
func (p *Plugin) Shutdown(kill bool) error {
	p.shutdown.Lock()
	defer p.shutdown.Unlock()
	p.mu.Lock()
	p.closed = true
	p.notifyLocked()
	drivers := make([]*Driver, 0, len(p.drivers))
	for d := range p.drivers {
		drivers = append(drivers, d)
	}
	p.mu.Unlock()
	for _, d := range drivers {
		d.Close()
	}
	p.cancel()
	<-p.done

	p.mu.Lock()
	l := p.live
	p.live, p.state = nil, StateStopped
	p.mu.Unlock()
	if l == nil {
		return nil
	}
	if !kill {
		l.detach()
		p.config.Logger.Info("detached from the driver plugin, which continues to run", "pid", l.proc.pid)
		return nil
	}
	if err := l.kill(p.config); err != nil {
		return err
	}
	p.config.Logger.Info("stopped the driver plugin", "pid", l.proc.pid)
	return nil
}
