// Package networks has the entities of the network service: networks, subnets, ports, routers,
// floating IPs, and security groups, with their tables, queries and commands. One file has one
// entity.
//
// Addresses, MAC addresses, quota and default security groups are decided by the command that
// creates the port, so two requests never get the same address. What a command creates as a
// consequence, such as the port of a network's DHCP service, has ids and addresses that derive from
// the ids in the request.
//
// HostView (host_view.go) is what the network agent of a host learns of all this.
package networks
