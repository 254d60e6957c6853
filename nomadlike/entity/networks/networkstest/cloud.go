// Package networkstest makes random changes to networks, for tests of the code that follows them.
package networkstest

import (
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Cloud changes the networks of one project. The same seed gives the same changes.
type Cloud struct {
	m        *fsmtest.Machine
	random   *rand.Rand
	hosts    []structs.HostID
	external structs.NetworkID
	networks []structs.NetworkID
	groups   []structs.SecurityGroupID
}

var owner = networks.Resource{ProjectID: "random"}

// New creates an external network on a physical network, three networks of a project, two routers
// and two security groups. The hosts must have network agents.
func New(m *fsmtest.Machine, seed uint64, physical string, hosts ...structs.HostID) (*Cloud, error) {
	c := &Cloud{m: m, random: rand.New(rand.NewPCG(seed, 0)), hosts: hosts}
	c.external = structs.NetworkID(c.id())
	all := []networks.Network{{Resource: owner, ID: c.external, Type: networks.TypeFlat, PhysicalNetwork: physical,
		External: true, MTU: 1500}}
	subnets := []networks.Subnet{c.subnet(c.external, "203.0.113.%d", 24)}
	for i := range 3 {
		id := structs.NetworkID(c.id())
		c.networks = append(c.networks, id)
		all = append(all, networks.Network{Resource: owner, ID: id, Type: networks.TypeVXLAN, MTU: 1450})
		subnets = append(subnets, c.subnet(id, fmt.Sprintf("10.0.%d.%%d", i), 24))
	}
	subnets = append(subnets, c.subnet(c.networks[0], "fd00::%d", 64))
	err := errors.Join(fsmtest.Propose(m, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: all}),
		fsmtest.Propose(m, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: subnets}))
	for i := range 2 {
		g := networks.SecurityGroup{Resource: owner, ID: structs.SecurityGroupID(c.id())}
		r := networks.Router{Resource: owner, ID: structs.RouterID(c.id()), ExternalID: c.external}
		c.groups = append(c.groups, g.ID)
		err = errors.Join(err,
			fsmtest.Propose(m, networks.SecurityGroupCreate, &networks.SecurityGroupCreateRequest{
				Groups: []networks.SecurityGroup{g}}),
			fsmtest.Propose(m, networks.RouterCreate, &networks.RouterCreateRequest{
				Routers: []networks.RouterSpec{{Router: r}}}),
			fsmtest.Propose(m, networks.RouterInterfaceAdd, &networks.RouterInterfaceRequest{
				RouterID: r.ID, SubnetID: subnets[1+i].ID}))
	}
	return c, err
}

// subnet returns a subnet. format gives its addresses by their last number.
func (c *Cloud) subnet(n structs.NetworkID, format string, bits int) networks.Subnet {
	at := func(i int) netip.Addr { return netip.MustParseAddr(fmt.Sprintf(format, i)) }
	return networks.Subnet{Resource: owner, ID: structs.SubnetID(c.id()), NetworkID: n, Gateway: at(1),
		CIDR: netip.PrefixFrom(at(0), bits), Pools: []networks.AddressRange{{First: at(2), Last: at(20)}}}
}

func (c *Cloud) id() string { return fmt.Sprintf("%016x", c.random.Uint64()) }

func (c *Cloud) read() state.Reader { return c.m.Store.Snapshot() }

func (c *Cloud) oneIn(n int) bool { return c.random.IntN(n) == 0 }

func pick[T any](c *Cloud, list []T) T { return list[c.random.IntN(len(list))] }

func pickCopy[T any](c *Cloud, all iter.Seq[*T]) T { return *pick(c, slices.Collect(all)) }

// Change makes one change. It tries others until the state machine accepts one.
func (c *Cloud) Change() {
	changes := []func() error{c.addPort, c.addPort, c.addPort, c.changeRule, c.changeRule, c.changeNetwork,
		c.changeRouter, c.changeInterface, c.moveGateway}
	ports := slices.DeleteFunc(slices.Collect(networks.Ports(c.read())), func(p *networks.Port) bool {
		return p.DeviceOwner != networks.OwnerCompute
	})
	if len(ports) > 0 {
		for _, f := range []func(*networks.Port) error{c.removePort, c.removePort, c.changePort, c.changePort,
			c.changePort, c.migrate, c.migrate, c.float, c.float, c.report, c.changeMember} {
			changes = append(changes, func() error { return f(pick(c, ports).Copy()) })
		}
	}
	for pick(c, changes)() != nil {
	}
}

func (c *Cloud) addPort() error {
	p := networks.Port{Resource: owner, ID: structs.PortID(c.id()), NetworkID: pick(c, c.networks), DeviceID: c.id(),
		DeviceOwner: networks.OwnerCompute, Groups: []structs.SecurityGroupID{pick(c, c.groups)}}
	if !c.oneIn(8) {
		p.Binding.HostID = pick(c, c.hosts)
	}
	return fsmtest.Propose(c.m, networks.PortCreate, &networks.PortCreateRequest{
		Ports: []networks.PortSpec{{Port: p, AutoAddresses: true}}})
}

func (c *Cloud) removePort(p *networks.Port) error {
	return fsmtest.Propose(c.m, networks.PortDelete, &networks.PortDeleteRequest{ID: p.ID})
}

func (c *Cloud) changePort(p *networks.Port) error {
	p.AdminDown, p.NoSecurity, p.Groups, p.AddressPairs = c.oneIn(6), c.oneIn(8), nil, nil
	if !p.NoSecurity {
		p.Groups = []structs.SecurityGroupID{pick(c, c.groups), pick(c, c.groups)}
	}
	if c.oneIn(4) {
		pair := pick(c, []string{"10.0.0.8/29", "10.0.0.0/16", "10.0.0.5/32", "0.0.0.0/0"})
		p.AddressPairs = []networks.AddressPair{{Prefix: netip.MustParsePrefix(pair)}}
	}
	if c.oneIn(3) {
		p.FixedIPs = append(p.FixedIPs[len(p.FixedIPs)-1:], networks.FixedIP{SubnetID: p.FixedIPs[0].SubnetID})
	}
	return fsmtest.Propose(c.m, networks.PortUpdate, &networks.PortUpdateRequest{Port: *p})
}

// report changes the status of a port, as its host does.
func (c *Cloud) report(p *networks.Port) error {
	status := pick(c, []networks.PortStatus{networks.PortActive, networks.PortDown})
	return fsmtest.Propose(c.m, networks.PortReported, &networks.PortReportRequest{HostID: p.Binding.HostID,
		Ports: []networks.PortReport{{PortID: p.ID, Generation: p.Binding.Generation, Status: status}}})
}

// changeMember gives a port another part in a job, or none.
func (c *Cloud) changeMember(p *networks.Port) error {
	m := &networks.Member{Name: "web.shop", Rank: networks.Rank(c.random.IntN(3))}
	if !c.oneIn(3) {
		m.Checks, m.Boot = []networks.Check{{Port: 80 + c.random.IntN(2)}}, c.random.Uint64N(2)
	}
	if c.oneIn(5) {
		m = nil
	}
	c.m.Write(func(tx *state.Txn) { networks.SetMember(tx, p.ID, structs.InstanceID(p.DeviceID), m) })
	return nil
}

// migrate does one step of a live migration, or gives one up.
func (c *Cloud) migrate(p *networks.Port) error {
	if len(p.Others) == 0 {
		return fsmtest.Propose(c.m, networks.BindingCreate, &networks.BindingCreateRequest{PortID: p.ID,
			HostID: pick(c, c.hosts)})
	}
	other := networks.BindingActivateRequest{PortID: p.ID, HostID: p.Others[0].HostID}
	if c.oneIn(2) {
		return fsmtest.Propose(c.m, networks.BindingActivate, &other)
	}
	return fsmtest.Propose(c.m, networks.BindingDelete, (*networks.BindingDeleteRequest)(&other))
}

// float deletes the floating IP of a port, or gives it a new one or that of another port.
func (c *Cloud) float(p *networks.Port) error {
	for f := range networks.PortFloatingIPs(c.read(), p.ID) {
		return fsmtest.Propose(c.m, networks.FloatingIPDelete, &networks.FloatingIPDeleteRequest{ID: f.ID})
	}
	if all := slices.Collect(networks.FloatingIPs(c.read())); len(all) > 0 && c.oneIn(2) {
		f := *pick(c, all)
		f.PortID, f.FixedIP = p.ID, netip.Addr{}
		return fsmtest.Propose(c.m, networks.FloatingIPUpdate, &networks.FloatingIPUpdateRequest{FloatingIP: f})
	}
	f := networks.FloatingIP{Resource: owner, ID: structs.FloatingIPID(c.id()), NetworkID: c.external, PortID: p.ID}
	return fsmtest.Propose(c.m, networks.FloatingIPCreate, &networks.FloatingIPCreateRequest{
		FloatingIPs: []networks.FloatingIPSpec{{FloatingIP: f}}})
}

func (c *Cloud) changeRule() error {
	group := pick(c, c.groups)
	if rules := networks.GroupRules(c.read(), group); len(rules) > 0 && c.oneIn(2) {
		return fsmtest.Propose(c.m, networks.SecurityGroupRuleDelete, &networks.SecurityGroupRuleDeleteRequest{
			ID: pick(c, rules).ID})
	}
	port := 1 + c.random.IntN(60000)
	rule := networks.SecurityGroupRule{ID: structs.SecurityGroupRuleID(c.id()), GroupID: group, IPVersion: 4,
		Protocol: "tcp", PortMin: &port, PortMax: &port, RemoteGroupID: pick(c, c.groups)}
	rule.ProjectID = owner.ProjectID
	return fsmtest.Propose(c.m, networks.SecurityGroupRuleCreate, &networks.SecurityGroupRuleCreateRequest{
		Rules: []networks.SecurityGroupRule{rule}})
}

func (c *Cloud) changeNetwork() error {
	n := *networks.GetNetwork(c.read(), pick(c, c.networks))
	if c.oneIn(2) {
		s := pickCopy(c, networks.NetworkSubnets(c.read(), n.ID))
		s.NoDHCP = c.oneIn(3)
		return fsmtest.Propose(c.m, networks.SubnetUpdate, &networks.SubnetUpdateRequest{Subnet: s})
	}
	n.MTU = pick(c, []int{1000, 1300, 1450})
	return fsmtest.Propose(c.m, networks.NetworkUpdate, &networks.NetworkUpdateRequest{Network: n})
}

func (c *Cloud) changeRouter() error {
	r := pickCopy(c, networks.Routers(c.read()))
	r.AdminDown, r.NoSNAT, r.Routes = c.oneIn(5), c.oneIn(3), nil
	for i := range c.random.IntN(3) {
		to := pick(c, []string{"0.0.0.0/0", "10.0.0.0/24", "10.9.0.0/16"})
		r.Routes = append(r.Routes, networks.Route{Destination: netip.MustParsePrefix(to),
			NextHop: netip.MustParseAddr(fmt.Sprint(pick(c, []string{"10.0.0.", "203.0.113."}), 100+i))})
	}
	return fsmtest.Propose(c.m, networks.RouterUpdate, &networks.RouterUpdateRequest{
		RouterSpec: networks.RouterSpec{Router: r}})
}

func (c *Cloud) changeInterface() error {
	req := &networks.RouterInterfaceRequest{RouterID: pickCopy(c, networks.Routers(c.read())).ID,
		SubnetID: pickCopy(c, networks.NetworkSubnets(c.read(), pick(c, c.networks))).ID}
	if c.oneIn(3) {
		return fsmtest.Propose(c.m, networks.RouterInterfaceRemove, req)
	}
	return fsmtest.Propose(c.m, networks.RouterInterfaceAdd, req)
}

func (c *Cloud) moveGateway() error {
	r := pickCopy(c, networks.Routers(c.read()))
	return fsmtest.Propose(c.m, networks.RouterGatewayHost, &networks.RouterGatewayHostRequest{ID: r.ID,
		HostID: pick(c, c.hosts), Generation: r.GatewayGeneration})
}
