package neutron

import "encoding/json"

// The types have the attributes that Compute uses, with the names and meanings of the Network API.

// Network is a network.
type Network struct {
	ID           string   `json:"id"`
	Name         string   `json:"name"`
	ProjectID    string   `json:"project_id"`
	MTU          int      `json:"mtu"`
	Shared       bool     `json:"shared"`
	External     bool     `json:"router:external"`
	PortSecurity *bool    `json:"port_security_enabled"` // nil without the extension
	Subnets      []string `json:"subnets"`
}

func (Network) names() (one, many, path string) { return "network", "networks", "networks" }

// Secure reports whether new ports of the network have security groups.
func (n *Network) Secure() bool { return n.PortSecurity == nil || *n.PortSecurity }

// Subnet is a subnet.
type Subnet struct {
	ID          string   `json:"id"`
	NetworkID   string   `json:"network_id"`
	CIDR        string   `json:"cidr"`
	Gateway     *string  `json:"gateway_ip"`
	NameServers []string `json:"dns_nameservers"`
	HostRoutes  []struct {
		Destination string `json:"destination"`
		NextHop     string `json:"nexthop"`
	} `json:"host_routes"`
	DHCP        bool    `json:"enable_dhcp"`
	RAMode      *string `json:"ipv6_ra_mode"`
	AddressMode *string `json:"ipv6_address_mode"`
}

func (Subnet) names() (one, many, path string) { return "subnet", "subnets", "subnets" }

// FixedIP is an address of a port. In requests, a missing address or subnet is chosen.
type FixedIP struct {
	SubnetID string `json:"subnet_id,omitempty"`
	Address  string `json:"ip_address,omitempty"`
}

// Port is a port.
type Port struct {
	ID           string     `json:"id"`
	Name         string     `json:"name"`
	NetworkID    string     `json:"network_id"`
	ProjectID    string     `json:"project_id"`
	MAC          string     `json:"mac_address"`
	AdminUp      bool       `json:"admin_state_up"`
	Status       string     `json:"status"`
	DeviceID     string     `json:"device_id"`
	DeviceOwner  string     `json:"device_owner"`
	FixedIPs     []FixedIP  `json:"fixed_ips"`
	Groups       []string   `json:"security_groups"`
	PortSecurity *bool      `json:"port_security_enabled"`
	IPAllocation string     `json:"ip_allocation"` // immediate, deferred or none
	DNSName      string     `json:"dns_name"`
	Host         string     `json:"binding:host_id"`
	VIFType      string     `json:"binding:vif_type"`
	VIFDetails   VIFDetails `json:"binding:vif_details"`
	Profile      Profile    `json:"binding:profile"`
}

func (Port) names() (one, many, path string) { return "port", "ports", "ports" }

// Secure reports whether the port can be in security groups.
func (p *Port) Secure() bool { return p.PortSecurity == nil || *p.PortSecurity }

// VIFDetails are the details of a binding that hosts need.
type VIFDetails struct {
	Bridge string `json:"bridge_name"`
	Hybrid *bool  `json:"ovs_hybrid_plug"`

	Socket  string `json:"vhostuser_socket"`
	Mode    string `json:"vhostuser_mode"` // of the hypervisor: client, or by default server
	PlugOVS bool   `json:"vhostuser_ovs_plug"`
}

// Profile is the binding:profile of a port.
type Profile map[string]json.RawMessage

// binding connects a port to one host. It is an object below a port.
type binding struct {
	Host       string     `json:"host"`
	Status     string     `json:"status"`
	VIFType    string     `json:"vif_type"`
	VIFDetails VIFDetails `json:"vif_details"`
}

// FloatingIP is a floating IP.
type FloatingIP struct {
	ID        string  `json:"id"`
	Address   string  `json:"floating_ip_address"`
	NetworkID string  `json:"floating_network_id"`
	PortID    *string `json:"port_id"`
	FixedIP   *string `json:"fixed_ip_address"`

	Description string `json:"description"`
}

func (FloatingIP) names() (one, many, path string) { return "floatingip", "floatingips", "floatingips" }

// SecurityGroup is a security group.
type SecurityGroup struct {
	ID          string `json:"id"`
	Name        string `json:"name"`
	Description string `json:"description"`
	ProjectID   string `json:"project_id"`
	Rules       []Rule `json:"security_group_rules"`
}

func (SecurityGroup) names() (one, many, path string) {
	return "security_group", "security_groups", "security-groups"
}

// Rule is a rule of a security group.
type Rule struct {
	ID            string  `json:"id,omitempty"`
	GroupID       string  `json:"security_group_id"`
	Direction     string  `json:"direction"` // ingress or egress
	EtherType     string  `json:"ethertype"` // IPv4 or IPv6
	Protocol      *string `json:"protocol"`
	PortMin       *int    `json:"port_range_min"`
	PortMax       *int    `json:"port_range_max"`
	RemotePrefix  *string `json:"remote_ip_prefix"`
	RemoteGroupID *string `json:"remote_group_id"`
}

func (Rule) names() (one, many, path string) {
	return "security_group_rule", "security_group_rules", "security-group-rules"
}

// Topology is the network that Neutron makes for a project that has none.
type Topology struct {
	ID string `json:"id"` // of the network
}

func (Topology) names() (one, many, path string) {
	return "auto_allocated_topology", "auto_allocated_topologies", "auto-allocated-topology"
}

// Quota has the quota of a project for ports.
type Quota struct {
	Port struct {
		Limit    int `json:"limit"` // -1 is unlimited
		Used     int `json:"used"`
		Reserved int `json:"reserved"`
	} `json:"port"`
}

func (Quota) names() (one, many, path string) { return "quota", "quotas", "quotas" }

type extension struct {
	Alias string `json:"alias"`
}

func (extension) names() (one, many, path string) { return "extension", "extensions", "extensions" }
