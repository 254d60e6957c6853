package networks

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Device owners of ports that the network service makes. The owner of an instance's port is
// OwnerCompute and the instance's availability zone.
const (
	OwnerCompute         = "compute:"
	OwnerDHCP            = "network:dhcp"
	OwnerRouterInterface = "network:router_interface"
	OwnerRouterGateway   = "network:router_gateway"
	OwnerFloatingIP      = "network:floatingip"
)

// PortStatus says whether a port works.
type PortStatus string

// Port statuses.
const (
	PortActive PortStatus = "ACTIVE" // its host has connected it
	PortDown   PortStatus = "DOWN"
	PortError  PortStatus = "ERROR"
	PortNone   PortStatus = "N/A" // the port of a floating IP
)

// FixedIP is an address of a port.
type FixedIP struct {
	SubnetID structs.SubnetID `codec:"s"`
	Address  netip.Addr       `codec:"a"`
}

// AddressPair is a further source address that a port may use.
type AddressPair struct {
	Prefix netip.Prefix `codec:"p"`
	MAC    string       `codec:"m,omitempty"` // "" is the port's own
	// NotMember keeps the prefix out of the port's groups, where rules that name one would admit all of it.
	NotMember bool `codec:"nm,omitempty"`
	// Text is the user's spelling of Prefix, if answers would have another one.
	Text string `codec:"t,omitempty"`
}

// DHCPOption is an option that the DHCP service sends to one port.
type DHCPOption struct {
	Name      string `codec:"n"` // or number
	Value     string `codec:"v"`
	IPVersion int    `codec:"ip"`
}

// Port connects a device, such as an instance, to a network.
type Port struct {
	structs.Meta
	Resource
	ID           structs.PortID            `codec:"id"`
	NetworkID    structs.NetworkID         `codec:"net"`
	MAC          string                    `codec:"mac"`
	AdminDown    bool                      `codec:"down,omitempty"`
	FixedIPs     []FixedIP                 `codec:"ips,omitempty"`
	DeviceID     string                    `codec:"dev,omitempty"` // id of the instance or router
	DeviceOwner  string                    `codec:"owner,omitempty"`
	Status       PortStatus                `codec:"st"`
	AddressPairs []AddressPair             `codec:"pairs,omitempty"`
	DHCPOptions  []DHCPOption              `codec:"dhcp,omitempty"`
	Groups       []structs.SecurityGroupID `codec:"groups,omitempty"` // sorted
	NoSecurity   bool                      `codec:"nosec,omitempty"`  // neither spoofing rules nor security groups
	VNICType     string                    `codec:"vnic,omitempty"`   // "" is normal
	Hostname     string                    `codec:"hn,omitempty"`     // of the instance, for DHCP and DNS

	DNSName   string `codec:"dnsn,omitempty"` // replaces Hostname
	DNSDomain string `codec:"dnsd,omitempty"` // replaces that of the network; with a final dot

	// Binding is where the port is connected. Others are further bindings, which a live migration
	// prepares.
	Binding Binding   `codec:"b"`
	Others  []Binding `codec:"bs,omitempty"`

	// OfInstance marks a port that goes with its instance or with the detachment of the interface.
	OfInstance bool `codec:"own,omitempty"`
	// Order is the position among the interfaces of the instance.
	Order int `codec:"ord,omitempty"`
	// Tag names the interface in the instance's metadata.
	Tag string `codec:"tag,omitempty"`
	// Member is constant; nil unless the instance belongs to a service.
	Member *Member `codec:"job,omitempty"`
	// QoSPolicyID replaces the policy of the network.
	QoSPolicyID structs.QoSPolicyID `codec:"qos,omitempty"`
	// TrunkID is set on the parent and the subports of a trunk, and Parent on the subports.
	TrunkID structs.TrunkID `codec:"trunk,omitempty"`
	Parent  *Parent         `codec:"parent,omitempty"`

	// OwnMAC is the port's address while MAC is that of the bare metal machine of Binding.
	OwnMAC string `codec:"omac,omitempty"`

	// BalancerID is set on the port of a load balancer.
	BalancerID structs.BalancerID `codec:"lb,omitempty"`

	// Deleted marks a port that was deleted while a guest has its interface. Users no longer see
	// it, and it has no addresses and passes no packets. It stays bound until it is detached, because
	// the guest can neither resume nor migrate without the tap device.
	Deleted   bool           `codec:"del,omitempty"`
	DeletedBy structs.UserID `codec:"delby,omitempty"`
}

// Binding connects a port to a host.
type Binding struct {
	HostID structs.HostID `codec:"h,omitempty"` // "" if no host has the name Host
	Host   string         `codec:"n,omitempty"` // name
	// Failed says why the host cannot connect the port; "" if it can.
	Failed  string `codec:"f,omitempty"`
	Profile []byte `codec:"p,omitempty"` // JSON object, as given
	// Left marks a binding that was the active one until another one was activated.
	Left bool `codec:"l,omitempty"`
	// Generation is unique among the bindings of the port. It fences reports of earlier ones.
	Generation uint64 `codec:"g,omitempty"`
	// Wired is set when the host has connected the port.
	Wired bool `codec:"w,omitempty"`
}

// Bound reports whether the port has a host that can connect it.
func (b *Binding) Bound() bool { return b.HostID != "" && b.Failed == "" }

// Copy returns a copy whose lists can be changed.
func (p *Port) Copy() *Port {
	c := *p
	c.FixedIPs, c.Groups = slices.Clone(p.FixedIPs), slices.Clone(p.Groups)
	c.Tags, c.Others = slices.Clone(p.Tags), slices.Clone(p.Others)
	return &c
}

// ownService reports whether the port belongs to the network's own services. Such ports go with the
// network.
func (p *Port) ownService() bool { return p.DeviceOwner == OwnerDHCP }

// router reports whether the port belongs to a router.
func (p *Port) router() bool {
	return p.DeviceOwner == OwnerRouterInterface || p.DeviceOwner == OwnerRouterGateway
}

// ServesDevice reports whether the port belongs to a router or a floating IP, which alone create
// and remove such ports.
func (p *Port) ServesDevice() bool { return p.router() || p.DeviceOwner == OwnerFloatingIP }

// Managed reports whether the port belongs to a router, a floating IP, a balancer or the DHCP service.
func (p *Port) Managed() bool {
	return p.ServesDevice() || p.BalancerID != "" || p.ID == ServicePortID(p.NetworkID)
}

// describeOwner names the device of a port for error messages.
func describeOwner(owner string) string {
	if owner == "" {
		return "no device"
	}
	return owner
}

// PortSpec is a port to be created.
type PortSpec struct {
	// Port has the wishes of the request. A FixedIP may lack its address, its subnet, or both. An
	// empty MAC is chosen.
	Port Port `codec:"p"`
	// AutoAddresses gives the port an IPv4 and an IPv6 address if the network has any. FixedIPs is
	// ignored.
	AutoAddresses bool `codec:"auto,omitempty"`
	// DefaultGroup puts the port into the default security group of its project.
	DefaultGroup bool `codec:"dg,omitempty"`
	// Entitled refuses the port unless it is still Entitled.
	Entitled bool `codec:"ent,omitempty"`
}

// PortCreateRequest creates all the ports or none.
type PortCreateRequest struct {
	Ports []PortSpec   `codec:"p"`
	Now   structs.Time `codec:"now"`
}

// PortUpdateRequest replaces a port. It fails with structs.IsChanged if Port.ModifyIndex is out of
// date. FixedIPs may have wishes as in PortSpec.
type PortUpdateRequest struct {
	Port     Port         `codec:"p"`
	Entitled bool         `codec:"ent,omitempty"` // as in PortSpec
	Now      structs.Time `codec:"now"`
}

// PortDeleteRequest removes a port. A port of a router or a floating IP is ReasonServicePortInUse.
// That of the network's own services is replaced at once.
type PortDeleteRequest struct {
	ID      structs.PortID `codec:"id"`
	IfIndex uint64         `codec:"ix,omitempty"` // ModifyIndex that it must have; 0 is any
	Now     structs.Time   `codec:"now"`
}

var portTable = state.NewTable("ports", func(v *Port) []string { return []string{string(v.ID)} },
	state.NewIndex("qos", func(v *Port, keys *state.Keys) { addQoSKey(keys, v.QoSPolicyID) }),
	state.NewIndex("network", func(v *Port, keys *state.Keys) { keys.Add(string(v.NetworkID), v.MAC) }),
	state.NewIndex("router", func(v *Port, keys *state.Keys) {
		if v.router() {
			keys.Add(string(v.NetworkID), v.DeviceOwner, v.MAC)
		}
	}),
	state.NewIndex("floods", func(v *Port, keys *state.Keys) {
		if v.floods() {
			keys.Add(string(v.NetworkID))
		}
	}),
	state.NewIndex("project", func(v *Port, keys *state.Keys) { keys.Add(string(v.ProjectID)) }),
	state.NewIndex("device", func(v *Port, keys *state.Keys) {
		if v.DeviceID != "" {
			keys.Add(v.DeviceID)
		}
	}),
	state.NewIndex("host", func(v *Port, keys *state.Keys) {
		for _, b := range append([]Binding{v.Binding}, v.Others...) {
			if b.HostID != "" {
				keys.Add(string(b.HostID))
			}
		}
	}),
	state.NewIndex("address", func(v *Port, keys *state.Keys) {
		for _, ip := range v.FixedIPs {
			keys.Add(string(ip.SubnetID), addressKey(ip.Address))
		}
	}),
	state.NewIndex("group", func(v *Port, keys *state.Keys) {
		for _, g := range v.Groups {
			keys.Add(string(g))
		}
	})).Packed()

// GetPort returns a port, or nil.
func GetPort(r state.Reader, id structs.PortID) *Port { return portTable.Get(r, string(id)) }

// Ports iterates over all ports by id.
func Ports(r state.Reader) iter.Seq[*Port] { return portTable.All(r) }

// ProjectPorts iterates over the ports that a project owns.
func ProjectPorts(r state.Reader, p structs.ProjectID) iter.Seq[*Port] {
	return portTable.Scan(r, "project", string(p))
}

// PortsFrom iterates over the ports of a project from an id on. The project "" is all.
func PortsFrom(r state.Reader, p structs.ProjectID, id structs.PortID) iter.Seq[*Port] {
	if p == "" {
		return state.ScanFrom(portTable, r, "id", string(id))
	}
	return state.ScanWithin(portTable, r, "project", []string{string(p)}, state.IDComponent(portTable, string(id)))
}

// NetworkPorts iterates over the ports of a network by MAC address.
func NetworkPorts(r state.Reader, id structs.NetworkID) iter.Seq[*Port] {
	return portTable.Scan(r, "network", string(id))
}

// SubnetPorts iterates over the ports with an address in a subnet, in the order of the addresses. A
// port with several addresses appears several times.
func SubnetPorts(r state.Reader, id structs.SubnetID) iter.Seq[*Port] {
	return portTable.Scan(r, "address", string(id))
}

// PortsWithMAC iterates over the ports with the given MAC address, in any network.
func PortsWithMAC(r state.Reader, mac string) iter.Seq[*Port] {
	return func(yield func(*Port) bool) {
		for n := range Networks(r) {
			for p := range portTable.Scan(r, "network", string(n.ID), mac) {
				if !yield(p) {
					return
				}
			}
		}
	}
}

// PortsWithAddress iterates over the ports with the given fixed IP, in any subnet.
func PortsWithAddress(r state.Reader, a netip.Addr) iter.Seq[*Port] {
	return func(yield func(*Port) bool) {
		for s := range state.Where(Subnets(r), func(s *Subnet) bool { return s.CIDR.Contains(a) }) {
			if p := AddressOwner(r, s.ID, a); p != nil && !yield(p) {
				return
			}
		}
	}
}

// GroupPorts iterates over the ports that are in a security group.
func GroupPorts(r state.Reader, id structs.SecurityGroupID) iter.Seq[*Port] {
	return portTable.Scan(r, "group", string(id))
}

// HostPorts iterates over the ports that are bound to a host.
func HostPorts(r state.Reader, id structs.HostID) iter.Seq[*Port] {
	return portTable.Scan(r, "host", string(id))
}

// DevicePorts returns the ports of an instance, in the order of its interfaces, or of a router.
func DevicePorts(r state.Reader, device string) []*Port {
	if device == "" {
		return nil
	}
	var ports []*Port
	for p := range portTable.Scan(r, "device", device) { // slices.Collect would move the iterator to the heap
		ports = append(ports, p)
	}
	slices.SortStableFunc(ports, func(a, b *Port) int { return a.Order - b.Order })
	return ports
}

// AddressOwner returns the port with an address in a subnet, or nil.
func AddressOwner(r state.Reader, s structs.SubnetID, a netip.Addr) *Port {
	return portTable.First(r, "address", string(s), addressKey(a))
}

// PortCreate creates ports.
var PortCreate = fsm.RegisterOnce(121, "port-create", func(tx *state.Txn, r *PortCreateRequest) ([]*Port, error) {
	return CreatePorts(tx, r.Ports, r.Now)
})

// CreatePorts creates ports as a part of a command. After an error the command must fail.
func CreatePorts(tx *state.Txn, specs []PortSpec, now structs.Time) ([]*Port, error) {
	var made []*Port
	for i := range specs {
		p, err := createPort(tx, &specs[i], now)
		if err != nil {
			return nil, err
		}
		made = append(made, p)
	}
	return made, nil
}

func createPort(tx *state.Txn, spec *PortSpec, now structs.Time) (*Port, error) {
	p := &spec.Port
	p.BalancerID = "" // only takePort sets it
	n := GetNetwork(tx, p.NetworkID)
	if n == nil {
		return nil, networkNotFound(p.NetworkID)
	}
	if err := takeQuota(tx, p.ProjectID, QuotaPort, 1); err != nil {
		return nil, err
	}
	if err := checkPortRecord(tx, &Port{}, p); err != nil {
		return nil, err
	}
	if err := chooseMAC(tx, p); err != nil {
		return nil, err
	}
	if spec.AutoAddresses {
		p.FixedIPs = autoAddresses(tx, p, p.router())
		if err := checkServed(tx, p); err != nil {
			return nil, err
		}
	}
	if err := chooseAddresses(tx, p, nil); err != nil {
		return nil, err
	}
	if spec.DefaultGroup {
		if err := ensureDefaultGroup(tx, p.ProjectID, now); err != nil {
			return nil, err
		}
		p.Groups = []structs.SecurityGroupID{DefaultGroupID(p.ProjectID)}
	}
	if err := cmp.Or(checkGroups(tx, nil, p), checkQoSPolicy(tx, p.QoSPolicyID)); err != nil {
		return nil, err
	}
	if spec.Entitled && !Entitled(tx, &Port{}, p) {
		return nil, shareEnded(p.ProjectID)
	}
	if p.Status == "" {
		p.Status = PortDown
	}
	p.created(now)
	if p.Binding.HostID != "" || p.Binding.Host != "" {
		bindAsAsked(tx, p, p.Binding)
	}
	portTable.Put(tx, p)
	return p, nil
}

// checkGroups sorts and checks the groups of a port. old has those that it was in before.
func checkGroups(tx *state.Txn, old []structs.SecurityGroupID, p *Port) error {
	slices.Sort(p.Groups)
	p.Groups = slices.Compact(p.Groups)
	stateless, joins := 0, false
	for _, id := range p.Groups {
		g := GetSecurityGroup(tx, id)
		if g == nil {
			return groupNotFound(id)
		}
		if g.Stateless {
			stateless++
		}
		joins = joins || !slices.Contains(old, id)
	}
	// Hosts track all connections of a port, or none. A port that has both kinds already accepts other changes.
	mixed := stateless > 0 && stateless < len(p.Groups)
	if mixed && joins && settings.Reached(tx, fsm.FormatOwners) {
		return errorf(ReasonGroupConflict, "A port cannot have both stateful and stateless security groups.")
	}
	return nil
}

// PortUpdate replaces a port.
var PortUpdate = fsm.RegisterOnce(122, "port-update", UpdatePort)

// UpdatePort replaces a port as a part of a command. After an error the command must fail.
func UpdatePort(tx *state.Txn, r *PortUpdateRequest) (*Port, error) {
	p := &r.Port
	old := GetPort(tx, p.ID)
	switch {
	case old == nil:
		return nil, portNotFound(p.ID)
	case old.ModifyIndex != p.ModifyIndex:
		return nil, structs.Changedf("port %s was changed meanwhile", p.ID)
	case old.Parent != nil && (p.DeviceID != old.DeviceID || p.DeviceOwner != old.DeviceOwner ||
		p.Binding.Host != old.Binding.Host):
		return nil, old.inTrunk()
	}
	if err := cmp.Or(checkBalancerPort(old, p), checkPortRecord(tx, old, p)); err != nil {
		return nil, err
	}
	if !strings.EqualFold(p.MAC, old.MAC) {
		if old.Binding.Bound() {
			return nil, errorf(ReasonPortBound, "Unable to complete operation on port %s, port is already bound, "+
				"port type: tap, old_mac %s, new_mac %s.", p.ID, old.MAC, p.MAC)
		}
		if err := chooseMAC(tx, p); err != nil {
			return nil, err
		}
	}
	if !slices.Equal(p.FixedIPs, old.FixedIPs) || p.MAC != old.MAC {
		if err := chooseAddresses(tx, p, old.FixedIPs); err != nil {
			return nil, err
		}
		if err := cmp.Or(checkServiceAddresses(old, p), checkFloatingTargets(tx, p), checkVIP(tx, p)); err != nil {
			return nil, err
		}
		dropFloatingIPs(tx, old, p.FixedIPs, r.Now)
	}
	if err := cmp.Or(checkGroups(tx, old.Groups, p), checkQoSPolicy(tx, p.QoSPolicyID)); err != nil {
		return nil, err
	}
	if r.Entitled && !Entitled(tx, old, p) {
		return nil, shareEnded(p.ProjectID)
	}
	if b := p.Binding; b.HostID != old.Binding.HostID || b.Host != old.Binding.Host {
		p.Binding = old.Binding
		bindAsAsked(tx, p, b)
	}
	p.changed(r.Now)
	putBindings(tx, p)
	notifyAddresses(tx, old, p)
	if v := routerOf(tx, p); v != nil {
		return p, checkRoutes(tx, v)
	}
	return p, nil
}

var addressHooks []func(*state.Txn, structs.PortID)

// OnAddressChange registers a function that is called after a user has changed or removed the fixed IPs of a
// port. Call it from init.
func OnAddressChange(hook func(*state.Txn, structs.PortID)) {
	addressHooks = append(addressHooks, hook)
}

func notifyAddresses(tx *state.Txn, old, p *Port) {
	if slices.Equal(old.FixedIPs, p.FixedIPs) || !settings.Reached(tx, fsm.FormatOwners) {
		return
	}
	for _, hook := range addressHooks {
		hook(tx, p.ID)
	}
}

// PortDelete removes a port.
var PortDelete = fsm.RegisterOnce(123, "port-delete", func(tx *state.Txn, r *PortDeleteRequest) (fsm.None, error) {
	return fsm.None{}, DeletePort(tx, r)
})

// DeletePort removes a port as a part of a command.
func DeletePort(tx *state.Txn, r *PortDeleteRequest) error {
	p, err := portToDelete(tx, r)
	if err != nil {
		return err
	}
	if p.isServicePort() {
		renewServicePort(tx, p, r.Now)
	} else {
		ReleasePort(tx, p, true, r.Now)
	}
	return nil
}

// MarkPortDeleted is DeletePort for a port whose interface a guest has: see Port.Deleted.
func MarkPortDeleted(tx *state.Txn, r *PortDeleteRequest, by structs.UserID) error {
	old, err := portToDelete(tx, r)
	if err != nil {
		return err
	}
	dropFloatingIPs(tx, old, nil, r.Now)
	releaseAddresses(tx, old)
	p := old.Copy()
	p.Deleted, p.DeletedBy, p.AdminDown, p.NoSecurity = true, by, true, false
	p.FixedIPs, p.AddressPairs, p.Groups = nil, nil, nil
	p.changed(r.Now)
	portTable.Put(tx, p)
	notifyAddresses(tx, old, p)
	return nil
}

// portToDelete returns the port of a request, or why it cannot be deleted.
func portToDelete(rd state.Reader, r *PortDeleteRequest) (*Port, error) {
	p := GetPort(rd, r.ID)
	switch {
	case p == nil || p.Deleted:
		return nil, portNotFound(r.ID)
	case p.TrunkID != "":
		return nil, p.inTrunk()
	case p.BalancerID != "":
		return nil, p.inBalancer()
	case p.isServicePort() && settings.Reached(rd, fsm.FormatVersions):
	case p.Managed():
		return nil, errorf(ReasonServicePortInUse, "Port %s cannot be deleted directly via the port API: has "+
			"device owner %s.", p.ID, p.DeviceOwner)
	}
	return p, checkIndex(p.Meta, r.IfIndex)
}

// deletePort removes a port and releases its addresses. Floating IPs lead nowhere afterwards.
func deletePort(tx *state.Txn, p *Port) {
	dropFromTrunk(tx, p)
	dropFloatingIPs(tx, p, nil, p.UpdatedAt)
	releaseAddresses(tx, p)
	portTable.Delete(tx, string(p.ID))
	addUsage(tx, p.ProjectID, QuotaPort, -1)
}
