// Package network is the network agent of a compute host. It makes the Linux kernel agree with a
// networks.HostView: bridges, tunnels to other hosts, tap devices for instances, filters, and
// routers.
//
// The files plan*.go and filter*.go compute from the view what the host needs, without the kernel.
// The files *_linux.go compare that with the kernel and change what differs. They do so at the
// start, after each reconnect, after a failure and once a minute. In between they compare the plans
// before and after a change, see planChange.
//
// Everything that the agent makes has a name that begins with "kn", or is a tap device with an alias
// that begins with "kilonova". The agent changes nothing else, except for NATBridge.
//
// A network is a bridge of its own. Ports of the bridge are the tap devices of instances, the
// uplink to other hosts (a VXLAN device, a VLAN device, or a veth pair to the bridge of a physical
// network), and veth pairs to network namespaces. One namespace per network has the address of the
// DHCP, DNS and metadata services; one per router forwards packets. Both exist on every host of the
// network with the same addresses, so instances use those on their own host. A load balancer has
// a namespace on one host, in which package haproxy runs its process.
//
// A host whose hypervisor has virtual switches of its own runs Switches instead of the Agent, on any
// system. The files switch*.go have it.
package network
