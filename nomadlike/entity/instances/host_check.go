package instances

import (
	"net/netip"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Ability is something that a host loses while a check fails.
type Ability string

// The abilities of a host.
const (
	AbilityInstances Ability = "instances"
	AbilityNetworks  Ability = "networks"
	AbilityVolumes   Ability = "volumes"
)

// AbilityPhysical returns the ability to connect instances to a physical network.
func AbilityPhysical(name string) Ability { return Ability("ports on " + name) }

// The names of the checks that explain a port without traffic.
const (
	CheckBridge   = "bridge"   // sends packets across the bridges of a host
	CheckPhysical = "physical" // looks for the bridge of a physical network
)

// CheckHAProxy is the name of the check without which a host takes no load balancers.
const CheckHAProxy = "haproxy"

// FailedCheck is something that a host needs and lacks.
type FailedCheck struct {
	Name   string  `codec:"n"`
	Text   string  `codec:"t"`
	Cure   string  `codec:"c,omitempty"` // shell commands, one on each line
	Blocks Ability `codec:"b,omitempty"` // "" for a warning
}

// Reason describes the failure in one line.
func (c *FailedCheck) Reason() string { return "check " + c.Name + " fails: " + c.Text }

// Blocking returns the first failed check that takes an ability from the host, or nil. It concerns
// new instances and attachments only. Unlike networks.Agent.Missing, it leaves ports bound, so that
// guests keep their devices.
func (h *Host) Blocking(a Ability) *FailedCheck {
	for i := range h.FailedChecks {
		if h.FailedChecks[i].Blocks == a {
			return &h.FailedChecks[i]
		}
	}
	return nil
}

// BlockingNetworks returns a failed check that keeps the host from one of the networks, or nil.
func (h *Host) BlockingNetworks(all []*networks.Network) *FailedCheck {
	if len(h.FailedChecks) == 0 {
		return nil
	}
	for _, n := range all {
		if c := h.Blocking(AbilityPhysical(n.PhysicalNetwork)); c != nil {
			return c
		}
	}
	return h.Blocking(AbilityNetworks)
}

// HostPeersRequest is the message of Host.Peers. A server may leave HostID empty.
type HostPeersRequest struct {
	HostID structs.HostID `codec:"h"`
}

// HostPeersResponse has what an agent needs to check its clock and its way to other hosts.
type HostPeersResponse struct {
	Now   structs.Time `codec:"now"`
	Peers []HostPeer   `codec:"p,omitempty"`
}

// HostPeer is another host.
type HostPeer struct {
	Name    string     `codec:"n"`
	RPCAddr string     `codec:"rpc"`
	Tunnel  netip.Addr `codec:"tun,omitempty"`
}

// HostsAfter returns up to n hosts that follow a name, continuing with the first name after the last.
func HostsAfter(r state.Reader, name string, n int) (hosts []*Host) {
	for h := range state.ScanFrom(hostTable, r, "name", name) {
		if len(hosts) == n {
			return hosts
		}
		if h.Name != name {
			hosts = append(hosts, h)
		}
	}
	for h := range hostTable.Scan(r, "name") {
		if len(hosts) == n || h.Name >= name {
			break
		}
		hosts = append(hosts, h)
	}
	return hosts
}
