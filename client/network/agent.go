package network

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Agent connects the ports of a host to their networks. Its methods may be called concurrently.
type Agent struct {
	cfg Config

	build   sync.Mutex // serializes changes of the kernel, and guards this group of fields
	plane   *dataplane // nil after Close, and if the host cannot carry networks
	view    *networks.HostView
	waiting *networks.HostView // the last one that arrived without a data plane
	built   bool               // the kernel agreed with view after the last change
	journal journal
	awaited map[structs.PortID]context.CancelFunc // see awaitArrival

	*portStates
	facts networks.Agent // guarded by mu

	applied chan struct{} // wakes maintain after a view was applied
	fenced  chan struct{} // see Fenced
	tasks   sync.WaitGroup

	checking     chan []driver.HostCheck // receives the result of checks that have outlasted a call of Checks
	checkTimeout time.Duration
}

const (
	// retryInterval is the time until the agent tries again to build what failed.
	retryInterval = 5 * time.Second
	// announceInterval is the time between two announcements of a new external address.
	announceInterval = time.Second
	// checkTimeout is the time after which Checks reports that the agent hangs.
	checkTimeout = 2 * time.Minute
)

// New returns an agent that has changed nothing yet. What the kernel lacks is in Facts().Missing
// and no error.
func New(cfg Config) (*Agent, error) {
	cfg.setDefaults()
	a := &Agent{cfg: cfg, awaited: map[structs.PortID]context.CancelFunc{}, portStates: newPortStates(),
		applied: make(chan struct{}, 1), fenced: make(chan struct{}), checkTimeout: checkTimeout}
	if cfg.Dir != "" {
		a.journal.path = filepath.Join(cfg.Dir, journalFile)
	}
	a.facts.Tunnel = cfg.Tunnel
	a.facts.Physical = slices.Sorted(maps.Keys(cfg.BridgeMappings))
	var err error
	if a.facts.Missing, err = a.start(); err != nil {
		return nil, err
	}
	return a, nil
}

// start starts the data plane if the kernel can carry networks, and returns what it lacks.
func (a *Agent) start() (missing map[networks.NetworkType]string, err error) {
	a.plane, missing, err = newDataplane(&a.cfg, a.setBalancerReport)
	if plane := a.plane; plane != nil { // Close sets the field to nil
		a.tasks.Go(func() { a.maintain(plane) })
		a.tasks.Go(func() { a.watchFences(plane) })
	}
	return missing, err
}

// Facts returns what the host can connect ports to: Tunnel, Physical and Missing.
func (a *Agent) Facts() networks.Agent {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.facts
}

// Close ends the agent. Networks, filters and routers continue to work.
func (a *Agent) Close() {
	if a.checking != nil {
		<-a.checking // they use the data plane
	}
	a.build.Lock()
	plane := a.plane
	a.plane = nil
	for _, cancel := range a.awaited { // order-free
		cancel()
	}
	a.build.Unlock()
	close(a.stop)
	a.tasks.Wait()
	if plane != nil {
		plane.close()
	}
}

// errClosed is returned after Close, and on hosts that cannot carry networks.
var errClosed = errors.New("the network agent does not run")

// Apply makes the kernel agree with a view from the servers. It changes only what differs from the
// last view, and keeps the view, which must not change afterwards. An error names everything that
// failed. Ports that it concerns are reported, and the rest of the view works. The agent tries again
// after retryInterval.
func (a *Agent) Apply(view *networks.HostView) error {
	a.build.Lock()
	defer a.build.Unlock()
	return a.apply(view)
}

// Resume is like Apply, but compares the view with the kernel. It is for the first view after the
// host has connected to a server.
func (a *Agent) Resume(view *networks.HostView) error {
	a.build.Lock()
	defer a.build.Unlock()
	a.built = false
	return a.apply(view)
}

func (a *Agent) apply(view *networks.HostView) error {
	if a.plane == nil {
		if a.waiting = view; len(view.Networks) == 0 {
			return nil
		}
		return errClosed
	}
	old := cmp.Or(a.view, &networks.HostView{})
	change := old.ChangeTo(view)
	if err := a.journal.write(view, change); err != nil {
		a.cfg.Logger.Warn("cannot store the host's networks; after a restart, DHCP, DNS and metadata will wait "+
			"for a server", "err", err)
	}
	a.view = view
	if a.built {
		before, after := planChange(old, view, change, &a.cfg)
		failed := a.plane.apply(before, after, true)
		if len(failed) == 0 {
			a.finish(before, after, failed)
			return nil
		}
		a.cfg.Logger.Warn("cannot apply a change, comparing all networks with the kernel", "err", failed.all())
	}
	return a.compare(true)
}

// compare makes the kernel agree with the whole view. current says that the view has just come from
// the servers.
func (a *Agent) compare(current bool) error {
	p := newPlan(a.view, &a.cfg)
	failed := a.plane.apply(nil, p, current)
	a.finish(nil, p, failed)
	return failed.all()
}

// finish records the result of dataplane.apply.
func (a *Agent) finish(old, p *plan, failed failures) {
	a.built = len(failed) == 0
	a.publish(old, p, failed)
	select {
	case a.applied <- struct{}{}:
	default:
	}
}

// Restore applies the last view that the host received, if there is one, so that a host that starts
// does not depend on the servers. It must be called before Apply.
func (a *Agent) Restore() error {
	a.build.Lock()
	defer a.build.Unlock()
	view, err := a.journal.read()
	if view == nil || a.plane == nil {
		return err
	}
	// After a reboot, the host's external addresses may be on other hosts. Only the servers know.
	for i := range view.Routers {
		r := &view.Routers[i]
		if e := r.External; e != nil && !a.plane.hasDevice(deviceName(gatewayPrefix, e.PortID)) {
			e.Here = false
		}
		r.Forwarded = slices.DeleteFunc(r.Forwarded, func(f networks.HostForwardedIP) bool {
			return !a.plane.hasDevice(deviceName(floatingPrefix, f.ID))
		})
		r.FloatingIPs = slices.DeleteFunc(r.FloatingIPs, func(f networks.HostFloatingIP) bool {
			return !a.plane.hasDevice(deviceName(floatingPrefix, f.ID))
		})
	}
	for i := range view.Networks {
		n := &view.Networks[i]
		n.Ports = slices.DeleteFunc(n.Ports, func(p networks.HostPort) bool {
			return p.Balancer != nil && !a.plane.hasDevice(p.Device())
		})
	}
	a.view = view
	return a.compare(false)
}

// Check compares the last view with the kernel, and repairs what other programs changed.
func (a *Agent) Check() error {
	a.build.Lock()
	defer a.build.Unlock()
	if a.plane == nil || a.view == nil {
		return nil
	}
	return a.compare(false)
}

// TapMode is what a guest needs of its tap devices.
type TapMode struct {
	// Multiqueue asks for several queues. The kernel fixes this when a device is made, and a hypervisor can only
	// open a device in its mode.
	Multiqueue bool
	// LimitedIngress and LimitedEgress leave a direction to the hypervisor, which limits it for the flavor.
	// libvirt does not start a guest if another qdisc has the place of its own.
	LimitedIngress, LimitedEgress bool
}

// SetTapMode prepares the tap devices of connected ports for a guest. A device with the other number of queues is
// replaced, which disconnects a guest that still uses it. Wired tells whether the new device is connected.
func (a *Agent) SetTapMode(ports []PortBinding, mode TapMode) error {
	a.build.Lock()
	defer a.build.Unlock()
	if a.plane == nil {
		return errClosed
	}
	var errs []error
	changed := false
	for _, p := range ports {
		replaced, err := a.plane.replaceTap(p.PortID, mode.Multiqueue)
		marked, markErr := a.plane.markLimits(p.PortID, mode)
		errs, changed = append(errs, err, markErr), changed || replaced || marked
		if cancel := a.awaited[p.PortID]; replaced && cancel != nil {
			cancel() // it listens on the old device
			delete(a.awaited, p.PortID)
		}
	}
	if changed {
		_ = a.compare(false) // failures are in the status of their ports
	}
	return errors.Join(errs...)
}

// maintain announces external addresses and repairs the kernel's state, until Close.
func (a *Agent) maintain(plane *dataplane) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var deleted, unshaped <-chan struct{}
	var regular, retry, announce <-chan time.Time
	if a.cfg.CheckInterval > 0 {
		deleted, unshaped, regular = plane.watch(ctx), plane.watchShapers(ctx), time.Tick(a.cfg.CheckInterval)
	}
	for {
		select {
		case <-a.stop:
			return
		case <-a.applied:
			if retry == nil && regular != nil && a.locked(func() bool { return !a.built }) {
				retry = time.After(retryInterval)
			}
		case <-announce:
			announce = nil
		case <-deleted:
			if a.locked(plane.damaged) {
				a.cfg.Logger.Warn("another program deleted the filters of ports, loading them again")
				a.repair()
			}
		case <-unshaped:
			a.repair()
		case <-retry:
			retry = nil
			a.repair()
		case <-regular:
			a.repair()
		}
		if announce == nil && a.locked(plane.announce) {
			announce = time.After(announceInterval)
		}
	}
}

func (a *Agent) repair() {
	if err := a.Check(); err != nil {
		a.cfg.Logger.Error("networks are incomplete, retrying", "in", retryInterval, "err", err)
	}
}

// locked calls f while no change is applied. It returns false after Close.
func (a *Agent) locked(f func() bool) bool {
	a.build.Lock()
	defer a.build.Unlock()
	return a.plane != nil && f()
}
