package hostcheck

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/command/agent/firewall"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// target is a port of another machine.
type target struct {
	machine, purpose  string
	protocol, address string
	listens           bool // otherwise a refusal shows that packets arrive
	reached           bool
}

// try connects to a TCP port. A UDP port gets one byte, and counts as reached unless a firewall rejects it.
func (t *target) try(ctx context.Context) {
	conn, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, t.protocol, t.address)
	if err == nil {
		if t.protocol == "udp" {
			_ = conn.SetDeadline(time.Now().Add(timeout / 10))
			if _, err = conn.Write([]byte{0}); err == nil {
				_, err = conn.Read(make([]byte, 1))
			}
			if silence := net.Error(nil); errors.As(err, &silence) && silence.Timeout() {
				err = nil
			}
		}
		_ = conn.Close()
	}
	t.reached = err == nil || !t.listens && errors.Is(err, errRefused)
}

// targets returns the ports to try. Other machines are taken to use the ports of this one.
func (c *Checker) targets(own []firewall.Port, servers []string, peers []instances.HostPeer) (all []target) {
	add := func(machine, purpose, protocol, host string, port int) {
		all = append(all, target{machine: machine, purpose: purpose, protocol: protocol,
			address: net.JoinHostPort(host, strconv.Itoa(port))})
	}
	agent := func(machine, rpc string) (host string) {
		if host, _, _ = net.SplitHostPort(rpc); !c.Thorough {
			return host
		}
		all = append(all, target{machine: machine, purpose: "RPC", protocol: "tcp", address: rpc, listens: true})
		if c.Config.Ports.Serf != 0 {
			add(machine, "gossip", "tcp", host, c.Config.Ports.Serf)
		}
		return host
	}
	for _, server := range slices.Sorted(slices.Values(servers)) {
		if server != c.Self {
			agent(aServer, server)
		}
	}
	for _, peer := range peers {
		host := agent(peer.Name, peer.RPCAddr)
		for _, p := range own {
			switch {
			case p == firewall.VXLAN:
				if peer.Tunnel.IsValid() {
					add(peer.Name, "VXLAN", "udp", peer.Tunnel.String(), p.Last)
				}
			case p == firewall.Migration || p == firewall.Libvirt && c.Thorough:
				add(peer.Name, "live migration", "tcp", host, p.Last) // the port that is taken last
			case p.Service == firewall.VXLAN.Service:
				add(peer.Name, "volumes", "tcp", host, p.Last)
			}
		}
	}
	return all
}

const aServer = "a server"

// checkPorts tries the ports of other machines. For its own it asks the firewall, because packets from the
// machine itself do not meet the rules for others.
func (c *Checker) checkPorts(ctx context.Context, servers []string, peers []instances.HostPeer) driver.HostCheck {
	check, needs := driver.HostCheck{Name: "ports"}, firewall.NeedsOf(c.Config)
	targets := c.targets(needs.Ports, servers, peers)
	var wg sync.WaitGroup
	for i := range targets {
		wg.Go(func() { targets[i].try(ctx) })
	}
	if len(needs.Ports) > 0 {
		check.Cure = lines(firewall.Commands(ctx, firewall.Needs{Ports: needs.Ports, Address: needs.Address}))
	}
	wg.Wait()
	var problems, missed, machines []string
	serverReached := map[bool]bool{}
	for _, t := range targets {
		if machines = append(machines, t.machine); !t.reached {
			missed = append(missed, t.purpose+" of "+t.machine+" ("+t.address+"/"+t.protocol+")")
		}
		if t.listens && t.machine == aServer {
			serverReached[t.reached] = true
		}
	}
	if check.Cure != "" {
		problems = append(problems, "the firewall of this machine closes ports of the agent")
	}
	if len(missed) > 0 {
		problems = append(problems, "cannot reach "+strings.Join(missed, ", ")+
			": start the agent there, and run `kilonova host check` there")
	}
	if serverReached[false] && !serverReached[true] && !c.Config.Server.Enabled {
		check.Blocks = driver.AbilityInstances
	}
	switch check.Passed = len(problems) == 0; {
	case !check.Passed:
		check.Text = strings.Join(problems, "; ")
	case len(targets) == 0:
		check.Text = "no known firewall closes a port of the agent; there is no other machine to try, or no " +
			"running agent that knows one"
	default:
		check.Text = "no known firewall closes a port of the agent; reached " +
			strings.Join(slices.Compact(machines), ", ")
	}
	return check
}
