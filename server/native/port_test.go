package native

import (
	"encoding/json"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

const testPort = "aaaaaaaa-0000-4000-8000-000000000001"

// addPort creates a network and a port on it. change makes the port that a test needs.
func (w *world) addPort(agent *networks.Agent, change func(p *networks.Port)) {
	w.t.Helper()
	if agent != nil {
		agent.HostID, agent.Host = w.host.ID, w.host.Name
		require.NoError(w.t, fsmtest.Propose(w.core, networks.AgentRegister, &networks.AgentRegisterRequest{
			Agent: *agent}))
	}
	network := networks.Network{ID: "net", MTU: 1450, Type: networks.TypeVXLAN, SegmentationID: 7}
	network.ProjectID, network.Name = "p1", "blue"
	require.NoError(w.t, fsmtest.Propose(w.core, networks.NetworkCreate, &networks.NetworkCreateRequest{
		Networks: []networks.Network{network}}))
	p := networks.Port{ID: testPort, NetworkID: "net"}
	p.ProjectID = "p1"
	change(&p)
	require.NoError(w.t, fsmtest.Propose(w.core, networks.PortCreate, &networks.PortCreateRequest{
		Ports: []networks.PortSpec{{Port: p}}}))
}

func (w *world) showPort() portView {
	w.t.Helper()
	code, body, _ := w.get("/ports/"+testPort, "admin")
	require.Equal(w.t, 200, code, body)
	var v portView
	require.NoError(w.t, json.Unmarshal([]byte(body), &v))
	return v
}

func (w *world) onHost(p *networks.Port) { p.Binding.HostID, p.Binding.Host = w.host.ID, w.host.Name }

var tunnel = networks.Agent{Tunnel: netip.MustParseAddr("10.0.0.1")}

func TestConnectedPort(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	agent := tunnel
	w.core.HostCalls.PortWiring = func(host structs.HostID, port structs.PortID) (*networks.PortWiring, error) {
		require.Equal(t, w.host.ID, host)
		require.EqualValues(t, testPort, port)
		return &networks.PortWiring{Known: true, Generation: 1, Device: "tap1", Bridge: "knb1", MTU: 1450}, nil
	}
	w.addPort(&agent, w.onHost)
	v := w.showPort()
	require.Equal(t, "blue", v.Network)
	require.Equal(t, []api.PortBinding{{HostID: string(w.host.ID), Host: "node1", Active: true, Connected: true,
		Device: "tap1", Bridge: "knb1", MTU: 1450}}, v.Bindings)
	require.Empty(t, v.Problems)
}

func TestPortProblems(t *testing.T) {
	t.Parallel()
	answer := func(p *networks.PortWiring, err error) func(*world) {
		return func(w *world) {
			w.core.HostCalls.PortWiring = func(structs.HostID, structs.PortID) (*networks.PortWiring, error) {
				return p, err
			}
		}
	}
	bound := func(w *world, p *networks.Port) { w.onHost(p) }
	for name, c := range map[string]struct {
		agent   *networks.Agent
		port    func(*world, *networks.Port)
		prepare func(*world)
		problem string
		advice  string
	}{
		"no instance": {port: func(*world, *networks.Port) {}, problem: "no instance uses the port",
			advice: "openstack server add port INSTANCE " + testPort},
		"no host": {port: func(w *world, p *networks.Port) { p.DeviceID = string(w.create("p1", "vm")) },
			problem: "the instance has no host", advice: "kilonova instance status "},
		"foreign device": {port: func(_ *world, p *networks.Port) { p.DeviceID = "lb" },
			problem: "device lb is not an instance", advice: "openstack port set --host"},
		"unknown host": {port: func(_ *world, p *networks.Port) { p.Binding.Host = "node9" },
			problem: `host "node9" is not registered`, advice: "kilonova host status"},
		"disabled": {agent: &networks.Agent{Tunnel: tunnel.Tunnel}, port: func(w *world, p *networks.Port) {
			w.onHost(p)
			p.AdminDown = true
		}, problem: "the port is disabled", advice: "openstack port set --enable " + testPort},
		"no tunnel": {agent: &networks.Agent{}, port: bound,
			problem: "node1 cannot connect the port: the host has no address for tunnels", advice: "restart its agent"},
		"vnic type": {agent: &networks.Agent{Tunnel: tunnel.Tunnel}, port: func(w *world, p *networks.Port) {
			w.onHost(p)
			p.VNICType = "macvtap"
		}, problem: "vnic_type macvtap", advice: "vnic_type normal"},
		"host down": {agent: &networks.Agent{Tunnel: tunnel.Tunnel}, port: bound, prepare: func(w *world) {
			require.NoError(w.t, fsmtest.Propose(w.core, commands.HostStatus, &instances.HostStatusRequest{
				Changes: []instances.HostStatusChange{
					{HostID: w.host.ID, Epoch: w.host.Epoch, Status: instances.HostDown}}}))
		}, problem: "node1 is down", advice: "kilonova host status node1"},
		"no bridge": {agent: &networks.Agent{Tunnel: tunnel.Tunnel}, port: bound, prepare: func(w *world) {
			h := w.host.Copy()
			h.FailedChecks = []instances.FailedCheck{{Name: instances.CheckPhysical, Text: "br0 does not exist",
				Blocks: instances.AbilityPhysical("public")}}
			require.NoError(w.t, fsmtest.Propose(w.core, commands.HostRegister,
				&instances.HostRegisterRequest{Host: *h}))
			answer(&networks.PortWiring{Known: true, Generation: 1, Device: "tap1"}, nil)(w)
		}, problem: "br0 does not exist", advice: "kilonova host check"},
		"no answer": {agent: &networks.Agent{Tunnel: tunnel.Tunnel}, port: bound,
			prepare: answer(nil, structs.Errorf(structs.KindTimeout, "timeout")),
			problem: "node1 does not answer: timeout", advice: "check that servers can connect to"},
		"not received": {agent: &networks.Agent{Tunnel: tunnel.Tunnel}, port: bound,
			prepare: answer(&networks.PortWiring{}, nil), problem: "node1 has not received the port yet",
			advice: "ask again in a few seconds"},
		"router not built": {agent: &networks.Agent{Tunnel: tunnel.Tunnel}, port: bound,
			prepare: answer(&networks.PortWiring{Known: true, Generation: 1, Incomplete: "kn-router-1: no route"}, nil),
			problem: "kn-router-1: no route", advice: "tries again"},
		"tap lost": {agent: &networks.Agent{Tunnel: tunnel.Tunnel}, port: func(w *world, p *networks.Port) {
			w.onHost(p)
			p.DeviceID = string(w.create("p1", "vm"))
			w.core.Drive(nil)
		}, prepare: answer(&networks.PortWiring{Known: true, Generation: 1, Device: "tap1", Detached: true}, nil),
			problem: "the guest does not use tap1", advice: "reboot -hard"},
		"not built": {agent: &networks.Agent{Tunnel: tunnel.Tunnel}, port: bound,
			prepare: answer(&networks.PortWiring{Known: true, Generation: 1, Failed: "no bridge br9"}, nil),
			problem: "node1 cannot connect the port: no bridge br9", advice: "tries again"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			if c.prepare != nil {
				c.prepare(w)
			}
			w.addPort(c.agent, func(p *networks.Port) { c.port(w, p) })
			v := w.showPort()
			require.Len(t, v.Problems, 1)
			require.Contains(t, v.Problems[0].Problem, c.problem)
			require.Contains(t, v.Problems[0].Advice, c.advice)
		})
	}
}

// TestServicePorts: the ports of a network's own services are on every host and have no binding.
func TestServicePorts(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addPort(nil, func(p *networks.Port) { p.DeviceOwner = networks.OwnerDHCP })
	v := w.showPort()
	require.Empty(t, v.Bindings)
	require.Empty(t, v.Problems)
}

func TestHostNetwork(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, body, _ := w.get("/hosts/node1", "admin")
	require.NotContains(t, body, `"network"`, "the host has no network agent")
	w.addPort(&networks.Agent{Tunnel: tunnel.Tunnel, Physical: []string{"provider"},
		Missing: map[networks.NetworkType]string{networks.TypeVLAN: "no module"}}, func(*networks.Port) {})
	_, body, _ = w.get("/hosts/node1", "admin")
	require.Contains(t, body,
		`"network":{"tunnel_address":"10.0.0.1","physical_networks":["provider"],"missing":{"vlan":"no module"}}`)
}
