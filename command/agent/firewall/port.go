package firewall

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/client/network"
	"github.com/kilonova-cloud/kilonova/command/agent/config"
)

// Port is a range of ports on which the machine receives.
type Port struct {
	Service     string // its name in the packaged files of firewalld and ufw
	Protocol    string // tcp or udp
	First, Last int
}

// The ports that no setting of the agent changes.
var (
	VXLAN     = Port{"kilonova-host", "udp", 4789, 4789}
	Libvirt   = Port{"kilonova-migration", "tcp", 16514, 16514}
	Migration = Port{"kilonova-migration", "tcp", 49152, 49215}
)

var everyPort = []Port{{"", "tcp", 0, 65535}, {"", "udp", 0, 65535}}

// String returns the port as firewalld writes it, for example 20000-24999/tcp.
func (p Port) String() string {
	if p.First == p.Last {
		return fmt.Sprintf("%d/%s", p.First, p.Protocol)
	}
	return fmt.Sprintf("%d-%d/%s", p.First, p.Last, p.Protocol)
}

// parsePort reads a port, or a range with a dash or a colon.
func parsePort(text, protocol string) Port {
	first, last, isRange := strings.Cut(strings.Replace(text, ":", "-", 1), "-")
	if !isRange {
		last = first
	}
	p := Port{Protocol: protocol}
	p.First, _ = strconv.Atoi(first)
	p.Last, _ = strconv.Atoi(last)
	return p
}

// closed returns the wanted ports that are not within an open one.
func closed(wanted, open []Port) []Port {
	return slices.DeleteFunc(slices.Clone(wanted), func(p Port) bool {
		return slices.ContainsFunc(open, func(o Port) bool {
			return o.Protocol == p.Protocol && o.First <= p.First && p.Last <= o.Last
		})
	})
}

// allPorts returns the ports of an agent with every role.
func allPorts(c *config.Config) []Port {
	one := func(service, protocol string, port int) Port { return Port{service, protocol, port, port} }
	return []Port{one("kilonova-api", "tcp", c.Ports.HTTP), one("kilonova-cluster", "tcp", c.Ports.RPC),
		one("kilonova-cluster", "tcp", c.Ports.Serf), one("kilonova-cluster", "udp", c.Ports.Serf), VXLAN,
		{"kilonova-host", "tcp", c.Client.Volumes.MinPort, c.Client.Volumes.MaxPort}, Libvirt, Migration,
		one("kilonova-regions", "tcp", c.Ports.RPC), one("kilonova-regions", "tcp", c.Ports.WAN),
		one("kilonova-regions", "udp", c.Ports.WAN)}
}

// ClusterPorts returns the ports that only the machines of the cluster use: all but the API's. It has
// the default ports too, because other machines may have other settings than c.
func ClusterPorts(c *config.Config) (ports []network.Ports) {
	for _, p := range append(allPorts(c), allPorts(config.Default())...) {
		isAPI := p.Service == "kilonova-api" || (p.Protocol == "tcp" && p.First == c.Ports.HTTP)
		one := network.Ports{TCP: p.Protocol == "tcp", First: uint16(p.First), Last: uint16(p.Last)}
		if !isAPI && p != VXLAN && p.First != 0 && !slices.Contains(ports, one) {
			ports = append(ports, one)
		}
	}
	return ports
}

// libvirtCertificate exists on hosts that are prepared for live migration.
const libvirtCertificate = "/etc/pki/libvirt/servercert.pem"

// NeedsOf returns the needs of an agent. An agent that listens on loopback addresses needs no ports.
func NeedsOf(c *config.Config) Needs {
	n := Needs{Instances: c.Client.Enabled && !slices.Contains(c.Client.Drivers, "fake")}
	if runtime.GOOS == "windows" { // it has no bridges, tunnels or volumes, and Hyper-V opens its own ports
		n.Instances = false
	}
	if advertised, err := netip.ParseAddrPort(c.RPC.Advertise); err == nil {
		n.Address = advertised.Addr()
	}
	if n.Instances {
		n.Bridges = slices.Compact(slices.Sorted(maps.Values(c.Client.Network.Bridges())))
	}
	_, err := os.Stat(libvirtCertificate)
	amongHosts := n.Instances && exposed(c.RPC)
	n.Ports = slices.DeleteFunc(allPorts(c), func(p Port) bool {
		switch p.Service {
		case "kilonova-api":
			return !c.Server.Enabled || !exposed(c.HTTP)
		case "kilonova-cluster":
			return !exposed(c.RPC) && !exposed(c.Serf)
		case "kilonova-regions": // the operator opens them to the servers of a federation
			return true
		case "kilonova-host":
			return !amongHosts || p != VXLAN && !c.Client.Volumes.Enabled
		}
		return !amongHosts || (err != nil && c.Client.MigrationPKIDir == "")
	})
	return n
}

// exposed reports whether other machines can connect to an endpoint on a fixed port.
func exposed(e config.Endpoint) bool {
	host, port, err := net.SplitHostPort(e.Bind)
	return err == nil && port != "0" && !net.ParseIP(host).IsLoopback()
}

// isOwnNetwork reports whether the source of a rule is a prefix with the machine's address. Only then
// does a rule for all ports count: others admit an administrator, say, or containers.
func (n Needs) isOwnNetwork(source string) bool {
	prefix, err := netip.ParsePrefix(source)
	return err == nil && prefix.Contains(n.Address)
}

// device returns the network device that has the address, or "".
func (n Needs) device() string {
	devices, _ := net.Interfaces()
	for _, d := range devices {
		addrs, _ := d.Addrs()
		for _, a := range addrs {
			if prefix, ok := a.(*net.IPNet); ok && prefix.IP.Equal(n.Address.AsSlice()) {
				return d.Name
			}
		}
	}
	return ""
}
