//go:build aws

package ec2

import (
	"strings"
	"testing"

	awsec2 "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func TestSDKVPCs(t *testing.T) {
	c := newNetworked(t)
	e := c.client(c.member)
	vpc := must(t, e.CreateVpc, &awsec2.CreateVpcInput{CidrBlock: new("10.0.0.0/16"),
		AmazonProvidedIpv6CidrBlock: new(true),
		InstanceTenancy:             "default", TagSpecifications: tagsFor("vpc", "Name", "main")}).Vpc
	require.Equal(t, types.VpcCidrBlockStateCodeAssociated, vpc.Ipv6CidrBlockAssociationSet[0].Ipv6CidrBlockState.State)
	must(t, e.ModifyVpcAttribute, &awsec2.ModifyVpcAttributeInput{VpcId: vpc.VpcId,
		EnableDnsHostnames: &types.AttributeBooleanValue{Value: new(true)}})
	require.True(t, *must(t, e.DescribeVpcAttribute, &awsec2.DescribeVpcAttributeInput{VpcId: vpc.VpcId,
		Attribute: "enableDnsHostnames"}).EnableDnsHostnames.Value)
	second := must(t, e.AssociateVpcCidrBlock, &awsec2.AssociateVpcCidrBlockInput{VpcId: vpc.VpcId,
		CidrBlock: new("10.1.0.0/16")}).CidrBlockAssociation
	require.Equal(t, "main", *must(t, e.DescribeVpcs, &awsec2.DescribeVpcsInput{
		Filters: filterBy("cidr-block-association.association-id", *second.AssociationId)}).Vpcs[0].Tags[0].Value)
	must(t, e.DisassociateVpcCidrBlock, &awsec2.DisassociateVpcCidrBlockInput{AssociationId: second.AssociationId})

	ipv6 := strings.Replace(*vpc.Ipv6CidrBlockAssociationSet[0].Ipv6CidrBlock, "/56", "/64", 1)
	s := must(t, e.CreateSubnet, &awsec2.CreateSubnetInput{VpcId: vpc.VpcId, CidrBlock: new("10.0.1.0/28"),
		Ipv6CidrBlock: &ipv6, AvailabilityZone: new("nova")}).Subnet
	require.EqualValues(t, 11, *s.AvailableIpAddressCount)
	must(t, e.DisassociateSubnetCidrBlock, &awsec2.DisassociateSubnetCidrBlockInput{
		AssociationId: s.Ipv6CidrBlockAssociationSet[0].AssociationId})
	require.Equal(t, ipv6, *must(t, e.AssociateSubnetCidrBlock,
		&awsec2.AssociateSubnetCidrBlockInput{SubnetId: s.SubnetId,
			Ipv6CidrBlock: &ipv6}).Ipv6CidrBlockAssociation.Ipv6CidrBlock)
	must(t, e.ModifySubnetAttribute, &awsec2.ModifySubnetAttributeInput{SubnetId: s.SubnetId,
		MapPublicIpOnLaunch: &types.AttributeBooleanValue{Value: new(true)}})
	require.True(t, *must(t, e.DescribeSubnets, nil).Subnets[0].MapPublicIpOnLaunch)
	acl := must(t, e.DescribeNetworkAcls, &awsec2.DescribeNetworkAclsInput{Filters: filterBy("default",
		"true")}).NetworkAcls[0]
	require.Equal(t, []any{s.SubnetId, types.RuleActionAllow},
		[]any{acl.Associations[0].SubnetId, acl.Entries[0].RuleAction})

	options := must(t, e.CreateDhcpOptions, &awsec2.CreateDhcpOptionsInput{
		DhcpConfigurations: []types.NewDhcpConfiguration{{Key: new("ntp-servers"),
			Values: []string{"10.0.0.7", "10.0.0.8"}}}}).DhcpOptions.DhcpOptionsId
	must(t, e.AssociateDhcpOptions, &awsec2.AssociateDhcpOptionsInput{DhcpOptionsId: options, VpcId: vpc.VpcId})
	require.Equal(t, "10.0.0.8", *must(t, e.DescribeDhcpOptions,
		nil).DhcpOptions[0].DhcpConfigurations[0].Values[1].Value)
	must(t, e.DeleteSubnet, &awsec2.DeleteSubnetInput{SubnetId: s.SubnetId})
	must(t, e.DeleteVpc, &awsec2.DeleteVpcInput{VpcId: vpc.VpcId})
	must(t, e.DeleteDhcpOptions, &awsec2.DeleteDhcpOptionsInput{DhcpOptionsId: options})
	fails(t, "InvalidVpcID.NotFound", e.DeleteVpc, &awsec2.DeleteVpcInput{VpcId: vpc.VpcId})
	c.wantNoNetworks()

	require.True(t, *must(t, e.CreateDefaultVpc, nil).Vpc.IsDefault)
	must(t, e.DeleteSubnet, &awsec2.DeleteSubnetInput{SubnetId: must(t, e.DescribeSubnets, nil).Subnets[0].SubnetId})
	require.True(t, *must(t, e.CreateDefaultSubnet, &awsec2.CreateDefaultSubnetInput{
		AvailabilityZone: new("nova")}).Subnet.DefaultForAz)
	require.Equal(t, "VPC", *must(t, e.DescribeAccountAttributes,
		nil).AccountAttributes[0].AttributeValues[0].AttributeValue)
}

func TestSDKRoutes(t *testing.T) {
	c := newNetworked(t)
	e, everywhere := c.client(c.member), new("0.0.0.0/0")
	vpc := must(t, e.CreateVpc, &awsec2.CreateVpcInput{CidrBlock: new("10.0.0.0/16")}).Vpc.VpcId
	subnet := must(t, e.CreateSubnet, &awsec2.CreateSubnetInput{VpcId: vpc,
		CidrBlock: new("10.0.1.0/24")}).Subnet.SubnetId
	igw := must(t, e.CreateInternetGateway, nil).InternetGateway.InternetGatewayId
	must(t, e.AttachInternetGateway, &awsec2.AttachInternetGatewayInput{InternetGatewayId: igw, VpcId: vpc})
	require.Equal(t, vpc, must(t, e.DescribeInternetGateways, nil).InternetGateways[0].Attachments[0].VpcId)
	address := must(t, e.AllocateAddress, &awsec2.AllocateAddressInput{Domain: "vpc"})
	in := &awsec2.CreateNatGatewayInput{SubnetId: subnet, AllocationId: address.AllocationId, ClientToken: new("once")}
	nat := must(t, e.CreateNatGateway, in).NatGateway.NatGatewayId
	require.Equal(t, nat, must(t, e.CreateNatGateway, in).NatGateway.NatGatewayId)
	require.Equal(t, address.PublicIp, must(t, e.DescribeNatGateways, &awsec2.DescribeNatGatewaysInput{
		Filter: filterBy("state", "available")}).NatGateways[0].NatGatewayAddresses[0].PublicIp)

	main := must(t, e.DescribeRouteTables, nil).RouteTables[0].RouteTableId
	table := must(t, e.CreateRouteTable, &awsec2.CreateRouteTableInput{VpcId: vpc}).RouteTable.RouteTableId
	require.True(t, *must(t, e.CreateRoute, &awsec2.CreateRouteInput{RouteTableId: table,
		DestinationCidrBlock: everywhere,
		GatewayId:            igw}).Return)
	must(t, e.ReplaceRoute, &awsec2.ReplaceRouteInput{RouteTableId: table, DestinationCidrBlock: everywhere,
		NatGatewayId: nat})
	association := must(t, e.AssociateRouteTable, &awsec2.AssociateRouteTableInput{RouteTableId: main,
		SubnetId: subnet}).AssociationId
	association = must(t, e.ReplaceRouteTableAssociation, &awsec2.ReplaceRouteTableAssociationInput{
		AssociationId: association, RouteTableId: table}).NewAssociationId
	found := must(t, e.DescribeRouteTables, &awsec2.DescribeRouteTablesInput{
		Filters: filterBy("association.subnet-id", *subnet)}).RouteTables[0]
	require.Equal(t, []any{nat, types.RouteStateActive, types.RouteTableAssociationStateCodeAssociated},
		[]any{found.Routes[1].NatGatewayId, found.Routes[1].State, found.Associations[0].AssociationState.State})

	must(t, e.DeleteRoute, &awsec2.DeleteRouteInput{RouteTableId: table, DestinationCidrBlock: everywhere})
	must(t, e.DisassociateRouteTable, &awsec2.DisassociateRouteTableInput{AssociationId: association})
	must(t, e.DeleteRouteTable, &awsec2.DeleteRouteTableInput{RouteTableId: table})
	require.Equal(t, nat, must(t, e.DeleteNatGateway, &awsec2.DeleteNatGatewayInput{NatGatewayId: nat}).NatGatewayId)
	must(t, e.DetachInternetGateway, &awsec2.DetachInternetGatewayInput{InternetGatewayId: igw, VpcId: vpc})
	must(t, e.DeleteInternetGateway, &awsec2.DeleteInternetGatewayInput{InternetGatewayId: igw})
}

func TestSDKSecurityGroups(t *testing.T) {
	c := newNetworked(t)
	e := c.client(c.member)
	vpc := must(t, e.CreateVpc, &awsec2.CreateVpcInput{CidrBlock: new("10.0.0.0/16"),
		AmazonProvidedIpv6CidrBlock: new(true)}).Vpc.VpcId
	id := must(t, e.CreateSecurityGroup, &awsec2.CreateSecurityGroupInput{GroupName: new("web"), Description: new("d"),
		VpcId: vpc}).GroupId
	web := []types.IpPermission{{IpProtocol: new("tcp"), FromPort: new(int32(0)), ToPort: new(int32(80)),
		IpRanges:         []types.IpRange{{CidrIp: new("10.0.0.0/8"), Description: new("inside")}},
		Ipv6Ranges:       []types.Ipv6Range{{CidrIpv6: new("::/0")}},
		UserIdGroupPairs: []types.UserIdGroupPair{{GroupId: id}}}}
	rules := must(t, e.AuthorizeSecurityGroupIngress, &awsec2.AuthorizeSecurityGroupIngressInput{GroupId: id,
		IpPermissions: web, TagSpecifications: tagsFor("security-group-rule", "k", "v")}).SecurityGroupRules
	require.Len(t, rules, 3)
	require.Equal(t, id, rules[2].ReferencedGroupInfo.GroupId)
	must(t, e.AuthorizeSecurityGroupEgress, &awsec2.AuthorizeSecurityGroupEgressInput{GroupId: id, IpPermissions: web})
	web[0].UserIdGroupPairs[0].Description = new("members")
	must(t, e.UpdateSecurityGroupRuleDescriptionsEgress,
		&awsec2.UpdateSecurityGroupRuleDescriptionsEgressInput{GroupId: id,
			IpPermissions: web})
	must(t, e.UpdateSecurityGroupRuleDescriptionsIngress, &awsec2.UpdateSecurityGroupRuleDescriptionsIngressInput{
		GroupId: id, SecurityGroupRuleDescriptions: []types.SecurityGroupRuleDescription{
			{SecurityGroupRuleId: rules[2].SecurityGroupRuleId, Description: new("members")}}})
	g := must(t, e.DescribeSecurityGroups, &awsec2.DescribeSecurityGroupsInput{
		GroupIds: []string{*id}}).SecurityGroups[0]
	web[0].UserIdGroupPairs[0].UserId, web[0].PrefixListIds = g.OwnerId, []types.PrefixListId{}
	require.Equal(t, web, g.IpPermissions)
	require.Equal(t, web[0], g.IpPermissionsEgress[1])
	must(t, e.RevokeSecurityGroupEgress, &awsec2.RevokeSecurityGroupEgressInput{GroupId: id,
		IpPermissions: g.IpPermissionsEgress})

	change := func(r types.SecurityGroupRuleRequest) *awsec2.ModifySecurityGroupRulesInput {
		return &awsec2.ModifySecurityGroupRulesInput{GroupId: id, SecurityGroupRules: []types.SecurityGroupRuleUpdate{
			{SecurityGroupRuleId: rules[2].SecurityGroupRuleId, SecurityGroupRule: &r}}}
	}
	fails(t, "InvalidPermission.Duplicate", e.ModifySecurityGroupRules, change(types.SecurityGroupRuleRequest{
		IpProtocol: new("tcp"), FromPort: new(int32(0)), ToPort: new(int32(80)), CidrIpv4: new("10.0.0.0/8")}))
	must(t, e.ModifySecurityGroupRules, change(types.SecurityGroupRuleRequest{IpProtocol: new("udp"),
		FromPort: new(int32(53)), ToPort: new(int32(53)), CidrIpv4: new("10.1.0.0/16")}))
	changed := must(t, e.DescribeSecurityGroupRules, &awsec2.DescribeSecurityGroupRulesInput{
		SecurityGroupRuleIds: []string{*rules[2].SecurityGroupRuleId}}).SecurityGroupRules[0]
	require.Equal(t, []any{"udp", int32(53), "v"},
		[]any{*changed.IpProtocol, *changed.FromPort, *changed.Tags[0].Value})
	require.Len(t, networks.StoredRules(c.Core.Stale(), entity(c, groups, *id).ID), 3, "none is left for the members")
	require.Len(t, must(t, e.RevokeSecurityGroupIngress, &awsec2.RevokeSecurityGroupIngressInput{GroupId: id,
		SecurityGroupRuleIds: []string{*changed.SecurityGroupRuleId}}).RevokedSecurityGroupRules, 1)
	must(t, e.DeleteSecurityGroup, &awsec2.DeleteSecurityGroupInput{GroupId: id})
}

func TestSDKInterfacesAndAddresses(t *testing.T) {
	c := newNetworked(t)
	e, s := c.client(c.member), c.newStack()
	c.do("AssociateVpcCidrBlock", "VpcId", s.vpc, "Ipv6CidrBlock", "2001:db8::/56")
	c.do("AssociateSubnetCidrBlock", "SubnetId", s.public, "Ipv6CidrBlock", "2001:db8::/64")
	eni := must(t, e.CreateNetworkInterface, &awsec2.CreateNetworkInterfaceInput{SubnetId: &s.public,
		Ipv6Addresses: []types.InstanceIpv6Address{{Ipv6Address: new("2001:db8::9")}},
		PrivateIpAddresses: []types.PrivateIpAddressSpecification{{PrivateIpAddress: new("10.0.1.8")},
			{PrivateIpAddress: new("10.0.1.9"), Primary: new(true)}}}).NetworkInterface
	id := eni.NetworkInterfaceId
	require.Equal(t, []string{"10.0.1.9", "2001:db8::9"},
		[]string{*eni.PrivateIpAddress, *eni.Ipv6Addresses[0].Ipv6Address})
	more := must(t, e.AssignPrivateIpAddresses, &awsec2.AssignPrivateIpAddressesInput{NetworkInterfaceId: id,
		SecondaryPrivateIpAddressCount: new(int32(1))}).AssignedPrivateIpAddresses[0].PrivateIpAddress
	other := must(t, e.CreateNetworkInterface,
		&awsec2.CreateNetworkInterfaceInput{SubnetId: &s.public}).NetworkInterface
	move := &awsec2.AssignPrivateIpAddressesInput{NetworkInterfaceId: other.NetworkInterfaceId,
		PrivateIpAddresses: []string{*more}}
	fails(t, "InvalidIPAddress.InUse", e.AssignPrivateIpAddresses, move)
	move.AllowReassignment = new(true)
	must(t, e.AssignPrivateIpAddresses, move)
	must(t, e.UnassignPrivateIpAddresses, &awsec2.UnassignPrivateIpAddressesInput{
		NetworkInterfaceId: other.NetworkInterfaceId, PrivateIpAddresses: []string{*more}})
	fails(t, "InvalidParameterValue", e.UnassignPrivateIpAddresses, &awsec2.UnassignPrivateIpAddressesInput{
		NetworkInterfaceId: id, PrivateIpAddresses: []string{"10.0.1.9"}})
	ipv6 := must(t, e.AssignIpv6Addresses, &awsec2.AssignIpv6AddressesInput{NetworkInterfaceId: id,
		Ipv6AddressCount: new(int32(2))}).AssignedIpv6Addresses
	require.Len(t, must(t, e.UnassignIpv6Addresses, &awsec2.UnassignIpv6AddressesInput{NetworkInterfaceId: id,
		Ipv6Addresses: ipv6}).UnassignedIpv6Addresses, 2)

	address := must(t, e.AllocateAddress, &awsec2.AllocateAddressInput{TagSpecifications: tagsFor("elastic-ip", "k",
		"v")})
	association := must(t, e.AssociateAddress, &awsec2.AssociateAddressInput{AllocationId: address.AllocationId,
		NetworkInterfaceId: id, PrivateIpAddress: new("10.0.1.8")}).AssociationId
	fails(t, "Resource.AlreadyAssociated", e.AssociateAddress,
		&awsec2.AssociateAddressInput{AllowReassociation: new(false),
			AllocationId: address.AllocationId, NetworkInterfaceId: other.NetworkInterfaceId})
	require.Equal(t, address.PublicIp, must(t, e.DescribeAddressesAttribute, &awsec2.DescribeAddressesAttributeInput{
		Attribute: "domain-name"}).Addresses[0].PublicIp)

	instance := c.running("SubnetId", s.private)
	attachment := must(t, e.AttachNetworkInterface, &awsec2.AttachNetworkInterfaceInput{NetworkInterfaceId: id,
		InstanceId: &instance, DeviceIndex: new(int32(2))}).AttachmentId
	attribute := func(name types.NetworkInterfaceAttribute) *awsec2.DescribeNetworkInterfaceAttributeOutput {
		return must(t, e.DescribeNetworkInterfaceAttribute, &awsec2.DescribeNetworkInterfaceAttributeInput{
			NetworkInterfaceId: id, Attribute: name})
	}
	require.Equal(t, types.AttachmentStatusAttaching, attribute("attachment").Attachment.Status)
	c.work()
	must(t, e.ModifyNetworkInterfaceAttribute, &awsec2.ModifyNetworkInterfaceAttributeInput{NetworkInterfaceId: id,
		Description: &types.AttributeValue{Value: new("second")}, Groups: []string{*eni.Groups[0].GroupId},
		SourceDestCheck: &types.AttributeBooleanValue{Value: new(false)},
		Attachment: &types.NetworkInterfaceAttachmentChanges{AttachmentId: attachment,
			DeleteOnTermination: new(true)}})
	require.False(t, *attribute("sourceDestCheck").SourceDestCheck.Value)
	require.Equal(t, eni.Groups, attribute("groupSet").Groups)
	must(t, e.ResetNetworkInterfaceAttribute, &awsec2.ResetNetworkInterfaceAttributeInput{NetworkInterfaceId: id,
		SourceDestCheck: new("sourceDestCheck")})
	shown := must(t, e.DescribeInstances, nil).Reservations[0].Instances[0].NetworkInterfaces[1]
	require.Equal(t, []any{"second", true, int32(2), true, address.PublicIp},
		[]any{*shown.Description, *shown.SourceDestCheck,
			*shown.Attachment.DeviceIndex, *shown.Attachment.DeleteOnTermination,
			shown.PrivateIpAddresses[1].Association.PublicIp})
	require.Equal(t, instance, *must(t, e.DescribeAddresses, &awsec2.DescribeAddressesInput{
		Filters: filterBy("association-id", *association)}).Addresses[0].InstanceId)

	must(t, e.DetachNetworkInterface, &awsec2.DetachNetworkInterfaceInput{AttachmentId: attachment})
	c.work()
	require.Equal(t, types.NetworkInterfaceStatusAvailable, must(t, e.DescribeNetworkInterfaces,
		&awsec2.DescribeNetworkInterfacesInput{Filters: filterBy("association.public-ip", *address.PublicIp)}).
		NetworkInterfaces[0].Status)
	must(t, e.DisassociateAddress, &awsec2.DisassociateAddressInput{AssociationId: association})
	must(t, e.ReleaseAddress, &awsec2.ReleaseAddressInput{AllocationId: address.AllocationId})
	must(t, e.DeleteNetworkInterface, &awsec2.DeleteNetworkInterfaceInput{NetworkInterfaceId: id})
}
