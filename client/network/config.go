package network

import (
	"net/netip"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// NATBridge is a bridge that stands for a physical network. The host is its gateway, and translates the
// addresses of packets that leave through its other devices.
const NATBridge = "kilonova0"

// Ports is a range of TCP or UDP ports, with both ends.
type Ports struct {
	TCP         bool
	First, Last uint16
}

// Config configures an Agent.
type Config struct {
	Logger hclog.Logger // nil discards
	// Dir keeps the last view, so that a host can build its networks without the servers. ""
	// keeps nothing.
	Dir string
	// Tunnel is the address at which the host receives VXLAN packets. Invalid means none.
	Tunnel netip.Addr
	// BridgeMappings has the host's own bridge for each physical network that the host is
	// connected to.
	BridgeMappings map[string]string
	// NAT, if it is valid, is the IPv4 address that the host has on NATBridge.
	NAT netip.Prefix
	// ClusterPorts are closed to instances that leave through NATBridge, as the port of VXLAN is.
	ClusterPorts []Ports
	// Machines returns the servers and hosts of the cluster as HOST:PORT. It may be nil.
	Machines func() []string
	// Services may be nil.
	Services Services
	// TapUser and TapGroup may open the tap devices without being root.
	TapUser, TapGroup int

	// Namespace is the path of the host's network namespace; "" is that of the process.
	Namespace string
	// NamespaceDir has the network namespaces that the agent makes. Default: netns in Dir, or
	// /run/netns without Dir. Agents must not share it, not even in different mount namespaces.
	NamespaceDir string
	// CheckInterval is the time between two comparisons with the whole kernel state, which repair
	// what other programs changed. Default: one minute. Negative: never.
	CheckInterval time.Duration
}

func (c *Config) setDefaults() {
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.NamespaceDir == "" {
		c.NamespaceDir = "/run/netns"
		if c.Dir != "" {
			c.NamespaceDir = filepath.Join(c.Dir, "netns")
		}
	}
	if c.CheckInterval == 0 {
		c.CheckInterval = time.Minute
	}
}

// Services answers the DHCP, DNS, router solicitation and metadata requests of one network.
type Services interface {
	// Update serves the network from sockets in a network namespace. namespace is the path of the
	// namespace, and device the interface in it that has the service addresses. Update is called
	// again after each change of the network or its routers.
	Update(namespace, device string, n *networks.HostNetwork, routers []networks.HostRouter) error
	// Remove closes the sockets of a network. The namespace is removed afterwards.
	Remove(id structs.NetworkID) error
}
