package ec2

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// dropped returns the destinations of the blackholes that hosts get for a VPC.
func (c networked) dropped(vpc string) (all []string) {
	for _, b := range c.hostRouter(vpc).Blackholes {
		all = append(all, b.Destination.String())
	}
	return all
}

func TestRouterDropsWhatTheACLDenies(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	acl := c.do("DescribeNetworkAcls").first("networkAclId")
	entry := func(number, egress string, more ...string) []string {
		return append(more, "NetworkAclId", acl, "RuleNumber", number, "Egress", egress)
	}
	allow := func(number, egress string, block ...string) []string {
		return entry(number, egress, append(block, "Protocol", "-1", "RuleAction", "allow")...)
	}
	c.do("CreateTags", "ResourceId.1", acl, "Tag.1.Key", "Name", "Tag.1.Value", "acl")
	require.Equal(t, []string{acl}, c.do("DescribeTags").all("resourceId"))
	require.Empty(t, c.dropped(s.vpc))
	c.refused("InvalidNetworkAclID.NotFound", c.admin, "DeleteNetworkAclEntry", entry("100", "false")...)
	c.no("NetworkAclEntryAlreadyExists", "CreateNetworkAclEntry", allow("100", "true", "CidrBlock", "0.0.0.0/0")...)
	c.no("InvalidNetworkAclEntry.NotFound", "DeleteNetworkAclEntry", entry("7", "true")...)
	c.no("InvalidParameterValue", "DeleteNetworkAclEntry", entry("32767", "true")...)
	for _, rule := range [][3]string{{"deny", "-1", "0.0.0.0/0"}, {"allow", "6", "0.0.0.0/0"},
		{"allow", "-1", "10.0.0.0/8"}} {
		c.no("UnsupportedOperation", "ReplaceNetworkAclEntry",
			entry("100", "true", "RuleAction", rule[0], "Protocol", rule[1], "CidrBlock", rule[2])...)
	}

	c.running("SubnetId", s.public)
	c.setHostFormat(fsm.FormatOwners - 1)
	c.no("UnsupportedOperation", "DeleteNetworkAclEntry", entry("100", "false")...)
	c.setHostFormat(fsm.FormatCurrent)
	c.do("DeleteNetworkAclEntry", entry("100", "false")...)
	require.Equal(t, []string{"allow", "deny", "deny"}, c.do("DescribeNetworkAcls").all("ruleAction"))
	require.ElementsMatch(t, []string{"0.0.0.0/0", "0.0.0.0/0", "10.0.1.0/24", "10.0.2.0/24"}, c.dropped(s.vpc))

	// Neither a change of routes nor the Network API opens it.
	c.do("CreateRoute", "RouteTableId", c.mainTable(s.vpc), "DestinationCidrBlock", "0.0.0.0/0", "GatewayId", s.igw)
	c.neutronSubnet(entity(c, vpcs, s.vpc).ID, "10.0.3.0/24")
	c.wantEgress(s.vpc, "10.0.1.0/24 none", "10.0.2.0/24 none", "10.0.3.0/24 none")
	require.Len(t, c.dropped(s.vpc), 9)

	c.do("CreateNetworkAclEntry", allow("7", "false", "CidrBlock", "0.0.0.0/0")...)
	c.wantEgress(s.vpc, "10.0.1.0/24 floating", "10.0.2.0/24 floating", "10.0.3.0/24 floating")
	require.Empty(t, c.dropped(s.vpc))

	// An ACL that was edited gets no entries for IPv6 by itself.
	c.do("AssociateVpcCidrBlock", "VpcId", s.vpc, "Ipv6CidrBlock", "2001:db8::/56")
	c.do("AssociateSubnetCidrBlock", "SubnetId", s.public, "Ipv6CidrBlock", "2001:db8::/64")
	require.Equal(t, []string{"::/0"}, c.dropped(s.vpc))
	c.do("CreateNetworkAclEntry", allow("101", "false", "Ipv6CidrBlock", "::/0")...)
	c.do("CreateNetworkAclEntry", allow("101", "true", "Ipv6CidrBlock", "::/0")...)
	require.Empty(t, c.dropped(s.vpc))
}

func TestACLOfTheNetworkAPIsRouter(t *testing.T) {
	c := newNetworked(t)
	router := neutron(c, c.member, c.o.Network.Routers, networks.RouterSpec{})
	acl := shortID("acl", router.ID)
	c.do("DeleteNetworkAclEntry", "NetworkAclId", acl, "RuleNumber", "100", "Egress", "true")
	c.do("CreateTags", "ResourceId.1", acl, "Tag.1.Key", "k")
	require.Contains(t, networks.GetRouter(c.Core.Stale(), router.ID).Egress[0].Closed, 4)
	require.NoError(t, c.o.Network.Routers.Delete(t.Context(), c.member.Caller, router.ID, nil))
	require.Empty(t, rows[ec2s.ACL](c, "ec2_network_acls"))
	require.Empty(t, rows[ec2s.Tags](c, "ec2_tags"))
}

// inboundEntry names the default entry for incoming IPv4 in the ACL of a router.
func inboundEntry(router structs.RouterID, more ...string) []string {
	return append(more, "NetworkAclId", shortID("acl", router), "RuleNumber", "100", "Egress", "false")
}

func allowInbound(router structs.RouterID) []string {
	return inboundEntry(router, "Protocol", "-1", "RuleAction", "allow", "CidrBlock", "0.0.0.0/0")
}

// connectByPort gives a router an interface that does not have the gateway's address.
func (c networked) connectByPort(router structs.RouterID, n structs.NetworkID) error {
	p := neutron(c, c.member, c.o.Network.Ports,
		networks.PortSpec{Port: networks.Port{NetworkID: n}, AutoAddresses: true})
	_, err := c.o.Network.AddInterface(c.t.Context(), c.member.Caller, router, "", p.ID)
	return err
}

func TestClosedSubnetHasNoSecondRouter(t *testing.T) {
	c := newNetworked(t)
	first := neutron(c, c.member, c.o.Network.Routers,
		networks.RouterSpec{Router: networks.Router{ExternalID: c.external}}).ID
	second := neutron(c, c.member, c.o.Network.Routers, networks.RouterSpec{}).ID
	closed, open := c.neutronSubnet(first, "10.0.1.0/24"), c.neutronSubnet(second, "10.0.2.0/24")
	c.do("DeleteNetworkAclEntry", inboundEntry(first)...)
	require.ErrorContains(t, c.connectByPort(second, closed.NetworkID), "second router")
	require.ErrorContains(t, c.connectByPort(first, open.NetworkID), "second router")
	require.Len(t, networks.RouterInterfaces(c.Core.Stale(), second), 1)

	// IPv6 stays closed, but these networks have none.
	c.do("CreateNetworkAclEntry", allowInbound(first)...)
	require.Empty(t, c.hostRouter(shortID("vpc", first)).Egress, "the router has its NAT again")
	require.NoError(t, c.connectByPort(second, closed.NetworkID))
	c.do("ReplaceNetworkAclEntry", allowInbound(first)...)
	c.no("UnsupportedOperation", "DeleteNetworkAclEntry", inboundEntry(first)...)
	c.no("UnsupportedOperation", "DeleteNetworkAclEntry", inboundEntry(second)...)

	six := neutron(c, c.member, c.o.Network.Subnets, subnetSpec(closed.NetworkID, "fd00::/64"))
	_, err := c.o.Network.AddInterface(t.Context(), c.member.Caller, second, six.ID, "")
	require.ErrorContains(t, err, "denies IPv6")
}

func TestACLCannotCloseAPhysicalGateway(t *testing.T) {
	c := newNetworked(t)
	n := neutron(c, c.admin, c.o.Network.Networks, networks.Network{Type: networks.TypeFlat, PhysicalNetwork: "lan",
		Resource: networks.Resource{ProjectID: c.member.Project}})
	s := neutron(c, c.member, c.o.Network.Subnets, subnetSpec(n.ID, "10.0.1.0/24"))
	router := neutron(c, c.member, c.o.Network.Routers, networks.RouterSpec{}).ID
	require.NoError(t, c.connectByPort(router, n.ID))
	c.no("UnsupportedOperation", "DeleteNetworkAclEntry", inboundEntry(router)...)

	setGateway := func(gateway netip.Addr) error {
		req := &networks.SubnetUpdateRequest{Subnet: *networks.GetSubnet(c.Core.Stale(), s.ID)}
		req.Subnet.Gateway = gateway
		_, err := networks.SubnetUpdate.Propose(t.Context(), c.Core, req)
		return err
	}
	require.NoError(t, setGateway(netip.Addr{}))
	c.do("DeleteNetworkAclEntry", inboundEntry(router)...)
	require.ErrorContains(t, setGateway(s.Gateway), "second router")
}

func TestClosedNetworkIsNotExternal(t *testing.T) {
	c := newNetworked(t)
	router := neutron(c, c.member, c.o.Network.Routers, networks.RouterSpec{}).ID
	id := c.neutronSubnet(router, "10.0.1.0/24").NetworkID
	c.do("DeleteNetworkAclEntry", inboundEntry(router)...)
	update := &networks.NetworkUpdateRequest{Network: *networks.GetNetwork(c.Core.Stale(), id)}
	update.Network.External = true
	_, err := networks.NetworkUpdate.Propose(t.Context(), c.Core, update)
	require.ErrorContains(t, err, "second router")
	share := networks.Share{Type: "network", ObjectID: string(id), Action: networks.AccessExternal,
		Target: networks.Everyone}
	_, err = c.o.Network.Shares.CreateOne(t.Context(), c.admin.Caller, share)
	require.ErrorContains(t, err, "second router")

	c.do("CreateNetworkAclEntry", allowInbound(router)...)
	neutron(c, c.admin, c.o.Network.Shares, share)
	c.no("UnsupportedOperation", "DeleteNetworkAclEntry", inboundEntry(router)...)
}

func TestClosedVPCTakesNoSubnetOfAnOlderHost(t *testing.T) {
	c := newNetworked(t)
	router := neutron(c, c.member, c.o.Network.Routers, networks.RouterSpec{}).ID
	s := c.neutronSubnet(router, "10.0.1.0/24")
	c.running("SubnetId", subnets.id(s))
	_, err := c.o.Network.RemoveInterface(t.Context(), c.member.Caller, router, s.ID, "")
	require.NoError(t, err)
	c.setHostFormat(fsm.FormatOwners - 1)
	c.do("DeleteNetworkAclEntry", inboundEntry(router)...)
	require.ErrorContains(t, c.connectByPort(router, s.NetworkID), "too old")
}
