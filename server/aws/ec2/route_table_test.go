package ec2

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/network"
)

func TestRouteTablesSetEgress(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	const public, private = "10.0.1.0/24 ", "10.0.2.0/24 "
	c.wantEgress(s.vpc, public+"floating", private+"none")

	address := c.do("AllocateAddress")
	allocation, main := address.first("allocationId"), c.mainTable(s.vpc)
	nat := c.do("CreateNatGateway", "SubnetId", s.public, "AllocationId", allocation).first("natGatewayId")
	everywhere := func(table string, target ...string) []string {
		return append([]string{"RouteTableId", table, "DestinationCidrBlock", "0.0.0.0/0"}, target...)
	}
	c.no("InvalidRoute.NotFound", "ReplaceRoute", everywhere(main, "NatGatewayId", nat)...)
	c.no("UnsupportedOperation", "CreateRoute", "RouteTableId", main, "DestinationCidrBlock", "8.8.8.0/24",
		"NatGatewayId", nat)
	c.no("InvalidParameterValue", "CreateRoute",
		everywhere(main, "GatewayId", c.do("CreateInternetGateway").first("internetGatewayId"))...)
	c.do("CreateRoute", everywhere(main, "NatGatewayId", nat)...)
	c.no("RouteAlreadyExists", "CreateRoute", everywhere(main, "GatewayId", s.igw)...)
	translated := "nat " + address.first("publicIp")
	c.wantEgress(s.vpc, public+"floating", private+translated)
	c.no("OperationNotPermitted", "DisassociateAddress", "PublicIp", address.first("publicIp"))
	c.no("InvalidIPAddress.InUse", "ReleaseAddress", "AllocationId", allocation)
	c.no("DependencyViolation", "DetachInternetGateway", "InternetGatewayId", s.igw, "VpcId", s.vpc)

	c.neutronSubnet(entity(c, vpcs, s.vpc).ID, "10.0.3.0/24") // it follows the main table
	const third = "10.0.3.0/24 "
	c.wantEgress(s.vpc, public+"floating", private+translated, third+translated)
	c.no("Resource.AlreadyAssociated", "AssociateRouteTable", "RouteTableId", main, "SubnetId", s.public)
	c.do("DeleteNatGateway", "NatGatewayId", nat)
	c.no("NatGatewayNotFound", "DescribeNatGateways", "NatGatewayId.1", nat)
	c.wantEgress(s.vpc, public+"floating", private+"none", third+"none")
	require.Contains(t, c.do("DescribeRouteTables", "RouteTableId.1", main).all("state"), "blackhole")

	// The routes to one gateway do not lead to the next.
	c.do("DetachInternetGateway", "InternetGatewayId", s.igw, "VpcId", s.vpc)
	next := c.do("CreateInternetGateway").first("internetGatewayId")
	c.do("AttachInternetGateway", "InternetGatewayId", next, "VpcId", s.vpc)
	c.wantEgress(s.vpc, public+"none", private+"none", third+"none")
	c.do("ReplaceRoute", everywhere(main, "GatewayId", next)...)
	c.do("DisassociateRouteTable", "AssociationId", s.association)
	c.wantEgress(s.vpc, public+"floating", private+"floating", third+"floating")
	c.do("ReplaceRouteTableAssociation", "RouteTableId", s.table, "AssociationId",
		c.do("DescribeRouteTables", "RouteTableId.1", main).first("routeTableAssociationId"))
	c.wantEgress(s.vpc, public+"none", private+"none", third+"none")
}

func TestRoutesToInterfaces(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	main := c.mainTable(s.vpc)
	one := c.do("CreateNetworkInterface", "SubnetId", s.public).first("networkInterfaceId")
	two := c.do("CreateNetworkInterface", "SubnetId", s.private).first("networkInterfaceId")
	route := func(table, to, eni string) []string {
		return []string{"RouteTableId", table, "DestinationCidrBlock", to, "NetworkInterfaceId", eni}
	}
	c.do("CreateRoute", route(main, "192.168.0.0/16", one)...)
	c.do("CreateRoute", route(s.table, "192.168.0.0/16", one)...)
	require.Equal(t, "[{192.168.0.0/16 10.0.1.4}]", fmt.Sprint(entity(c, vpcs, s.vpc).Routes))
	c.no("UnsupportedOperation", "ReplaceRoute", route(main, "192.168.0.0/16", two)...)
	c.no("UnsupportedOperation", "CreateRoute", route(main, "192.168.1.0/24", two)...)
	c.no("UnsupportedOperation", "CreateRoute", route(main, "0.0.0.0/0", one)...)
	c.no("InvalidParameterValue", "CreateRoute", route(main, "10.0.5.0/24", one)...)

	_, err := c.o.Network.Ports.Update(t.Context(), c.member.Caller, entity(c, interfaces, one).ID,
		network.Change[networks.PortSpec]{Apply: func(s *networks.PortSpec) {
			s.Port.FixedIPs = []networks.FixedIP{{Address: netip.MustParseAddr("10.0.1.77")}}
		}})
	require.NoError(t, err)
	require.Equal(t, "[{192.168.0.0/16 10.0.1.77}]", fmt.Sprint(entity(c, vpcs, s.vpc).Routes))
	require.Empty(t, c.hostRouter(s.vpc).Blackholes)

	c.do("DeleteNetworkInterface", "NetworkInterfaceId", one)
	require.Empty(t, entity(c, vpcs, s.vpc).Routes)
	require.Len(t, c.hostRouter(s.vpc).Blackholes, 2)
	c.do("DeleteRoute", "RouteTableId", main, "DestinationCidrBlock", "192.168.0.0/16")
	require.Len(t, c.hostRouter(s.vpc).Blackholes, 1, "only the subnet of the other table")
}

func TestIPv6Blocks(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	c.no("InvalidSubnet.Range", "AssociateSubnetCidrBlock", "SubnetId", s.public, "Ipv6CidrBlock", "2001:db8:0:1::/64")
	block := c.do("AssociateVpcCidrBlock", "VpcId", s.vpc, "Ipv6CidrBlock", "2001:db8::/56").first("associationId")
	c.do("AssociateSubnetCidrBlock", "SubnetId", s.public, "Ipv6CidrBlock", "2001:db8:0:1::/64")
	c.no("InvalidCidrBlock.InUse", "DisassociateVpcCidrBlock", "AssociationId", block)
	c.wantEgress(s.vpc, "10.0.1.0/24 floating", "10.0.2.0/24 none", "2001:db8:0:1::/64 none")
	c.do("CreateRoute", "RouteTableId", s.table, "DestinationIpv6CidrBlock", "::/0", "GatewayId", s.igw)
	c.wantEgress(s.vpc, "10.0.1.0/24 floating", "10.0.2.0/24 none")
	group := ec2s.GetVPC(c.Core.Stale(), entity(c, vpcs, s.vpc).ID).GroupID
	require.Len(t, networks.StoredRules(c.Core.Stale(), group), 4, "egress and its members, in both versions")

	addresses := func(more ...string) []string {
		id := c.running(append(more, "SubnetId", s.public)...)
		return slices.Compact(c.do("DescribeInstances", "InstanceId.1", id).all("ipv6Address"))
	}
	require.Empty(t, addresses())
	require.Equal(t, []string{"2001:db8:0:1::9"}, addresses("Ipv6Address.1.Ipv6Address", "2001:db8:0:1::9"))
	c.do("ModifySubnetAttribute", "SubnetId", s.public, "AssignIpv6AddressOnCreation.Value", "true")
	require.Len(t, addresses(), 1)
	require.Empty(t, addresses("Ipv6AddressCount", "0"))
	c.no("InvalidParameterValue", "RunInstances", c.runPairs("SubnetId", s.private, "Ipv6AddressCount", "1")...)
}

func TestRouteThatTheNetworkAPIHasRemovedIsNotActive(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	route := []string{"RouteTableId", s.table, "DestinationCidrBlock", "192.168.0.0/16", "NetworkInterfaceId",
		c.do("CreateNetworkInterface", "SubnetId", s.public).first("networkInterfaceId")}
	c.do("CreateRoute", route...)
	_, err := c.o.Network.Routers.Update(t.Context(), c.member.Caller, entity(c, vpcs, s.vpc).ID,
		network.Change[networks.RouterSpec]{Apply: func(s *networks.RouterSpec) { s.Router.Routes = nil }})
	require.NoError(t, err)
	c.wantEgress(s.vpc, "10.0.1.0/24 floating", "10.0.2.0/24 none")
	require.Contains(t, c.do("DescribeRouteTables").all("state"), "blackhole")
	require.Len(t, c.hostRouter(s.vpc).Blackholes, 1)
	c.do("ReplaceRoute", route...)
	require.NotContains(t, c.do("DescribeRouteTables").all("state"), "blackhole")
}
