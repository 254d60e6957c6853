package networks

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Restriction names what a port, which need not be stored, is subject to that neither hosts before
// fsm.FormatNetworks nor those with Agent.OnlySwitches enforce. It returns "" if there is nothing.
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

// NeedsNewGateway reports whether a router has port forwardings or QoS policies, which hosts before
// fsm.FormatNetworks would ignore.
func (v *Router) NeedsNewGateway(r state.Reader) bool {
	for f := range routerFloatingIPs(r, v.ID) {
		if f.Forwards() || f.QoSPolicyID != "" {
			return true
		}
	}
	return v.QoSPolicyID != ""
}
