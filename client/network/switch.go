package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// HasOnlySwitches reports whether a driver connects guests to virtual switches of its own, and not to taps.
func HasOnlySwitches(c *driver.Capabilities) bool {
	return slices.Contains(c.InterfaceKinds, driver.InterfaceSwitchPort) &&
		!slices.Contains(c.InterfaceKinds, driver.InterfaceTap)
}

// SwitchDriver is what Switches needs of a driver.
type SwitchDriver interface {
	driver.InterfaceUpdater
	List(ctx context.Context) ([]*driver.InstanceStatus, error)
	Inspect(ctx context.Context, instanceID string) (*driver.InstanceStatus, error)
}

// Switches is the network agent of a host whose driver makes the ports of its guests. It derives their
// settings from a view, and keeps the driver up to date. Its methods may be called concurrently.
type Switches struct {
	cfg    Config
	driver SwitchDriver
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	calls  chan struct{} // one element for each running update

	build sync.Mutex                     // serializes Apply, and guards rules
	rules map[string][]driver.FilterRule // see switchFilters
	first sync.Once                      // for the first view

	*portStates
	known map[switchPortKey]*switchPort // guarded by mu, with their fields
}

// switchPortKey has the instance too, because a port that goes to another guest must be shut in the first.
type switchPortKey struct {
	instance structs.InstanceID
	port     structs.PortID
}

// switchPort is a port of the view, or one that has left it and is not shut yet.
type switchPort struct {
	status PortStatus       // without Failed
	want   driver.Interface // its SwitchPort is constant
	left   bool
	// version rises whenever the driver may have other settings than want. tried is that of the last
	// update that has ended, and err its result.
	version, tried uint64
	err            error
	wake           chan struct{} // ends the pause after an error; nil unless update runs
}

const (
	maxUpdates    = 16 // at once; each may wait for another call that has locked its guest
	updateTimeout = time.Minute
	firstRetry    = 250 * time.Millisecond
)

// NewSwitches returns an agent that has changed nothing yet. Of cfg it uses Logger and
// BridgeMappings, which name virtual switches. The caller must call Close.
func NewSwitches(cfg Config, d SwitchDriver) *Switches {
	cfg.setDefaults()
	s := &Switches{cfg: cfg, driver: d, calls: make(chan struct{}, maxUpdates), portStates: newPortStates(),
		known: map[switchPortKey]*switchPort{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Facts returns what the host can connect ports to.
func (s *Switches) Facts() networks.Agent {
	const why = "the virtual switches of the hypervisor carry only flat and VLAN networks"
	return networks.Agent{Physical: slices.Sorted(maps.Keys(s.cfg.BridgeMappings)),
		Missing: map[networks.NetworkType]string{networks.TypeVXLAN: why + ", not VXLAN", networks.TypeLocal: why}}
}

// Check returns a failed check for each mapping to another switch than these.
func (s *Switches) Check(switches []string) (failed []driver.HostCheck) {
	for _, physical := range slices.Sorted(maps.Keys(s.cfg.BridgeMappings)) {
		name := s.cfg.BridgeMappings[physical]
		if !slices.ContainsFunc(switches, func(other string) bool { return strings.EqualFold(name, other) }) {
			failed = append(failed, driver.HostCheck{Name: CheckPhysical,
				Text:   fmt.Sprintf("%q of bridge_mappings is no virtual switch (want one of %q)", name, switches),
				Blocks: driver.Ability(instances.AbilityPhysical(physical))})
		}
	}
	return failed
}

// Close ends the updates. The ports keep their settings.
func (s *Switches) Close() {
	s.mu.Lock() // updates start only with the lock held and a live context
	s.cancel()
	s.mu.Unlock()
	close(s.stop)
	s.tasks.Wait()
}

// portsOf returns the ports of a view. Those of a migration's destination are open, because they
// exist only with their guest.
func (s *Switches) portsOf(view *networks.HostView) map[switchPortKey]*switchPort {
	filters, ports := newSwitchFilters(view, s.rules), map[switchPortKey]*switchPort{}
	for i := range view.Networks {
		n := &view.Networks[i]
		for j := range n.Ports {
			p := &n.Ports[j]
			down := p.AdminDown || n.Restricts(p)
			port := &driver.SwitchPortInterface{Switch: s.cfg.BridgeMappings[n.PhysicalNetwork], Down: down,
				Filter: filters.of(p)}
			if n.Type == networks.TypeVLAN {
				port.VLAN = n.SegmentationID
			}
			ports[switchPortKey{p.InstanceID, p.ID}] = &switchPort{
				want: driver.Interface{ID: string(p.ID), MAC: p.MAC, MTU: n.MTU, SwitchPort: port},
				status: PortStatus{PortBinding: PortBinding{p.ID, p.Generation}, NetworkID: n.ID, Bridge: port.Switch,
					MAC: p.MAC, MTU: n.MTU, AdminDown: down, Inactive: p.Inactive}}
		}
	}
	s.rules = filters.rules
	return ports
}

// Apply takes a view from the servers, which must not change afterwards. The driver gets what has changed
// in the background, again after a failure. Ports that the view has lost are shut.
func (s *Switches) Apply(view *networks.HostView) {
	s.build.Lock()
	defer s.build.Unlock()
	next := s.portsOf(view)
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, p := range s.known { // order-free
		if next[key] == nil && !p.left {
			p.left, p.want.SwitchPort = true, new(*p.want.SwitchPort)
			p.want.SwitchPort.Down = true
			delete(s.ports, key.port)
			delete(s.unreported, key.port)
			s.outdate(key, p)
		}
	}
	for key, now := range next { // order-free
		p := cmp.Or(s.known[key], now)
		if p.version == 0 || p.left || p.status != now.status || !reflect.DeepEqual(&p.want, &now.want) {
			s.known[key], p.left, p.status, p.want = p, false, now.status, now.want
			s.outdate(key, p)
		}
	}
	s.notify()
	if s.ctx.Err() == nil {
		s.first.Do(func() { s.tasks.Go(s.shutLostPorts) })
	}
}

// shutLostPorts shuts the ports that guests have and the view lacks, which the host has lost before this
// agent started. It tries until the driver has answered.
func (s *Switches) shutLostPorts() {
	backoff := wait.Backoff{Min: firstRetry, Max: retryInterval}
	for {
		guests, err := s.driver.List(s.ctx)
		for _, guest := range guests {
			if len(guest.Devices) == 0 { // a list may leave them out
				var failure error
				if guest, failure = s.driver.Inspect(s.ctx, guest.InstanceID); failure != nil {
					err = failure
					continue
				}
			}
			s.mu.Lock()
			for _, d := range guest.Devices { // the update of a volume finds no interface
				key := switchPortKey{structs.InstanceID(guest.InstanceID), structs.PortID(d.ID)}
				if s.known[key] == nil {
					s.known[key] = &switchPort{left: true,
						want: driver.Interface{ID: d.ID, SwitchPort: &driver.SwitchPortInterface{Down: true}}}
					s.outdate(key, s.known[key])
				}
			}
			s.mu.Unlock()
		}
		if err == nil {
			return
		}
		if !backoff.Sleep(s.ctx) {
			return
		}
	}
}

// Refresh updates the ports of an instance again, or all ports for "". It is for the time after a call
// that has given the driver settings, because a newer view may have been applied during the call.
func (s *Switches) Refresh(id structs.InstanceID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, p := range s.known { // order-free
		if id == "" || key.instance == id {
			s.outdate(key, p)
		}
	}
}

// outdate has a port updated. The caller holds s.mu.
func (s *Switches) outdate(key switchPortKey, p *switchPort) {
	p.version++
	if p.wake == nil && s.ctx.Err() == nil {
		p.wake = make(chan struct{}, 1)
		s.tasks.Go(func() { s.update(key, p) })
		return
	}
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// update calls the driver until it has the newest settings of a port. Each port has at most one, so that
// older settings never follow newer ones.
func (s *Switches) update(key switchPortKey, p *switchPort) {
	backoff := wait.Backoff{Min: firstRetry, Max: retryInterval}
	for {
		select {
		case s.calls <- struct{}{}:
		case <-s.ctx.Done():
			return
		}
		s.mu.Lock()
		version, want, wake := p.version, p.want, p.wake
		s.mu.Unlock()
		err := s.send(key.instance, want)
		if <-s.calls; s.ctx.Err() != nil || s.record(key, p, version, err) {
			return
		}
		select {
		case <-wake:
		case <-time.After(backoff.Next()):
		case <-s.ctx.Done():
			return
		}
	}
}

// send makes one update. A guest that lacks the interface needs none, because the call that adds it has
// the settings, and Refresh follows.
func (s *Switches) send(id structs.InstanceID, nic driver.Interface) error {
	ctx, cancel := context.WithTimeout(s.ctx, updateTimeout)
	defer cancel()
	guest, err := s.driver.Inspect(ctx, string(id)) // views lack the generation
	if errors.Is(err, driver.ErrInvalid) {          // the port's device is no instance
		return nil
	}
	if err == nil {
		err = s.driver.UpdateInterface(ctx, &driver.InterfaceRequest{Interface: nic,
			InstanceRef: driver.InstanceRef{InstanceID: string(id), Generation: guest.Generation}})
	}
	open := nic.SwitchPort.Filter == nil && !nic.SwitchPort.Down
	if errors.Is(err, driver.ErrNotFound) || open && errors.Is(err, driver.ErrNotSupported) {
		return nil
	}
	return err
}

// record stores the result of an update, and reports whether the port needs no further one.
func (s *Switches) record(key switchPortKey, p *switchPort, version uint64, err error) (done bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.notify()
	if err != nil && p.err == nil {
		s.cfg.Logger.Error("cannot update a port, retrying", "port", key.port, "instance_id", key.instance, "err", err)
	}
	p.tried, p.err = version, err
	if version != p.version {
		return false
	}
	if status := p.status; !p.left {
		if err != nil {
			status.Failed = err.Error()
		}
		s.setStatus(status)
	}
	if err != nil && !errors.Is(err, driver.ErrNotSupported) {
		return false
	}
	if p.wake = nil; p.left {
		delete(s.known, key)
	}
	return true
}

// Port returns the present settings of a port of an instance, which must not be changed, or nil if the
// view lacks the port.
func (s *Switches) Port(id structs.InstanceID, port structs.PortID) *driver.SwitchPortInterface {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.inView(id, PortBinding{PortID: port}); p != nil {
		return p.want.SwitchPort
	}
	return nil
}

// inView returns a port that the view has in the binding or a newer one, or nil. The caller holds s.mu.
func (s *Switches) inView(id structs.InstanceID, b PortBinding) *switchPort {
	p := s.known[switchPortKey{id, b.PortID}]
	if p == nil || p.left || p.status.Generation < b.Generation {
		return nil
	}
	return p
}

// Await waits until the view has the ports of an instance in the given bindings, or in newer ones.
func (s *Switches) Await(ctx context.Context, id structs.InstanceID, bindings []PortBinding) error {
	for _, b := range bindings {
		if err := s.waitFor(ctx, func() bool { return s.inView(id, b) != nil }); err != nil {
			return fmt.Errorf("the host has not received port %s: %w", b.PortID, err)
		}
	}
	return nil
}

// Wired is Await, and also waits until the guest has the settings that its ports have now, if it has the
// ports. It returns them in the same order, or the error of an update.
func (s *Switches) Wired(ctx context.Context, id structs.InstanceID, bindings []PortBinding) ([]PortStatus, error) {
	var all []PortStatus
	for _, b := range bindings {
		var p *switchPort
		var version uint64
		var failure error
		err := s.waitFor(ctx, func() bool {
			if p == nil {
				if p = s.inView(id, b); p == nil {
					return false
				}
				if p.err != nil { // the cause may have passed
					s.outdate(switchPortKey{id, b.PortID}, p)
				}
				version = p.version
			}
			if p.tried >= version {
				all, failure = append(all, p.status), p.err
			}
			return p.tried >= version
		})
		if err = cmp.Or(err, failure); err != nil {
			return nil, fmt.Errorf("port %s cannot be connected: %w", b.PortID, err)
		}
	}
	return all, nil
}
