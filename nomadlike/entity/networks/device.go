package networks

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The functions of this file are parts of the commands that create, place, move and delete an
// instance. So an instance never has a port on another host than its own, and leaves none behind.

// DevicePort is a network interface of a new instance, or one to attach.
type DevicePort struct {
	// PortID is a port that exists. If it is "", New is created and goes with the instance.
	PortID structs.PortID `codec:"p,omitempty"`
	New    *PortSpec      `codec:"n,omitempty"`
	Tag    string         `codec:"t,omitempty"`
}

// Device is an instance as its ports know it.
type Device struct {
	ID       structs.InstanceID
	Zone     string // availability zone
	Hostname string
	HostID   structs.HostID // "" until it is placed
}

// AnyDevice reports whether any port has a device.
func AnyDevice(r state.Reader) bool {
	return portTable.First(r, "device") != nil || externalTable.First(r, "id") != nil
}

// DeviceNetworks returns the networks that the agent of an instance's host has to carry, with those of its
// subports.
func DeviceNetworks(r state.Reader, id structs.InstanceID) []*Network {
	var all []*Network
	for _, p := range DevicePorts(r, string(id)) {
		for _, p := range append([]*Port{p}, subportsOf(r, p)...) {
			if n := GetNetwork(r, p.NetworkID); n != nil && !p.Direct() && !slices.Contains(all, n) {
				all = append(all, n)
			}
		}
	}
	return all
}

// DeviceGroups returns the security groups of the ports of an instance, sorted.
func DeviceGroups(r state.Reader, id structs.InstanceID) []structs.SecurityGroupID {
	return groupsOf(DevicePorts(r, string(id)))
}

func groupsOf(ports []*Port) (ids []structs.SecurityGroupID) {
	for _, p := range ports {
		ids = append(ids, p.Groups...)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// DeviceGroupNames returns the names of the security groups of an instance. ports are its DevicePorts.
func DeviceGroupNames(r state.Reader, id structs.InstanceID, ports []*Port) []string {
	var names []string
	for _, group := range groupsOf(ports) {
		if g := GetSecurityGroup(r, group); g != nil {
			names = append(names, g.Name)
		}
	}
	for _, g := range externalGroups(ExternalPorts(r, id)) {
		names = append(names, g.Name)
	}
	return names
}

// DevicesAllowed returns how many of the devices, each with its ports, fit into the port quota of a
// project.
func DevicesAllowed(r state.Reader, project structs.ProjectID, devices [][]DevicePort) int {
	limits, used := limitsOf(r, project), usageOf(r, project)[QuotaPort]
	for n, ports := range devices {
		for _, p := range ports {
			if p.PortID != "" {
				continue
			}
			if used++; !limits.Allow(QuotaPort, used) {
				return n
			}
		}
	}
	return len(devices)
}

// ConnectDevice gives ports to an instance, behind those that it has. After an error the command
// must fail.
func ConnectDevice(tx *state.Txn, d Device, ports []DevicePort, now structs.Time) ([]*Port, error) {
	var connected []*Port
	order := 0
	for _, p := range DevicePorts(tx, string(d.ID)) {
		order = max(order, p.Order+1)
	}
	for i := range ports {
		p, err := connect(tx, d, &ports[i], order+i, now)
		if err != nil {
			return nil, err
		}
		connected = append(connected, p)
	}
	return connected, nil
}

func connect(tx *state.Txn, d Device, wish *DevicePort, order int, now structs.Time) (*Port, error) {
	if wish.PortID == "" {
		p := &wish.New.Port
		p.OfInstance = true
		d.own(p, wish.Tag, order)
		p.Binding.HostID = d.HostID
		return createPort(tx, wish.New, now)
	}
	old := GetPort(tx, wish.PortID)
	switch {
	case old == nil:
		return nil, portNotFound(wish.PortID)
	case old.DeviceID != "":
		return nil, errorf(ReasonPortInUse, "Port %s is still in use.", old.ID)
	case old.hasHeldAddress(tx):
		return nil, errorf(ReasonPortInUse, "Port %s is still in use. %s", old.ID, whyHeld)
	}
	if err := d.checkName(old); err != nil {
		return nil, err
	}
	p := old.Copy()
	d.own(p, wish.Tag, order)
	bind(tx, p, d.HostID)
	p.changed(now)
	putBindings(tx, p)
	return p, nil
}

// OutliveDevice lets a port stay when its instance is deleted.
func OutliveDevice(tx *state.Txn, old *Port) {
	if old.OfInstance {
		p := old.Copy()
		p.OfInstance = false
		putBindings(tx, p)
	}
}

// own makes the port an interface of the instance.
func (d Device) own(p *Port, tag string, order int) {
	p.DeviceID, p.DeviceOwner, p.Hostname, p.Tag, p.Order = string(d.ID), OwnerCompute+d.Zone, d.Hostname, tag, order
}

// BindDevice moves the ports of an instance to its host, or to none if host is "". It uses the
// bindings that PrepareDevice made for the host, and removes all others.
func BindDevice(tx *state.Txn, id structs.InstanceID, host structs.HostID, now structs.Time) {
	for _, old := range DevicePorts(tx, string(id)) {
		if old.Deleted && host == "" {
			ReleasePort(tx, old, true, now)
			continue
		}
		if old.Binding.HostID == host && len(old.Others) == 0 {
			continue
		}
		p := old.Copy()
		if i := findBinding(p, host); i >= 0 {
			p.activate(i)
		} else if p.Binding.HostID != host {
			bind(tx, p, host)
		}
		p.Others = nil
		if a := GetAgent(tx, host); a != nil {
			p.DeviceOwner = OwnerCompute + a.Zone
		}
		p.changed(now)
		putBindings(tx, p)
	}
}

// RenameDevice changes the name that DHCP and DNS give to an instance.
func RenameDevice(tx *state.Txn, id structs.InstanceID, hostname string, now structs.Time) {
	for _, old := range DevicePorts(tx, string(id)) {
		p := old.Copy()
		p.Hostname, p.DNSName = hostname, ""
		p.changed(now)
		putBindings(tx, p)
	}
}

// PrepareDevice adds bindings to a host that an instance will move to. The host connects the ports
// before the instance arrives.
func PrepareDevice(tx *state.Txn, id structs.InstanceID, host structs.HostID, now structs.Time) {
	for _, old := range DevicePorts(tx, string(id)) {
		if old.Binding.HostID == host || findBinding(old, host) >= 0 {
			continue
		}
		p := old.Copy()
		p.Others = append(p.Others, bindingTo(tx, p, host))
		p.changed(now)
		putBindings(tx, p)
	}
}

// ReleaseDevice removes the ports that go with an instance, and disconnects those that were given
// to it.
func ReleaseDevice(tx *state.Txn, id structs.InstanceID, now structs.Time) {
	for _, p := range DevicePorts(tx, string(id)) {
		ReleasePort(tx, p, false, now)
	}
	if d := externalTable.Get(tx, string(id)); d != nil {
		releaseExternal(tx, d)
	}
}

// ReleasePort disconnects a port from its instance. It removes a port that goes with the instance
// or was deleted, and with remove any port.
func ReleasePort(tx *state.Txn, old *Port, remove bool, now structs.Time) {
	defer sweepAfter(tx, old)
	if old.OfInstance || old.Deleted || remove {
		dropFloatingIPs(tx, old, nil, now)
		deletePort(tx, old)
		return
	}
	p := old.Copy()
	p.DeviceID, p.DeviceOwner, p.Hostname, p.Tag, p.Order, p.Others, p.Member = "", "", "", "", 0, nil, nil
	p.DNSName = ""
	bind(tx, p, "")
	p.changed(now)
	putBindings(tx, p)
}
