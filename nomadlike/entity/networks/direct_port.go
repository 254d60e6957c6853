package networks

import (
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// VNICDirect is the vnic_type of a port that is an SR-IOV virtual function. Its packets do not pass the host,
// so network agents never see the port: to them it is one more machine on the physical network.
const VNICDirect = "direct"

// Direct reports whether the port has the vnic_type direct.
func (p *Port) Direct() bool { return p.VNICType == VNICDirect }

// DirectRefusal returns why no host can connect a direct port, or "".
func DirectRefusal(r state.Reader, p *Port) string {
	if n := GetNetwork(r, p.NetworkID); n == nil || n.PhysicalNetwork == "" {
		return "a port with the vnic_type direct needs a flat or VLAN network"
	}
	if !strings.HasPrefix(p.DeviceOwner, OwnerCompute) || p.Parent != nil {
		return "only an interface of an instance can have the vnic_type direct"
	}
	if what := Restriction(r, p); what != "" {
		return "a port with the vnic_type direct would bypass " + what
	}
	return ""
}
