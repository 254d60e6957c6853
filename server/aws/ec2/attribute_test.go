package ec2

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

func TestAmbiguousRequestsAreRefused(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	id := c.running("NetworkInterface.1.DeviceIndex", "0", "NetworkInterface.1.SubnetId", s.public,
		"NetworkInterface.2.DeviceIndex", "1", "NetworkInterface.2.SubnetId", s.private)
	group := c.do("CreateSecurityGroup", "GroupName", "g", "GroupDescription", "g", "VpcId", s.vpc).first("groupId")
	c.no("InvalidInstanceID", "ModifyInstanceAttribute", "InstanceId", id, "GroupId.1", group)
	c.no("InvalidInstanceID", "ModifyInstanceAttribute", "InstanceId", id, "SourceDestCheck.Value", "false")

	authorize := "AuthorizeSecurityGroupIngress IpPermissions.1.IpProtocol -1 GroupId " + group + " "
	instance := "ModifyInstanceAttribute InstanceId " + id
	image := "ModifyImageAttribute ImageId " + c.putImage(func(img *images.Image) { img.ProjectID = c.member.Project })
	for _, line := range []string{
		instance + " Attribute disableApiTermination Value false DisableApiTermination.Value true",
		instance + " Attribute userData DisableApiTermination.Value true",
		instance + " Value false DisableApiTermination.Value true",
		image + " Attribute description Value a Description.Value b",
		image + " Attribute description Value a OperationType remove UserGroup.1 all",
		image + " LaunchPermission.Add.1.Group all LaunchPermission.Remove.1.Group all",
		"DeleteSecurityGroup GroupName other GroupId " + group,
		"DeleteKeyPair KeyName other KeyPairId " + c.key("k"),
		"CreateVolume Size 1 AvailabilityZone nova AvailabilityZoneId other",
		"DeleteSecurityGroup Action DescribeSecurityGroups GroupId " + group,
		"ReleaseAddress PublicIp 198.51.100.9 AllocationId eipalloc-00000001",
		"CreateRoute DestinationCidrBlock 0.0.0.0/0 GatewayId local InstanceId " + id + " RouteTableId " + s.table,
		authorize + "IpPermissions.1.IpRanges.1.CidrIp 10.0.0.0/8 IpPermissions.1.IpRanges.1.CidrIpv6 ::/0",
		authorize + "IpPermissions.1.Groups.1.GroupName default IpPermissions.1.Groups.1.VpcId vpc-00000001",
		"UpdateSecurityGroupRuleDescriptionsEgress IpPermissions.1.IpProtocol -1 GroupId " + group +
			" IpPermissions.1.IpRanges.1.CidrIp 0.0.0.0/0 IpPermissions.1.IpRanges.1.Description a" +
			" IpPermissions.1.IpRanges.2.CidrIp 0.0.0.0/0 IpPermissions.1.IpRanges.2.Description b",
	} {
		words := strings.Fields(line)
		c.no("InvalidParameterCombination", words[0], words[1:]...)
	}
	c.do("ModifyInstanceAttribute", "InstanceId", id, "Attribute", "disableApiStop", "Value", "true",
		"DisableApiStop.Value", "true")
}

func TestEmptyAndRepeatedChangesSucceed(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	id := c.running("SubnetId", s.public)
	instance := c.do("DescribeInstances")
	c.do("ModifyVpcAttribute", "VpcId", s.vpc)
	c.do("ModifySubnetAttribute", "SubnetId", s.public)
	c.do("ModifyInstanceMetadataOptions", "InstanceId", id)
	c.do("ModifyNetworkInterfaceAttribute", "NetworkInterfaceId", instance.first("networkInterfaceId"))
	c.do("ModifyVolume", "VolumeId", c.availableVolume("Size", "1"))
	c.do("ModifyImageAttribute", "ImageId", c.putImage(func(img *images.Image) { img.ProjectID = c.member.Project }),
		"Attribute", "description", "Description.Value", "a", "OperationType", "remove", "UserGroup.1", "all")

	devices := func(values ...string) []string {
		pairs := []string{"InstanceId", id}
		for i, value := range values {
			item := fmt.Sprintf("BlockDeviceMapping.%d.", i+1)
			pairs = append(pairs, item+"DeviceName", instance.first("deviceName"),
				item+"Ebs.DeleteOnTermination", value)
		}
		return pairs
	}
	c.do("ModifyInstanceAttribute", devices("false", "false")...)
	c.no("InvalidParameterCombination", "ModifyInstanceAttribute", devices("false", "true")...)

	group := instance.first("groupId")
	rule := c.do("AuthorizeSecurityGroupIngress", "GroupId", group, "IpProtocol", "-1", "CidrIp", "10.0.0.0/8")
	rules := func(blocks ...string) []string {
		pairs := []string{"GroupId", group}
		for i, block := range blocks {
			item := fmt.Sprintf("SecurityGroupRule.%d.SecurityGroupRule", i+1)
			pairs = append(pairs, item+"Id", rule.first("securityGroupRuleId"), item+".IpProtocol", "-1",
				item+".CidrIpv4", block)
		}
		return pairs
	}
	c.do("ModifySecurityGroupRules", rules("10.1.0.0/16", "10.1.0.0/16")...)
	c.no("InvalidParameterCombination", "ModifySecurityGroupRules", rules("10.1.0.0/16", "10.2.0.0/16")...)
}

func TestRequestsAreNotDoneInPart(t *testing.T) {
	c := newNetworked(t)
	c.do("CreateLaunchTemplate", "LaunchTemplateName", "web")
	id := c.running("LaunchTemplate.LaunchTemplateName", "web")
	c.no("InvalidParameterValue", "DeleteTags", "ResourceId.1", id, "Tag.1.Key", "aws:ec2launchtemplate:id")
	c.no("InvalidParameterValue", "ModifyInstanceAttribute", "InstanceId", id, "GroupId", "")
	c.no("InvalidParameterValue", "RegisterImage", tagPairs("snapshot", "k", "v")...)
	c.no("InvalidInstanceID.NotFound", "MonitorInstances", "InstanceId.1", id, "InstanceId.2", "i-0000ffff")
	for range 2 {
		_, err := c.o.Compute.CreateServerGroup(t.Context(), c.member.Caller,
			compute.ServerGroupSpec{Name: "twin", Policy: instances.PolicyAntiAffinity})
		require.NoError(t, err)
	}
	c.no("InvalidParameterValue", "DeletePlacementGroup", "GroupName", "twin")
}

func TestValuesThatHoldCanBeWritten(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	id := c.running("SubnetId", s.public, "UserData", "YQ==", "CreditSpecification.CpuCredits", "standard",
		"CpuOptions.CoreCount", "1", "CpuOptions.ThreadsPerCore", "1")
	before := c.do("DescribeInstances")
	eni := before.first("networkInterfaceId")
	for name := range new(instanceAttributes).isSet() {
		r := c.do("DescribeInstanceAttribute", "InstanceId", id, "Attribute", name)
		pairs, structured := map[string][]string{
			"groupSet":       {"GroupId.1", r.first("groupId")},
			"enclaveOptions": {"EnclaveOptions.Enabled", r.first("enabled")},
			"blockDeviceMapping": {"BlockDeviceMapping.1.DeviceName", r.first("deviceName"),
				"BlockDeviceMapping.1.Ebs.DeleteOnTermination", r.first("deleteOnTermination")},
		}[name]
		if !structured {
			pairs = []string{"Attribute", name, "Value", r.first("value")}
		}
		c.do("ModifyInstanceAttribute", append(pairs, "InstanceId", id)...)
	}
	c.no("UnsupportedOperation", "ModifyInstanceAttribute", "InstanceId", id, "Kernel.Value", "aki-00000001")
	c.no("UnsupportedOperation", "RunInstances", c.runPairs("CpuOptions.CoreCount", "2")...)
	c.do("ModifyNetworkInterfaceAttribute", "NetworkInterfaceId", eni, "AssociatePublicIpAddress", "false")
	c.do("AssignPrivateIpAddresses", "NetworkInterfaceId", eni, "PrivateIpAddress.1", before.first("privateIpAddress"))
	_, was, _ := strings.Cut(before.body, "</requestId>")
	require.Contains(t, c.do("DescribeInstances").body, was)

	route := func(destination string, target ...string) []string {
		return append(target, "RouteTableId", s.table, "DestinationCidrBlock", destination)
	}
	c.do("ReplaceRoute", route("10.0.0.0/16", "LocalTarget", "true")...)
	c.no("InvalidParameterValue", "ReplaceRoute", route("0.0.0.0/0", "LocalTarget", "true")...)
	c.no("InvalidParameterValue", "DeleteRoute", route("10.0.0.0/16")...)
	c.no("InvalidRoute.NotFound", "DeleteRoute", route("10.0.7.0/24")...)
	c.do("CreateRoute", route("192.168.0.0/16", "InstanceId", id, "NetworkInterfaceId", eni)...)
}

// AWS refuses these, but a release has carried them out.
func TestLenientRequestsKeepWorking(t *testing.T) {
	c := newNetworked(t)
	c.do("CreateSecurityGroup", "GroupName", "a<b>", "GroupDescription", "a<b>")
	c.do("CreateLaunchTemplate", "LaunchTemplateName", "web", "LaunchTemplateData.ImageId", "moon")
	eni := c.do("CreateNetworkInterface", "SubnetId", c.newStack().public).first("networkInterfaceId")
	c.running("NetworkInterface.1.NetworkInterfaceId", eni, "NetworkInterface.1.DeleteOnTermination", "true")
}

func TestMonitoringReadsBack(t *testing.T) {
	c := newNetworked(t)
	first, second := c.running("Monitoring.Enabled", "true"), c.running("ClientToken", "kept")
	monitored := []string{"Filter.1.Name", "monitoring-state", "Filter.1.Value.1", "enabled"}
	require.Equal(t, []string{first}, c.do("DescribeInstances", monitored...).all("instanceId"))
	c.do("UnmonitorInstances", "InstanceId.1", first)
	c.do("MonitorInstances", "InstanceId.1", second)
	require.Equal(t, []string{"kept"}, c.do("DescribeInstances", monitored...).all("clientToken"))
}

func TestFiltersOfAbsentValues(t *testing.T) {
	c := newNetworked(t)
	c.running()
	for filter, want := range map[[2]string]int{{"outpost-arn", "*"}: 0, {"key-name", "*"}: 0, {"key-name", ""}: 1,
		{"operator.managed", "false"}: 1, {"operator.managed", "true"}: 0,
		{"network-interface.addresses.association.public-ip", "198.*"}: 1} {
		r := c.do("DescribeInstances", "Filter.1.Name", filter[0], "Filter.1.Value.1", filter[1])
		require.Len(t, r.all("instanceId"), want, filter)
	}
}

func TestElasticIPLeavesAnUnassignedAddress(t *testing.T) {
	c := newNetworked(t)
	eni := c.do("CreateNetworkInterface", "SubnetId", c.newStack().public).first("networkInterfaceId")
	c.do("AssignPrivateIpAddresses", "NetworkInterfaceId", eni, "PrivateIpAddress.1", "10.0.1.50")
	c.do("AssociateAddress", "AllocationId", c.do("AllocateAddress").first("allocationId"),
		"NetworkInterfaceId", eni, "PrivateIpAddress", "10.0.1.50")
	c.do("UnassignPrivateIpAddresses", "NetworkInterfaceId", eni, "PrivateIpAddress.1", "10.0.1.50")
	require.Empty(t, c.do("DescribeAddresses").first("associationId"))
}

func TestInstanceKeepsTheMinimumMemoryOfItsImage(t *testing.T) {
	c := newMachines(t)
	c.ami = c.putImage(func(img *images.Image) { img.ProjectID, img.MinMemoryMiB = c.member.Project, 1024 })
	ins := c.stored(c.running("InstanceType", "m1.large"))
	c.ok(c.member, "DeregisterImage", "ImageId", c.ami)
	require.True(t, ins.Flavor.RootOnVolume)
	require.EqualValues(t, 1024, ins.ImageMinMemory)
	require.ErrorContains(t, c.o.Compute.Resize(t.Context(), c.member.Caller, ins.ID, "m1.small", ""),
		"memory is too small")
}
