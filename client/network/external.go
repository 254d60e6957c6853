package network

import (
	"path"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ExternalPort is a port of an external Neutron. Neutron's own agent connects the tap device that
// Plug makes; the Agent only leads it to the bridge that the agent watches.
type ExternalPort struct {
	InstanceID structs.InstanceID
	PortID     structs.PortID
	MAC        string
	MTU        int // 0 if unknown
	Multiqueue bool
	VIF        networks.VIF
}

// Types of interfaces that Plug can make: Neutron's binding:vif_type.
const (
	vifTap    = "tap"    // the agent finds the device by its name
	vifBridge = "bridge" // the device joins a Linux bridge
	vifOVS    = "ovs"    // the device joins an Open vSwitch bridge
)

// externalAlias begins the alias of the devices of external ports; the id of the instance follows.
// It differs from aliasPrefix, because Apply must not remove them.
const externalAlias = "kilonova-external "

// check returns an error if the host cannot connect the port.
func (p *ExternalPort) check() error {
	switch {
	case p.VIF.Type == vifOVS && p.VIF.Hybrid:
		return structs.Errorf(structs.KindNotSupported, "the port needs a hybrid bridge (set firewall_driver = "+
			"openvswitch for Neutron's agent)")
	case p.VIF.Type == vifTap || p.VIF.Type == vifBridge || p.VIF.Type == vifOVS:
		return nil
	case p.VIF.Type == networks.VIFVhostUser && path.IsAbs(p.VIF.Socket):
		return nil
	case p.VIF.Type == networks.VIFVhostUser:
		return structs.Errorf(structs.KindInvalid, "invalid vhostuser_socket %q (want an absolute path)", p.VIF.Socket)
	}
	return structs.Errorf(structs.KindNotSupported,
		"the interface type %q is not supported (want ovs, bridge, tap or vhostuser)", p.VIF.Type)
}
