package network

import (
	"bytes"
	"net"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

// Devices are named after the first 11 characters of the id that they belong to. Their names have
// at most 15 characters, which is the limit of the kernel.
const (
	bridgePrefix   = "knb" // bridge of a network
	vxlanPrefix    = "knx" // uplink of a network to the tunnels
	vlanPrefix     = "knv" // uplink of a network to a VLAN
	uplinkPrefix   = "knu" // uplink of a flat network to the host's bridge
	physicalPrefix = "knp" // the other end of it, in the host's bridge
	servicePrefix  = "kns" // service address of a network
	routerPrefix   = "knr" // interface of a router
	gatewayPrefix  = "kng" // router on its external network
	floatingPrefix = "knf" // floating IP on the external network
	queuePrefix    = "kni" // limits the bandwidth from an instance
	subportPrefix  = "knq" // the other end of a subport's device
	transitPrefix  = "knt" // receives what other hosts send to the router's gateway host

	balancerPrefix = networks.BalancerDevicePrefix // load balancer
)

// devicePrefixes has the prefixes of all devices with a name of the agent's own.
var devicePrefixes = []string{bridgePrefix, vxlanPrefix, vlanPrefix, uplinkPrefix, physicalPrefix, servicePrefix,
	routerPrefix, gatewayPrefix, floatingPrefix, transitPrefix, queuePrefix, subportPrefix, balancerPrefix}

// aliasPrefix begins the alias of every device that the agent makes.
const aliasPrefix = "kilonova "

// deviceName returns the name of the device for an id.
func deviceName[ID ~string](prefix string, id ID) string { return prefix + string(id)[:11] }

// Names of network namespaces begin with these prefixes and end with an id.
const (
	serviceNamespace = "kn-network-"
	routerNamespace  = "kn-router-"
	// balancerNamespace ends with the id of the balancer's port.
	balancerNamespace = "kn-balancer-"
)

func macBytes(mac string) []byte {
	hw, err := net.ParseMAC(mac)
	if err != nil || len(hw) != 6 { // the servers check it; this value matches no source
		return bytes.Repeat([]byte{0xff}, 6)
	}
	return hw
}
