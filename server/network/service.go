// Package network is the Network service: networks, subnets, ports, routers, floating IPs, security
// groups and quotas. Its functions authorize the caller with the policy rules in rule.go. Package
// api below it serves Neutron's HTTP API, whose behaviour these functions follow.
//
// Collection has what all kinds of resources share: find, list, create, update, delete and tags.
// The file of each kind adds its own checks. The commands in nomadlike/entity/networks allocate addresses
// and take quota.
package network

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Options are the settings of the service.
type Options struct {
	// MTU is that of the physical network between the hosts; 0 is 1500.
	MTU int
	// VLANs have the tags for VLAN networks that name none.
	VLANs []networks.VLANRange
}

// Service is the Network service on a cluster. It is safe for concurrent use and has no state of
// its own.
type Service struct {
	core nomadlike.Core
	opts Options

	Shares        Collection[structs.ShareID, networks.Share, networks.Share]
	Segments      Collection[structs.SegmentID, Segment, Segment]
	DefaultRules  Collection[structs.SecurityGroupRuleID, networks.DefaultRule, networks.DefaultRule]
	SubnetPools   Collection[structs.SubnetPoolID, networks.SubnetPool, networks.SubnetPool]
	AddressScopes Collection[structs.AddressScopeID, networks.AddressScope, networks.AddressScope]

	Networks           Collection[structs.NetworkID, networks.Network, networks.Network]
	Subnets            Collection[structs.SubnetID, networks.Subnet, SubnetSpec]
	Ports              Collection[structs.PortID, networks.Port, networks.PortSpec]
	Routers            Collection[structs.RouterID, networks.Router, networks.RouterSpec]
	FloatingIPs        Collection[structs.FloatingIPID, networks.FloatingIP, networks.FloatingIPSpec]
	PortForwardings    Collection[structs.PortForwardingID, networks.PortForwarding, networks.PortForwarding]
	QoSPolicies        Collection[structs.QoSPolicyID, networks.QoSPolicy, networks.QoSPolicy]
	Trunks             Collection[structs.TrunkID, networks.Trunk, networks.Trunk]
	SecurityGroups     Collection[structs.SecurityGroupID, networks.SecurityGroup, networks.SecurityGroup]
	SecurityGroupRules Collection[structs.SecurityGroupRuleID, networks.SecurityGroupRule, networks.SecurityGroupRule]
	AddressGroups      Collection[structs.AddressGroupID, networks.AddressGroup, networks.AddressGroup]
}

// New returns the Network service. core may be nil if only the routes are needed.
func New(core nomadlike.Core, o Options) *Service {
	if o.MTU <= 0 {
		o.MTU = 1500
	}
	s := &Service{core: core, opts: o}
	s.Shares = newCollection(core, s.shareKind())
	s.Segments = newCollection(core, s.segmentKind())
	s.DefaultRules = newCollection(core, s.defaultRuleKind())
	s.SubnetPools = newCollection(core, s.subnetPoolKind())
	s.AddressScopes = newCollection(core, s.addressScopeKind())
	s.Networks = newCollection(core, s.networkKind())
	s.Subnets = newCollection(core, s.subnetKind())
	s.Ports = newCollection(core, s.portKind())
	s.Routers = newCollection(core, s.routerKind())
	s.FloatingIPs = newCollection(core, s.floatingIPKind())
	s.PortForwardings = newCollection(core, s.portForwardingKind())
	s.Trunks = newCollection(core, s.trunkKind())
	s.addQoS()
	s.SecurityGroups = newCollection(core, s.securityGroupKind())
	s.SecurityGroupRules = newCollection(core, s.securityGroupRuleKind())
	s.AddressGroups = newCollection(core, s.addressGroupKind())
	return s
}

func now() structs.Time { return structs.TimeOf(time.Now()) }
