package ec2

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func TestAutomaticPublicAddress(t *testing.T) {
	c := newNetworked(t)
	id := c.running()
	public := func() string { return c.do("DescribeInstances", "InstanceId.1", id).first("ipAddress") }
	floating := func() int { return len(rows[networks.FloatingIP](c, "floating_ips")) }
	require.NotEmpty(t, public())
	require.Empty(t, c.do("DescribeAddresses").all("publicIp"))
	c.no("InvalidAddress.NotFound", "ReleaseAddress", "PublicIp", public())

	ins := c.stored(id).ID // in any API
	require.NoError(t, c.o.Compute.Stop(t.Context(), c.member.Caller, ins))
	c.work()
	require.Zero(t, floating())
	require.NoError(t, c.o.Compute.Start(t.Context(), c.member.Caller, ins))
	c.work()
	require.NotEmpty(t, public())

	elastic := c.do("AllocateAddress").first("publicIp")
	c.do("AssociateAddress", "PublicIp", elastic, "InstanceId", id)
	for _, action := range []string{"StopInstances", "StartInstances"} {
		c.do(action, "InstanceId.1", id)
		c.work()
		require.Equal(t, []any{elastic, 1}, []any{public(), floating()})
	}
	c.do("DisassociateAddress", "PublicIp", elastic)
	require.NotContains(t, []string{"", elastic}, public())

	// Without quota an instance starts without its address, and none is launched.
	c.do("StopInstances", "InstanceId.1", id)
	c.work()
	_, err := c.o.Network.SetQuota(t.Context(), c.admin.Caller, c.member.Project,
		map[string]int64{networks.QuotaFloatingIP: 1}, true)
	require.NoError(t, err)
	c.do("StartInstances", "InstanceId.1", id)
	c.work()
	c.wantState("running", id)
	require.Empty(t, public())
	c.no("AddressLimitExceeded", "RunInstances", c.runPairs()...)
	c.do("ReleaseAddress", "PublicIp", elastic)
	for _, one := range []string{c.running(), id} {
		require.NoError(t, c.o.Compute.Delete(t.Context(), c.member.Caller, c.stored(one).ID))
	}
	c.work()
	require.Zero(t, floating())
	require.Empty(t, rows[ec2s.PublicAddress](c, "ec2_public_addresses"))
}

// Terraform does not wait for the gateway before it launches an instance.
func TestPublicAddressComesWithTheGateway(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	attachment := []string{"InternetGatewayId", s.igw, "VpcId", s.vpc}
	c.do("DetachInternetGateway", attachment...)
	c.running("SubnetId", s.public)
	c.running("NetworkInterface.1.SubnetId", s.public, "NetworkInterface.1.AssociatePublicIpAddress", "true")
	c.no("Gateway.NotAttached", "AssociateAddress", "AllocationId", c.do("AllocateAddress").first("allocationId"),
		"NetworkInterfaceId", c.do("DescribeNetworkInterfaces").first("networkInterfaceId"))
	c.do("AttachInternetGateway", attachment...)
	require.Len(t, c.do("DescribeInstances").all("ipAddress"), 1)
}

func TestInterfacesOfNewInstances(t *testing.T) {
	c := newNetworked(t)
	s := c.newStack()
	kept := c.do("CreateNetworkInterface", "SubnetId", s.private).first("networkInterfaceId")
	for code, all := range map[string][][]string{
		"InvalidParameterCombination": {{"SubnetId", s.public, "NetworkInterface.1.NetworkInterfaceId", kept},
			{"NetworkInterface.1.NetworkInterfaceId", kept, "NetworkInterface.1.AssociatePublicIpAddress", "true"}},
		"InvalidParameterValue": {{"NetworkInterface.1.DeviceIndex", "1"},
			{"SubnetId", s.public, "PrivateIpAddress", "10.0.2.9"},
			{"SubnetId", s.public, "Placement.AvailabilityZone", "other"}},
		"InvalidIPAddress.InUse": {{"SubnetId", s.private, "PrivateIpAddress", "10.0.2.4"}},
		"InvalidGroup.NotFound":  {{"SubnetId", s.public, "SecurityGroup.1", "none"}},
	} {
		for _, pairs := range all {
			c.no(code, "RunInstances", c.runPairs(pairs...)...)
		}
	}
	id := c.running("NetworkInterface.1.DeviceIndex", "3", "NetworkInterface.1.NetworkInterfaceId", kept,
		"NetworkInterface.2.SubnetId", s.public, "NetworkInterface.2.PrivateIpAddress", "10.0.1.9",
		"NetworkInterface.2.SecondaryPrivateIpAddressCount", "2", "NetworkInterface.2.Description", "first",
		"TagSpecification.1.ResourceType", "network-interface", "TagSpecification.1.Tag.1.Key", "k")
	r := c.do("DescribeInstances", "Filter.1.Name", "network-interface.attachment.device-index", "Filter.1.Value.1",
		"3",
		"Filter.2.Name", "instance.group-name", "Filter.2.Value.1", "default")
	require.Equal(t, []string{"0", "3"}, r.all("deviceIndex"))
	require.Equal(t, []string{s.public, "10.0.1.9", "first"}, []string{r.first("subnetId"), r.first("privateIpAddress"),
		r.first("description")})
	require.Len(t, r.all("primary"), 4)
	require.Len(t, c.do("DescribeTags").all("key"), 1)
	require.Empty(t, c.do("DescribeInstances", "Filter.1.Name", "tag-key", "Filter.1.Value.1", "k").all("instanceId"))
	c.no("OperationNotPermitted", "DetachNetworkInterface", "AttachmentId", r.first("attachmentId"))
	c.no("InvalidNetworkInterface.InUse", "DeleteNetworkInterface", "NetworkInterfaceId", kept)
	c.do("TerminateInstances", "InstanceId.1", id)
	c.work()
	require.Equal(t, []string{kept}, c.do("DescribeNetworkInterfaces").all("networkInterfaceId"))
}
