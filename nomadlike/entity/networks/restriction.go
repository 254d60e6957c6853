package networks

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Restriction names what a port, which need not be stored, is subject to that hosts with
// Agent.OnlySwitches do not enforce. It returns "" if there is nothing.
func Restriction(r state.Reader, p *Port) string {
	switch {
	case providerRuleTable.First(r, "id") != nil:
		return "provider rules"
	case qosPolicyOf(r, p) != "":
		return "QoS policies"
	case p.TrunkID != "":
		return "trunks"
	case p.ID == "":
		return ""
	}
	for f := range PortFloatingIPs(r, p.ID) {
		if f.QoSPolicyID != "" {
			return "QoS policies"
		}
	}
	return ""
}

// Restricts reports whether a host that does not enforce restrictions must keep a port of the network shut.
func (n *HostNetwork) Restricts(p *HostPort) bool {
	return len(n.Drops) > 0 || p.Limits != nil || p.Trunk || p.Parent != nil
}
