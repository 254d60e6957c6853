//go:build aws

package ec2

import (
	"encoding/base64"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

// This file makes a valid request for each action. A word NAME=VALUE is a parameter. $KEY as its value, or NAME alone,
// takes the value from exampleValues or exampleResources.

var exampleValues = map[string]string{"CidrBlock": "10.0.9.0/24", "Device": "/dev/sdf", "DeviceIndex": "1",
	"Egress": "true", "GroupDescription": "new", "GroupName": "new", "KeyName": "new", "LaunchTemplateName": "new",
	"MaxCount": "1", "MinCount": "1", "Name": "new", "Protocol": "-1", "RuleAction": "allow", "RuleNumber": "100",
	"SourceRegion": "us-east-1", "AvailabilityZone": "nova", "DestinationCidrBlock": "0.0.0.0/0"}

// exampleResources has the element of an answer, and the request. A word $KEY makes that resource first.
var exampleResources = map[string]string{
	"VpcId":              "vpcId CreateVpc CidrBlock=10.0.0.0/16 Ipv6CidrBlock=2001:db8::/56",
	"SubnetId":           "subnetId CreateSubnet VpcId CidrBlock=10.0.1.0/24",
	"InternetGatewayId":  "internetGatewayId CreateInternetGateway",
	"RouteTableId":       "routeTableId CreateRouteTable VpcId",
	"NetworkAclId":       "networkAclId DescribeNetworkAcls $VpcId",
	"NetworkInterfaceId": "networkInterfaceId CreateNetworkInterface SubnetId",
	"GroupId":            "groupId CreateSecurityGroup VpcId GroupName GroupDescription",
	"AllocationId":       "allocationId AllocateAddress",
	"NatGatewayId":       "natGatewayId CreateNatGateway $online SubnetId AllocationId",
	"DhcpOptionsId":      "dhcpOptionsId CreateDhcpOptions " + dhcpWords,
	"InstanceId":         "instanceId RunInstances ImageId MinCount MaxCount SubnetId",
	"VolumeId":           "volumeId CreateVolume AvailabilityZone Size=1",
	"SnapshotId":         "snapshotId CreateSnapshot VolumeId",
	"KeyPairId":          "keyPairId CreateKeyPair KeyName KeyType=ed25519",
	"LaunchTemplateId":   "launchTemplateId CreateLaunchTemplate LaunchTemplateName",
	"ImportTaskId":       "importTaskId ImportImage DiskContainer.1.Url=s3://disks/disk",
	"AttachmentId":       "attachmentId AttachNetworkInterface NetworkInterfaceId InstanceId DeviceIndex",

	"online":      "return AttachInternetGateway VpcId InternetGatewayId",
	"route":       "return CreateRoute RouteTableId " + routeWords,
	"routed":      "associationId AssociateRouteTable RouteTableId SubnetId",
	"public":      "associationId AssociateAddress $online AllocationId NetworkInterfaceId",
	"block":       "associationId AssociateVpcCidrBlock VpcId CidrBlock=10.1.0.0/16",
	"ipv6":        "associationId AssociateSubnetCidrBlock SubnetId Ipv6CidrBlock=2001:db8::/64",
	"second":      "privateIpAddress AssignPrivateIpAddresses NetworkInterfaceId PrivateIpAddress.1=10.0.1.9",
	"second6":     "item AssignIpv6Addresses $ipv6 NetworkInterfaceId Ipv6AddressCount=1",
	"ingress":     "securityGroupRuleId AuthorizeSecurityGroupIngress " + ruleWords,
	"egress":      "securityGroupRuleId AuthorizeSecurityGroupEgress " + ruleWords,
	"attached":    "volumeId AttachVolume VolumeId InstanceId Device",
	"terminated":  "instanceId TerminateInstances InstanceId",
	"placement":   "groupName CreatePlacementGroup GroupName Strategy=spread",
	"default":     "subnetId DescribeSubnets",
	"defaultGone": "return DeleteSubnet SubnetId=$default",
}

const (
	dhcpWords    = "DhcpConfiguration.1.Key=domain-name DhcpConfiguration.1.Value.1=example"
	routeWords   = "$online DestinationCidrBlock GatewayId=$InternetGatewayId"
	ruleWords    = "GroupId IpPermissions.1.IpProtocol=icmp IpPermissions.1.IpRanges.1.CidrIp=10.0.0.0/8"
	diskWords    = " BlockDeviceMapping.1.DeviceName=/dev/sdf BlockDeviceMapping.1.Ebs.VolumeSize=1"
	snapshotWord = " BlockDeviceMapping.1.Ebs.SnapshotId=$SnapshotId"
	dataWords    = " LaunchTemplateData.BlockDeviceMapping.1.DeviceName=/dev/sdf"
)

// furtherParameters has what a request needs beside the parameters that the model requires, or in their place.
var furtherParameters = map[string]string{
	"AssignIpv6Addresses":           "$ipv6 Ipv6Addresses.1=2001:db8::9",
	"AssignPrivateIpAddresses":      "PrivateIpAddress.1=10.0.1.9",
	"AssociateAddress":              "$online AllocationId NetworkInterfaceId",
	"AssociateRouteTable":           "SubnetId",
	"AssociateSubnetCidrBlock":      "Ipv6CidrBlock=2001:db8::/64",
	"AssociateVpcCidrBlock":         "CidrBlock=10.1.0.0/16",
	"AuthorizeSecurityGroupEgress":  ruleWords,
	"AuthorizeSecurityGroupIngress": ruleWords,
	"CancelImportTask":              "ImportTaskId",
	"CopyImage":                     "SourceImageId=$ImageId",

	"CreateDefaultSubnet":         "$defaultGone AvailabilityZone",
	"CreateDhcpOptions":           dhcpWords,
	"CreateImage":                 diskWords,
	"CreateKeyPair":               "KeyType=ed25519",
	"CreateLaunchTemplate":        dataWords,
	"CreateLaunchTemplateVersion": "LaunchTemplateId" + dataWords,
	"CreateNatGateway":            "$online SubnetId AllocationId",
	"CreateNetworkAclEntry":       "RuleNumber=7 CidrBlock=0.0.0.0/0",
	"CreatePlacementGroup":        "GroupName Strategy=spread",
	"CreateRoute":                 routeWords,
	"CreateSubnet":                "CidrBlock",
	"CreateTags":                  "ResourceId.1=$VpcId Tag.1.Key=k",
	"CreateVolume":                "AvailabilityZone Size=1",
	"CreateVpc":                   "CidrBlock",

	"DeleteKeyPair":                "KeyPairId",
	"DeleteLaunchTemplate":         "LaunchTemplateId",
	"DeleteLaunchTemplateVersions": "LaunchTemplateId LaunchTemplateVersion.1=1",
	"DeletePlacementGroup":         "GroupName=$placement",
	"DeleteRoute":                  "$route DestinationCidrBlock",
	"DeleteSecurityGroup":          "GroupId",
	"DeleteTags":                   "ResourceId.1=$VpcId",

	"DescribeImageAttribute":            "Attribute=description",
	"DescribeInstanceAttribute":         "Attribute=userData",
	"DescribeLaunchTemplateVersions":    "LaunchTemplateId",
	"DescribeNetworkInterfaceAttribute": "Attribute=description",
	"DescribeVpcAttribute":              "Attribute=enableDnsSupport",
	"DetachInternetGateway":             "$online VpcId",
	"DetachVolume":                      "VolumeId=$attached InstanceId",
	"DisassociateAddress":               "AssociationId=$public",
	"DisassociateRouteTable":            "AssociationId=$routed",
	"DisassociateSubnetCidrBlock":       "AssociationId=$ipv6",
	"DisassociateVpcCidrBlock":          "AssociationId=$block",
	"GetConsoleOutput":                  "InstanceId=$terminated", // the hosts of the test have no consoles
	"ImportImage":                       "DiskContainer.1.Url=s3://disks/disk",
	"ImportSnapshot":                    "DiskContainer.Url=s3://disks/disk",

	"ModifyImageAttribute":            "OperationType=remove UserGroup.1=all",
	"ModifyInstanceAttribute":         "BlockDeviceMapping.1.DeviceName=/dev/vda",
	"ModifyInstanceMetadataOptions":   "HttpTokens=optional",
	"ModifyLaunchTemplate":            "LaunchTemplateId SetDefaultVersion=1",
	"ModifyNetworkInterfaceAttribute": "Attachment.AttachmentId=$AttachmentId Attachment.DeleteOnTermination=true",
	"ModifySubnetAttribute":           "MapPublicIpOnLaunch.Value=true",
	"ModifyVolume":                    "Size=2",
	"ModifyVpcAttribute":              "EnableDnsHostnames.Value=true",
	"ModifySecurityGroupRules": `SecurityGroupRule.1.SecurityGroupRuleId=$ingress
		SecurityGroupRule.1.SecurityGroupRule.IpProtocol=-1 SecurityGroupRule.1.SecurityGroupRule.CidrIpv4=10.0.0.0/8`,

	"RegisterImage":                "RootDeviceName=/dev/sdf" + diskWords + snapshotWord,
	"ReleaseAddress":               "AllocationId",
	"ReplaceNetworkAclEntry":       "CidrBlock=0.0.0.0/0",
	"ReplaceRoute":                 "$route " + routeWords,
	"ReplaceRouteTableAssociation": "AssociationId=$routed",
	"RevokeSecurityGroupEgress":    "$egress " + ruleWords,
	"RevokeSecurityGroupIngress":   "$ingress " + ruleWords,
	"RunInstances":                 "ImageId NetworkInterface.1.SubnetId=$SubnetId" + diskWords,
	"UnassignIpv6Addresses":        "Ipv6Addresses.1=$second6",
	"UnassignPrivateIpAddresses":   "PrivateIpAddress.1=$second",

	"UpdateSecurityGroupRuleDescriptionsEgress":  "$egress " + ruleWords,
	"UpdateSecurityGroupRuleDescriptionsIngress": "$ingress " + ruleWords,
}

// completeRequests are also valid without their furtherParameters.
var completeRequests = []string{"CreateImage", "CreateKeyPair", "CreateLaunchTemplate",
	"ModifyInstanceMetadataOptions", "ModifyNetworkInterfaceAttribute", "ModifySubnetAttribute", "ModifyVolume",
	"ModifyVpcAttribute"}

// examples is a cloud that makes each example resource at its first use.
type examples struct {
	networked
	values map[string]string
}

func newExamples(t *testing.T) *examples {
	e := &examples{newNetworked(t), maps.Clone(exampleValues)}
	e.values["ImageId"] = e.putImage(func(img *images.Image) { img.ProjectID = e.member.Project })
	key := "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + strings.Repeat("A", 43)
	e.values["PublicKeyMaterial"] = base64.StdEncoding.EncodeToString([]byte(key))
	require.NoError(t, e.o.Objects.CreateBucket(t.Context(), e.member.Caller, "disks", s3.NewBucket{}))
	importing{e.machines}.put("disk", make([]byte, 512))
	return e
}

func (e *examples) value(key string) string {
	if e.values[key] == "" {
		words := strings.Fields(exampleResources[key])
		require.NotEmpty(e.t, words, "no example for %s", key)
		r := trial{e, words[1], e.resolve(words[2:])}.send()
		require.NotEmpty(e.t, r.first(words[0]), r.body)
		e.values[key] = r.first(words[0])
		e.work()
	}
	return e.values[key]
}

func (e *examples) resolve(words []string) map[string]string {
	params := map[string]string{}
	for _, word := range words {
		switch name, value, _ := strings.Cut(word, "="); {
		case name[0] == '$':
			e.value(name[1:])
		case value == "":
			params[name] = e.value(name)
		case value[0] == '$':
			params[name] = e.value(value[1:])
		default:
			params[name] = value
		}
	}
	return params
}

func (e *examples) request(action string, all []parameter) map[string]string {
	params := e.resolve(strings.Fields(furtherParameters[action]))
	for _, p := range all {
		key := strings.TrimSuffix(p.name, ".1")
		switch {
		case p.required && params[p.name] == "":
			params[p.name] = e.value(key)
		case !actions[action].writes && exampleResources[key] != "":
			e.value(key) // so that the filters have something to leave out
		}
	}
	return params
}
