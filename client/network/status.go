package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// PortBinding is a port in one of its bindings to this host.
type PortBinding struct {
	PortID     structs.PortID
	Generation uint64
}

// PortStatus says how a port is connected.
type PortStatus struct {
	PortBinding
	NetworkID structs.NetworkID
	Device    string // tap device
	Bridge    string
	MAC       string
	MTU       int
	AdminDown bool
	// Inactive is set while the port is active on another host, from which it migrates. Nothing
	// passes the port.
	Inactive bool
	// Arrived is set once the instance of an inactive port runs here. The binding to this host
	// should become the active one at once.
	Arrived bool
	// Failed says why the port is not connected; "" if it is.
	Failed string
	// Incomplete says which services or routers of the port's network could not be built.
	Incomplete string
	// Balancer is set for the port of a load balancer. It is replaced only by a report that differs.
	Balancer *networks.BalancerReport
}

// Report returns what the servers learn of the port.
func (p *PortStatus) Report() networks.PortReport {
	r := networks.PortReport{PortID: p.PortID, Generation: p.Generation, Status: networks.PortActive,
		Arrived: p.Arrived, Balancer: p.Balancer}
	if p.Failed != "" {
		r.Status = networks.PortError
	} else if p.AdminDown {
		r.Status = networks.PortDown
	}
	return r
}

// portStates has the status of the ports of a host, for those who wait for it or report it.
type portStates struct {
	mu         sync.Mutex
	ports      map[structs.PortID]PortStatus
	unreported map[structs.PortID]PortStatus
	changed    chan struct{} // closed and replaced when a port is new or has changed
	stop       chan struct{} // closed by the owner's Close
}

func newPortStates() *portStates {
	return &portStates{ports: map[structs.PortID]PortStatus{}, unreported: map[structs.PortID]PortStatus{},
		changed: make(chan struct{}), stop: make(chan struct{})}
}

// failures has what could not be built, by the name of the device or namespace.
type failures map[string]error

// Further keys of failures.
const (
	wholeHost = "all networks" // no port is connected
	upkeep    = "upkeep"       // the ports work nevertheless
)

// add records an error, and reports whether there was one.
func (f failures) add(name string, err error) bool {
	if err != nil {
		f[name] = errors.Join(f[name], err)
	}
	return err != nil
}

// of returns the errors of the named parts, or nil.
func (f failures) of(names ...string) error {
	var errs []error
	for _, name := range names {
		if f[name] != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, f[name]))
		}
	}
	return errors.Join(errs...)
}

func (f failures) all() error { return f.of(slices.Sorted(maps.Keys(f))...) }

// statuses returns the status of each port of a plan.
func (p *plan) statuses(failed failures) map[structs.PortID]PortStatus {
	text := func(err error) string {
		if err == nil {
			return ""
		}
		return err.Error()
	}
	ports := map[structs.PortID]PortStatus{}
	for i := range p.segments {
		s := &p.segments[i]
		namespaces := []string{serviceNamespace + string(s.network.ID)}
		for _, r := range s.routers {
			namespaces = append(namespaces, routerNamespace+string(r.ID))
		}
		incomplete := text(failed.of(namespaces...))
		for _, port := range s.network.Ports {
			ports[port.ID] = PortStatus{PortBinding: PortBinding{port.ID, port.Generation}, NetworkID: s.network.ID,
				Device: port.Device(), Bridge: s.bridge, MAC: port.MAC, MTU: s.mtu, AdminDown: port.AdminDown,
				Inactive: port.Inactive, Incomplete: incomplete,
				Failed: text(cmp.Or(failed[wholeHost], failed[s.bridge], failed[port.Device()],
					failed[balancerNamespace+string(port.ID)]))}
		}
	}
	return ports
}

// publish records the status of the ports after dataplane.apply. The caller holds a.build.
func (a *Agent) publish(old, p *plan, failed failures) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before, after := a.ports, p.statuses(failed)
	if old != nil {
		before = old.statuses(nil)
	}
	for id := range before { // order-free
		if _, kept := after[id]; !kept {
			delete(a.ports, id)
			delete(a.unreported, id)
		}
	}
	for id, status := range after { // order-free
		status.Arrived = status.Inactive && a.ports[id].Arrived
		status.Balancer = a.plane.balancerReport(id)
		a.setStatus(status)
		if status.Inactive && !status.Arrived && status.Failed == "" && a.awaited[id] == nil {
			a.awaitArrival(status)
		}
	}
	for id, cancel := range a.awaited { // order-free
		if !a.ports[id].Inactive {
			cancel()
			delete(a.awaited, id)
		}
	}
}

// setBalancerReport adds a report to the status of a port. publish adds it to that of a new one.
func (a *portStates) setBalancerReport(id structs.PortID, r *networks.BalancerReport) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p, known := a.ports[id]; known {
		p.Balancer = r
		a.setStatus(p)
	}
}

// setStatus stores the status of a port. The caller holds a.mu.
func (a *portStates) setStatus(p PortStatus) {
	if a.ports[p.PortID] != p {
		a.ports[p.PortID], a.unreported[p.PortID] = p, p
		a.notify()
	}
}

// notify wakes the callers of waitFor. The caller holds a.mu.
func (a *portStates) notify() {
	close(a.changed)
	a.changed = make(chan struct{})
}

// awaitArrival waits in the background for the instance of an inactive port. A migrated instance is
// cut off from its network until its port is active here, so the servers should learn at once that
// it runs.
func (a *Agent) awaitArrival(p PortStatus) {
	ctx, cancel := context.WithCancel(context.Background())
	plane := a.plane
	a.awaited[p.PortID] = cancel
	a.tasks.Go(func() {
		if err := plane.awaitFrame(ctx, p.Device); err != nil {
			if ctx.Err() == nil {
				a.cfg.Logger.Warn("cannot see when a migrated instance arrives", "port", p.PortID, "err", err)
			}
			return
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		if now := a.ports[p.PortID]; now.Inactive {
			now.Arrived = true
			a.setStatus(now)
		}
	})
}

// waitFor calls done with a.mu held, now and after each change of a port, until it returns true.
func (a *portStates) waitFor(ctx context.Context, done func() bool) error {
	for {
		a.mu.Lock()
		ok, changed := done(), a.changed
		a.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-a.stop:
			return errClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Reports yields the status of all ports, and then of those that have changed, until ctx ends or the
// agent is closed. Only one caller at a time may iterate.
func (a *portStates) Reports(ctx context.Context) iter.Seq[[]PortStatus] {
	return func(yield func([]PortStatus) bool) {
		a.mu.Lock()
		maps.Copy(a.unreported, a.ports)
		a.mu.Unlock()
		for {
			var ports []PortStatus
			err := a.waitFor(ctx, func() bool {
				ports = slices.Collect(maps.Values(a.unreported))
				clear(a.unreported)
				return len(ports) > 0
			})
			if err != nil || !yield(ports) {
				return
			}
		}
	}
}

// Wired waits until the ports are connected in the given bindings, or in newer ones, and returns
// them in the same order. It fails as soon as one of them cannot be connected.
func (a *Agent) Wired(ctx context.Context, bindings []PortBinding) (all []PortStatus, failure error) {
	err := a.waitFor(ctx, func() bool {
		all = nil
		for _, b := range bindings {
			switch p, there := a.ports[b.PortID]; {
			case !there || p.Generation < b.Generation:
			case p.Failed != "":
				all, failure = nil, fmt.Errorf("port %s cannot be connected: %s", b.PortID, p.Failed)
				return true
			default:
				all = append(all, p)
			}
		}
		return len(all) == len(bindings)
	})
	if err != nil {
		return nil, fmt.Errorf("%d of %d ports are connected: %w", len(all), len(bindings), err)
	}
	return all, failure
}

// Status returns how a port is connected, and whether the view of this host has it.
func (a *portStates) Status(id structs.PortID) (PortStatus, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	p, there := a.ports[id]
	return p, there
}

// BalancerTraffic returns the traffic of a port's load balancer by the ids of its listeners, or nil if it has none.
func (a *Agent) BalancerTraffic(id structs.PortID) (map[string]networks.ListenerStats, error) {
	var count func() (map[string]networks.ListenerStats, error)
	if !a.locked(func() bool {
		count = a.plane.balancerTraffic(id)
		return count != nil
	}) {
		return nil, nil
	}
	return count()
}

// Detached reports whether no guest uses the tap device of a port. That is so while its instance is
// off, and after another program has removed the device from a running guest.
func (a *Agent) Detached(id structs.PortID) bool {
	return a.locked(func() bool { return a.plane.isDetached(networks.DeviceName(id)) })
}
