package maintenance

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

func TestDrainMovesAnAffinityGroupTogether(t *testing.T) {
	inCloud(t, []int64{8, 8, 8}, func(t *testing.T, c *cloud) {
		c.fill("h1", "i", 3, c.inGroup(instances.PolicyAffinity))
		c.do(c.compute.Stop, "i2")
		c.lead(c.KeepDrains)
		c.drain(DrainSpec{Parallel: 3})
		c.pass(10 * time.Second)
		c.requireDrain(moves.DrainComplete)
		require.Len(t, c.on(c.instance("i1").HostID), 3)
	})
}

func TestDrainDoesNotSplitAnAffinityGroupForLackOfRoom(t *testing.T) {
	inCloud(t, []int64{16, 5, 5}, func(t *testing.T, c *cloud) {
		together := c.inGroup(instances.PolicyAffinity)
		c.create("a", 4, "h1", together)
		c.create("b", 4, "h1", together)
		c.lead(c.KeepDrains)
		c.drain(DrainSpec{})
		c.pass(10 * time.Second)
		c.requireDrain(moves.DrainIncomplete)
		require.Len(t, c.on("h1"), 2)
		require.Contains(t, c.reason("a"), "no room for all members")
	})
}

func TestAffinityGroupFollowsItsFirstEvacuation(t *testing.T) {
	for name, first := range map[string]compute.EvacuateSpec{"scheduled": {}, "forced": {Host: "h3", Force: true}} {
		t.Run(name, func(t *testing.T) {
			inCloud(t, []int64{8, 8, 8}, func(t *testing.T, c *cloud) {
				c.fill("h1", "i", 2, c.inGroup(instances.PolicyAffinity))
				c.loseHost("h1")
				c.setHost("h1", func(h *instances.Host) { h.ForcedDown = true })
				require.NoError(t, c.compute.Evacuate(ctx, root, "i1", first))
				c.settle()
				require.NoError(t, c.compute.Evacuate(ctx, root, "i2", compute.EvacuateSpec{}))
				c.settle()
				require.Empty(t, c.on("h1"))
				require.Len(t, c.on(c.instance("i1").HostID), 2)
			})
		})
	}
}
