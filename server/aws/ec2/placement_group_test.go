package ec2

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSpreadGroupUsesDifferentHosts(t *testing.T) {
	c := newMachines(t)
	group := []string{"GroupName", "apart", "Strategy", "spread"}
	c.refused("UnsupportedOperation", c.member, "CreatePlacementGroup", append(group, "SpreadLevel", "rack")...)
	c.ok(c.member, "CreatePlacementGroup", group...)
	c.refused("InvalidPlacementGroup.Duplicate", c.member, "CreatePlacementGroup", group...)
	first, second := c.running("Placement.GroupName", "apart"), c.running("Placement.GroupName", "apart")
	require.NotEqual(t, c.stored(first).HostID, c.stored(second).HostID)
	r := c.ok(c.member, "DescribeInstances", "InstanceId.1", c.running("Placement.GroupName", "apart"))
	require.Contains(t, r.body, "<code>Server.InsufficientInstanceCapacity</code>")
	require.Contains(t, r.body, "<name>terminated</name>")
	c.refused("InvalidPlacementGroup.InUse", c.member, "DeletePlacementGroup", "GroupName", "apart")
	c.ok(c.member, "TerminateInstances", "InstanceId.1", first, "InstanceId.2", second)
	c.work()
	c.ok(c.member, "DeletePlacementGroup", "GroupName", "apart")
}
