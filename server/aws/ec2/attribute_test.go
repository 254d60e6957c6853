package ec2

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
)

func TestAmbiguousAndEmptyRequestsAreRefused(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	id := c.running("NetworkInterface.1.DeviceIndex", "0", "NetworkInterface.1.SubnetId", s.public,
		"NetworkInterface.2.DeviceIndex", "1", "NetworkInterface.2.SubnetId", s.private)
	group := c.do("CreateSecurityGroup", "GroupName", "g", "GroupDescription", "g", "VpcId", s.vpc).first("groupId")
	c.no("InvalidInstanceID", "ModifyInstanceAttribute", "InstanceId", id, "GroupId.1", group)
	c.no("InvalidInstanceID", "ModifyInstanceAttribute", "InstanceId", id, "SourceDestCheck.Value", "false")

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
		"ModifyVpcAttribute VpcId " + s.vpc,
		"ModifySubnetAttribute SubnetId " + s.public,
		"ModifyInstanceMetadataOptions InstanceId " + id,
		"ModifyVolume VolumeId " + c.availableVolume("Size", "1"),
	} {
		words := strings.Fields(line)
		c.no("InvalidParameterCombination", words[0], words[1:]...)
	}
	c.do("ModifyInstanceAttribute", "InstanceId", id, "Attribute", "disableApiStop", "Value", "true",
		"DisableApiStop.Value", "true")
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
