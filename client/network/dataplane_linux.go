package network

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/internal/filelock"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// dataplane changes the kernel of a host. Its methods must not be called concurrently, except
// watch and check.
type dataplane struct {
	cfg     *Config
	log     hclog.Logger
	host    *space
	lock    *filelock.Lock // see space.lock
	filters filters
	// machines is the content of machineSet; nil if it is unknown.
	machines []netip.Addr
	resolved map[string][]netip.Addr // by the names in cfg.Machines
	// crossings may be used while a change is applied.
	crossings *crossings
	// hasPortFeatures is true once probePortFeatures has passed. Only check uses it.
	hasPortFeatures bool

	// devices has the links of the host by name, as the last comparison with the kernel found them
	// and as the agent has changed them since.
	devices       map[string]netlink.Link
	hasQdisc      map[int]bool // by index: the device may have a qdisc of the agent
	served        map[structs.NetworkID]bool
	announcements map[string]*announcement // pending, by device
	translations  map[string]loadedNAT     // by namespace
	balancers     map[string]*balancer     // by namespace
	// balancerChanged receives the new reports of balancers, also while a change is applied.
	balancerChanged func(structs.PortID, *networks.BalancerReport)
}

func newDataplane(cfg *Config, balancerChanged func(structs.PortID, *networks.BalancerReport)) (*dataplane,
	map[networks.NetworkType]string, error) {
	missing := probe()
	if missing[networks.TypeLocal] != "" { // nothing works
		return nil, missing, nil
	}
	host, err := openSpace(cfg.Namespace)
	if err != nil {
		return nil, nil, err
	}
	lock, err := host.lock()
	if err != nil {
		host.close()
		return nil, missingAll(err.Error()), nil
	}
	if err := makeOutside(host, cfg, true); err != nil { // hostMAC needs the bridge
		cfg.Logger.Error("instances have no way out of this machine", "err", err)
	}
	d := &dataplane{cfg: cfg, log: cfg.Logger, host: host, lock: lock,
		filters: filters{host: host.ns, mac: hostMAC(host, cfg)},
		served:  map[structs.NetworkID]bool{}, announcements: map[string]*announcement{},
		translations: map[string]loadedNAT{}, balancers: map[string]*balancer{}, balancerChanged: balancerChanged}
	d.crossings = newCrossings(host, true)
	return d, missing, nil
}

// hostMAC returns a MAC address that no other host has. It derives from the bridges of the physical
// networks.
func hostMAC(host *space, cfg *Config) string {
	sum := sha256.New()
	for _, physical := range slices.Sorted(maps.Keys(cfg.BridgeMappings)) {
		if l, err := host.LinkByName(cfg.BridgeMappings[physical]); err == nil {
			sum.Write(l.Attrs().HardwareAddr)
		}
	}
	return localMAC(sum.Sum(nil))
}

func (d *dataplane) close() {
	for _, b := range d.balancers { // order-free
		b.stop()
	}
	d.crossings.close()
	_ = d.lock.Close()
	d.host.close()
}

// apply makes the kernel agree with a plan. If old is not nil, the kernel must agree with old, and
// apply changes what differs between the two without reading the kernel's tables. Otherwise it
// compares p, which must have all ports, with the kernel. current says that p has just come from
// the servers.
//
// Filters exist before a port can send its first frame, and as long as it can.
func (d *dataplane) apply(old, p *plan, current bool) failures {
	failed := failures{}
	if old == nil {
		failed.add(upkeep, makeOutside(d.host, d.cfg, false))
	}
	failed.add(upkeep, d.guardMachines(old, p))
	forwarding, err := d.startingPoint(old)
	if failed.add(wholeHost, err) {
		return failed
	}
	failed.add(upkeep, d.removeOld(old, p))
	if failed.add(wholeHost, d.filters.apply(old, p)) {
		return failed
	}
	if old == nil || !slices.Equal(old.fences, p.fences) {
		failed.add(upkeep, d.loadFences(p.fences, current))
	}
	var taps []tap
	for i := range p.segments {
		s, before := &p.segments[i], old.segment(p.segments[i].network.ID)
		if s.sameBridge(before) || !failed.add(s.bridge, d.makeBridge(s)) {
			taps = append(taps, d.makeTaps(before, s, failed)...)
		}
	}
	for i := range p.namespaces {
		n := &p.namespaces[i]
		failed.add(n.name, d.makeNamespace(old.namespace(n.name), n))
	}
	for i := range p.segments {
		if s := &p.segments[i]; failed[s.bridge] == nil {
			failed.add(s.bridge, d.connectSegment(old.segment(s.network.ID), s, forwarding[s.bridge]))
		}
	}
	d.connectSubports(old, p, taps, failed)
	d.startTaps(taps, failed)
	d.runBalancers(p, failed)
	d.serve(old, p, failed)
	failed.add(upkeep, d.filters.reviewConnections(old, p))
	return failed
}

// startingPoint returns the forwarding entries of each bridge: those of old, or those in the kernel
// if old is nil. In that case it also reads the devices again.
func (d *dataplane) startingPoint(old *plan) (map[string]forwardingTable, error) {
	if old == nil {
		if err := errors.Join(d.readDevices(), d.readQdiscs()); err != nil {
			return nil, err
		}
		return d.readForwarding()
	}
	tables := map[string]forwardingTable{}
	for i := range old.segments {
		tables[old.segments[i].bridge] = d.forwardingOf(&old.segments[i])
	}
	return tables, nil
}

func (d *dataplane) readDevices() (err error) {
	d.devices, err = d.host.links()
	return err
}

// isDetached reports whether no process has a tap device open.
func (d *dataplane) isDetached(tap string) bool {
	l, err := d.host.LinkByName(tap)
	return err != nil || l.Attrs().RawFlags&unix.IFF_LOWER_UP == 0
}

// hasDevice reports whether the kernel has a device in the host's namespace.
func (d *dataplane) hasDevice(name string) bool {
	_, err := d.host.LinkByName(name)
	return err == nil
}

// isOwn reports whether the agent made the device. An agent that was killed may have left a device
// without an alias, so the name is enough. A tap device never stays without one, see makeTap.
func isOwn(l netlink.Link) bool {
	name := l.Attrs().Name
	return strings.HasPrefix(l.Attrs().Alias, aliasPrefix) ||
		slices.ContainsFunc(devicePrefixes, func(prefix string) bool {
			return strings.HasPrefix(name, prefix) && len(name) == len(deviceName(prefix, "12345678-1234"))
		})
}

// removeOld removes what the plan no longer has: first taps and services, then routers, then
// bridges.
func (d *dataplane) removeOld(old, p *plan) error {
	candidates := maps.Keys(d.devices)
	if old != nil {
		candidates = maps.Keys(old.devices())
	}
	wanted := p.devices()
	var errs []error
	remove := func(bridges bool) {
		for name := range candidates {
			if l := d.devices[name]; l != nil && !wanted[name] && isOwn(l) && (l.Type() == "bridge") == bridges {
				errs = append(errs, d.removeDevice(l))
			}
		}
	}
	remove(false)
	errs = append(errs, d.removeServices(p), d.removeNamespaces(p))
	remove(true)
	return errors.Join(errs...)
}

// removeDevice deletes a device. It is no error if the device is gone: a veth goes with its other end.
func (d *dataplane) removeDevice(l netlink.Link) error {
	name := l.Attrs().Name
	if err := d.host.LinkDel(l); err != nil && !isGone(err) {
		return fmt.Errorf("remove device %s: %w", name, err)
	}
	delete(d.devices, name)
	delete(d.hasQdisc, l.Attrs().Index)
	delete(d.announcements, name)
	return nil
}
