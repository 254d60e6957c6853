package client

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/fake"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

const (
	switchName = `Bob's "external" switch`
	switchPort = structs.PortID("11111111-2222-3333-4444-555555555555")
)

func propose[Req, Resp any](w *world, c fsm.Command[Req, Resp], req *Req) {
	w.t.Helper()
	_, err := c.Propose(callContext(w.t), w.srv, req)
	require.NoError(w.t, err)
}

// newSwitchPair returns two hosts with virtual switches, a VLAN with DHCP, and an instance without ports.
func newSwitchPair(t *testing.T) *pair {
	w := steadyWorld(t)
	w.switches = map[string]string{"lab": switchName}
	p := &pair{world: w, source: newNode(t, "a"), dest: newNode(t, "b"), agents: map[*node]*agent{},
		wires: map[*node]*wire{}, id: structs.InstanceID(nomadlike.NewUUID())}
	for _, n := range []*node{p.source, p.dest} {
		n.script(t, `,"interface_kinds":["switch-port"]`)
		p.wires[n] = anotherWire(t, w)
		p.agents[n] = w.agentOver(p.wires[n], n)
	}
	owner, at := networks.Resource{ProjectID: "p"}, netip.MustParseAddr
	propose(w, networks.NetworkCreate, &networks.NetworkCreateRequest{Networks: []networks.Network{{Resource: owner,
		ID: "vlan-network", Type: networks.TypeVLAN, PhysicalNetwork: "lab", SegmentationID: 7, MTU: 1500}}})
	propose(w, networks.SubnetCreate, &networks.SubnetCreateRequest{Subnets: []networks.Subnet{{Resource: owner,
		ID: "subnet", NetworkID: "vlan-network", CIDR: netip.MustParsePrefix("192.0.2.0/24"), Gateway: at("192.0.2.1"),
		Pools:       []networks.AddressRange{{First: at("192.0.2.2"), Last: at("192.0.2.99")}},
		NameServers: []netip.Addr{at("192.0.2.153")}}}})
	propose(w, networks.SecurityGroupCreate, &networks.SecurityGroupCreateRequest{
		Groups: []networks.SecurityGroup{{Resource: owner, ID: "web"}}})
	return p
}

func webPort(id structs.PortID, address string) networks.PortSpec {
	return networks.PortSpec{Port: networks.Port{Resource: networks.Resource{ProjectID: "p"}, ID: id,
		NetworkID: "vlan-network", Groups: []structs.SecurityGroupID{"web"},
		FixedIPs: []networks.FixedIP{{Address: netip.MustParseAddr(address)}}}}
}

// createOnSwitch requests the instance of the pair on its source.
func (p *pair) createOnSwitch() {
	op := structs.OperationID(nomadlike.NewUUID())
	propose(p.world, commands.InstanceConnectedCreate, &instances.InstanceConnectedCreateRequest{
		Ports: [][]networks.DevicePort{{{New: new(webPort(switchPort, "192.0.2.7"))}}},
		InstanceCreateRequest: instances.InstanceCreateRequest{Now: structs.TimeOf(time.Now()),
			Instances: []instances.Instance{{ID: p.id, ProjectID: "p", RequestedHost: p.source.name,
				Flavor: instances.Flavor{VCPUs: 1, MemoryMiB: 64, RootGiB: 1}}},
			Operations: []instances.Operation{{ID: op, InstanceID: p.id, ProjectID: "p", Kind: instances.OpBuild}},
			Evaluations: []instances.Evaluation{{ID: structs.EvaluationID(nomadlike.NewUUID()), InstanceID: p.id,
				OperationID: op, Status: instances.EvalPending}}}})
}

// allow adds a rule for a TCP port from the members of the group.
func (p *pair) allow(port int) {
	propose(p.world, networks.SecurityGroupRuleCreate, &networks.SecurityGroupRuleCreateRequest{
		Rules: []networks.SecurityGroupRule{{Resource: networks.Resource{ProjectID: "p"}, GroupID: "web",
			ID: structs.SecurityGroupRuleID(nomadlike.NewUUID()), IPVersion: 4, Protocol: "tcp", PortMin: &port,
			PortMax: &port, RemoteGroupID: "web"}}})
}

func allows(port *driver.SwitchPortInterface, from string, to int) bool {
	return port != nil && slices.Contains(port.Filter.Rules, driver.FilterRule{Ingress: true, Protocol: 6,
		Remote: netip.MustParsePrefix(from + "/32"), PortMin: to, PortMax: to})
}

// untilAllowed waits until the guest on a host has a rule.
func (p *pair) untilAllowed(n *node, from string, to int) {
	p.t.Helper()
	eventually(p.t, "the guest has the rule", func() bool {
		nics := n.drv.Interfaces(string(p.id))
		return len(nics) > 0 && allows(nics[0].SwitchPort, from, to)
	})
}

// untilReceived waits until the agent of a host has a rule.
func (p *pair) untilReceived(n *node, to int) {
	p.t.Helper()
	eventually(p.t, "the host has the rule", func() bool {
		return allows(p.agents[n].hosts[n.id].switches.Port(p.id, switchPort), "192.0.2.7", to)
	})
}

func (p *pair) untilPort(status networks.PortStatus) {
	p.t.Helper()
	p.until("port "+string(status), func(r state.Reader) bool {
		return networks.GetPort(r, switchPort).Status == status
	})
}

func TestSwitchPortsFollowTheCluster(t *testing.T) {
	t.Parallel()
	p := newSwitchPair(t)
	require.True(t, networks.GetAgent(p.srv.Stale(), p.source.id).OnlySwitches())
	require.Empty(t, p.host(p.source).FailedChecks)

	create := p.source.drv.hold("create", false)
	p.createOnSwitch()
	<-create.entered
	p.allow(22) // newer than the spec
	p.untilReceived(p.source, 22)
	p.source.drv.release("create")
	p.untilKept(p.untilVM(p.id, instances.VMActive))
	p.untilAllowed(p.source, "192.0.2.7", 22)
	p.untilPort(networks.PortActive)
	port := p.source.drv.Interfaces(string(p.id))[0].SwitchPort
	require.Equal(t, []any{switchName, 7}, []any{port.Switch, port.VLAN})
	drive, err := os.ReadFile(filepath.Join(p.source.drives(), string(p.id)))
	require.NoError(t, err, "every guest has a config drive")
	for _, text := range []string{`"type":"ipv4"`, `"ip_address":"192.0.2.7"`, `"gateway":"192.0.2.1"`, "192.0.2.153"} {
		require.Contains(t, string(drive), text)
	}

	propose(p.world, networks.PortCreate, &networks.PortCreateRequest{
		Ports: []networks.PortSpec{webPort("another-member", "192.0.2.8")}})
	p.untilAllowed(p.source, "192.0.2.8", 22)

	p.agents[p.source].close(false)
	p.allow(23)
	p.crash(p.source)
	p.untilAllowed(p.source, "192.0.2.7", 23)

	arrive := p.dest.drv.hold("prepare", false)
	op := p.operate(p.id, instances.OpLiveMigrate)
	<-arrive.entered
	p.allow(24)
	p.untilReceived(p.dest, 24)
	p.dest.drv.release("prepare")
	require.Equal(t, instances.OpSucceeded, p.finish(op).Status)
	p.untilAllowed(p.dest, "192.0.2.7", 24)

	p.done(instances.OpResize)
	p.allow(25)
	p.untilAllowed(p.source, "192.0.2.7", 25)
	p.done(instances.OpRevertResize)
	p.untilAllowed(p.dest, "192.0.2.7", 25)
	require.False(t, p.dest.drv.Interfaces(string(p.id))[0].SwitchPort.Down)
	p.untilPort(networks.PortActive)

	disabled := networks.GetPort(p.srv.Stale(), switchPort).Copy()
	disabled.AdminDown = true
	propose(p.world, networks.PortUpdate, &networks.PortUpdateRequest{Port: *disabled})
	p.untilPort(networks.PortDown)
	eventually(t, "the port is shut", func() bool { return p.dest.drv.Interfaces(string(p.id))[0].SwitchPort.Down })
}

func TestGuestDoesNotStartWithOldFilters(t *testing.T) {
	t.Parallel()
	p := newSwitchPair(t)
	p.createOnSwitch()
	p.untilKept(p.untilVM(p.id, instances.VMActive))
	require.Equal(t, instances.OpSucceeded, p.finish(p.operate(p.id, instances.OpStop)).Status)
	p.source.control(t, fake.Control{Action: fake.SetScript, Script: fake.Script{Failures: []fake.Failure{
		{When: fake.When{Method: "update_interface"}, Kind: driver.KindExhausted, Message: "too many ACLs"}}}})
	p.allow(22)
	p.untilPort(networks.PortError)
	require.Contains(t, p.finish(p.operate(p.id, instances.OpStart)).Error, "too many ACLs")
	require.Zero(t, p.source.drv.count("start"))

	p.source.control(t, fake.Control{Action: fake.SetScript})
	p.done(instances.OpStart)
	require.True(t, allows(p.source.drv.Interfaces(string(p.id))[0].SwitchPort, "192.0.2.7", 22))
	p.untilPort(networks.PortActive)
}

func TestHostSetUpForOtherInterfacesTakesNoPorts(t *testing.T) {
	t.Parallel()
	w, n := steadyWorld(t), newNode(t, "a")
	n.script(t, `,"interface_kinds":["switch-port"]`)
	w.agent(n)
	require.Contains(t, w.host(n).Blocking(instances.AbilityNetworks).Text, "restart the agent")
}
