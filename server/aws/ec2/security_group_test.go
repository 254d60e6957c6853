package ec2

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/network"
)

func TestGroupsOfAVPC(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	group := func(name string, more ...string) []string {
		return append([]string{"GroupName", name, "GroupDescription", "d"}, more...)
	}
	web := c.do("CreateSecurityGroup", group("web", "VpcId", s.vpc)...).first("groupId")
	c.no("InvalidGroup.Duplicate", "CreateSecurityGroup", group("web", "VpcId", s.vpc)...)
	c.no("InvalidGroup.Reserved", "CreateSecurityGroup", group("default", "VpcId", s.vpc)...)
	other := c.do("CreateSecurityGroup", group("web")...).first("groupId")
	c.no("InvalidParameter", "CreateNetworkInterface", "SubnetId", s.public, "SecurityGroupId.1", other)
	require.Equal(t, []string{"0.0.0.0/0"}, c.do("DescribeSecurityGroups", "GroupId.1", web).all("cidrIp"))
	require.Len(t, networks.StoredRules(c.Core.Stale(), entity(c, groups, web).ID), 1)

	own := c.do("DescribeSecurityGroups", "Filter.1.Name", "vpc-id", "Filter.1.Value.1", s.vpc, "Filter.2.Name",
		"group-name",
		"Filter.2.Value.1", "default").first("groupId")
	c.no("CannotDelete", "DeleteSecurityGroup", "GroupId", own)
	require.Equal(t, own, c.do("CreateNetworkInterface", "SubnetId", s.public).first("groupId"))
	from := func(id string) []string {
		return []string{"GroupId", own, "IpPermissions.1.IpProtocol", "-1", "IpPermissions.1.Groups.1.GroupId", id}
	}
	c.no("InvalidGroup.NotFound", "AuthorizeSecurityGroupIngress", from(other)...)
	c.do("AuthorizeSecurityGroupIngress", from(web)...)
	c.no("DependencyViolation", "DeleteSecurityGroup", "GroupId", web)

	// Terraform revokes the rules of a new group so.
	all := []string{"GroupId", web, "IpPermissions.1.IpProtocol", "-1", "IpPermissions.1.FromPort", "0",
		"IpPermissions.1.ToPort", "0"}
	c.no("InvalidPermission.NotFound", "RevokeSecurityGroupEgress",
		append(all, "IpPermissions.1.Ipv6Ranges.1.CidrIpv6", "::/0")...)
	c.do("RevokeSecurityGroupEgress", append(all, "IpPermissions.1.IpRanges.1.CidrIp", "0.0.0.0/0")...)
	require.Empty(t, networks.StoredRules(c.Core.Stale(), entity(c, groups, web).ID))
}

func TestRulesInTheFormsOf2013(t *testing.T) {
	c := newNetworked(t)
	id := c.do("CreateSecurityGroup", "GroupName", "web", "GroupDescription", "d").first("groupId")
	flat := func(protocol, from, to string) []string {
		return []string{"GroupName", "web", "IpProtocol", protocol, "FromPort", from, "ToPort", to, "CidrIp",
			"10.0.0.0/8"}
	}
	for _, rule := range [][3]string{{"tcp", "22", "22"}, {"tcp", "0", "65535"}, {"udp", "1", "65535"},
		{"udp", "0", "53"},
		{"icmp", "-1", "-1"}, {"icmp", "8", "-1"}, {"icmp", "0", "0"}, {"50", "-1", "-1"}, {"132", "5", "6"}} {
		pairs := flat(rule[0], rule[1], rule[2])
		r := c.do("AuthorizeSecurityGroupIngress", pairs...)
		require.Equal(t, rule, [3]string{r.first("ipProtocol"), r.first("fromPort"), r.first("toPort")})
		c.no("InvalidPermission.Duplicate", "AuthorizeSecurityGroupIngress", pairs...)
		c.do("RevokeSecurityGroupIngress", pairs...)
		c.no("InvalidPermission.NotFound", "RevokeSecurityGroupIngress", pairs...)
	}
	for _, rule := range [][3]string{{"tcp", "9", "8"}, {"tcp", "-1", "-1"}, {"tcp", "0", "0"}, {"tcp", "1", "65536"},
		{"icmp", "256", "0"}, {"icmp", "-1", "3"}, {"nonsense", "1", "1"}, {"50", "1", "2"}, {"icmpv6", "-1", "-1"}} {
		c.no("InvalidParameterValue", "AuthorizeSecurityGroupIngress", flat(rule[0], rule[1], rule[2])...)
	}
	source := []string{"GroupName", "web", "SourceSecurityGroupName", "default"}
	require.Equal(t, []string{"icmp", "tcp", "udp"}, c.do("AuthorizeSecurityGroupIngress", source...).all("ipProtocol"))
	require.Equal(t, []string{id}, c.do("DescribeSecurityGroups", "Filter.1.Name", "ip-permission.protocol",
		"Filter.1.Value.1", "udp").all("groupId")[:1])
	c.do("RevokeSecurityGroupIngress", source...)
	require.Equal(t, id, c.do("RunInstances", c.runPairs("SecurityGroup", "web")...).first("groupId"))
}

// With its wildcard among the members of its groups, every rule that names one of them would admit the world.
func TestPortWithoutSourceCheckAdmitsNoOthers(t *testing.T) {
	c := newNetworked(t)
	id := c.running()
	c.do("ModifyInstanceAttribute", "InstanceId", id, "SourceDestCheck.Value", "false")
	members := func() string {
		return fmt.Sprint(networks.ViewOf(c.Core.Stale(), c.stored(id).HostID).Groups[0].Members)
	}
	require.Equal(t, "[172.31.0.4/32]", members())
	port := networks.DevicePorts(c.Core.Stale(), string(c.stored(id).ID))[0]
	_, err := c.o.Network.Ports.Update(t.Context(), c.member.Caller, port.ID, network.Change[networks.PortSpec]{
		Apply: func(s *networks.PortSpec) { // as a client of the Network API adds a pair
			s.Port.AddressPairs = []networks.AddressPair{{Prefix: port.AddressPairs[0].Prefix, MAC: port.MAC},
				{Prefix: netip.MustParsePrefix("172.31.0.99/32")}}
		}})
	require.NoError(t, err)
	require.Equal(t, "[172.31.0.4/32 172.31.0.99/32]", members())
	require.Equal(t, []string{"false", "false"}, c.do("DescribeInstances").all("sourceDestCheck"))
}

// TestProtocolZero has a number that hosts take for every protocol.
func TestProtocolZero(t *testing.T) {
	c := newNetworked(t)
	id := c.do("CreateSecurityGroup", "GroupName", "web", "GroupDescription", "d").first("groupId")
	c.no("InvalidParameterValue", "AuthorizeSecurityGroupIngress", "GroupId", id, "IpProtocol", "0")
	neutron(c, c.member, c.o.Network.SecurityGroupRules,
		networks.SecurityGroupRule{GroupID: entity(c, groups, id).ID, IPVersion: 4, Protocol: "0"})
	require.Equal(t, []string{"-1", "-1"}, c.do("DescribeSecurityGroups", "GroupId.1", id).all("ipProtocol"))
	c.do("RevokeSecurityGroupIngress", "GroupId", id, "IpProtocol", "-1")
}
