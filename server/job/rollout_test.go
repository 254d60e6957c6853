package job

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// broken returns a service whose only group has another name, and never passes its check.
func broken(autoRevert bool) *api.JobSpec {
	spec := checked(1, "1", "0")
	g := &spec.Groups[0]
	g.Name, g.Checks[0].Port, g.Update.AutoRevert = "www", 81, &autoRevert
	g.Repair = &api.RepairSpec{UnhealthyAfter: "0s"}
	return spec
}

func TestRevertKeepsTheScaleOfADroppedGroup(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(checked(1, "1", "0"))
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 3))
		c.wait()
		c.settle(broken(true))
		c.requireDeployed(3, 3)
	})
}

func TestDroppedGroupIsKeptLikeAnyOther(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(checked(2, "0", "1"))
		c.settle(broken(false))
		require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{Slot: "shop-web-1"}))
		c.pass(5 * time.Second)
		c.requireStates(available, available, jobs.SlotStarting, jobs.SlotUnhealthy)
		c.wait()
		require.Equal(t, []instances.OperationKind{instances.OpBuild, instances.OpSoftReboot}, c.history(1))
		require.Equal(t, []uint64{1, 1, 2}, c.versions())
		c.requireQuiet()
	})
}

func TestDroppedGroupThatNeverRanLetsTheJobSettle(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.stop()
		require.NoError(t, c.submit(alice, shopOf(1)))
		require.NoError(t, c.submit(alice, broken(false)))
		c.lead()
		c.pass(10 * time.Minute)
		c.requireStates(jobs.SlotPending, jobs.SlotUnhealthy)
		require.Equal(t, api.JobDegraded, Status(c.core.Stale(), c.job()))
	})
}

func TestGroupGrowsAlthoughAnEarlierOneHasFailed(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(1, "1", "0")
		spec.Groups = append(spec.Groups, checked(1, "1", "0").Groups[0])
		web, db := &spec.Groups[0], &spec.Groups[1]
		web.After, db.Name, db.Update.AutoRevert = []string{"db"}, "db", new(false)
		c.settle(spec)
		db.Checks[0].Port = 81
		c.settle(spec)
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "web", 2))
		c.pass(time.Minute)
		c.requireStates(jobs.SlotUnhealthy, available, available)
		require.Equal(t, []uint64{2, 1, 1}, c.versions())
	})
}

func TestGroupGetsExtraSlotsWhileItWaitsForAnother(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(1, "0", "1")
		spec.Groups = append(spec.Groups, checked(1, "0", "1").Groups[0])
		web, db := &spec.Groups[0], &spec.Groups[1]
		web.After, db.Name, db.Update.Canary = []string{"db"}, "db", 1
		c.settle(spec)
		db.Image = "next"
		c.settle(spec)
		require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{Slot: "shop-web-0"}))
		c.pass(2 * time.Minute)
		require.Contains(t, c.history(2), instances.OpSoftReboot)
	})
}

func TestSlotThatReturnsAfterADeploymentGetsItsVersion(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(2)
		c.settle(spec)
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 1))
		spec.Groups[0].Tags = []string{"new"}
		c.run(spec)
		require.Equal(t, jobs.DeploymentSuccessful, c.deployment().Status)
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 2))
		c.pass(time.Second) // for one turn the slot is available with its old version
		c.wait()
		c.requireDeployed(2, 2)
	})
}

func TestVersionIsNotStableBeforeAReplacedSlotHasRunIt(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(1, "1", "0")
		c.settle(spec)
		require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{Replace: true}))
		c.pass(time.Second)
		spec.Groups[0].Metadata = map[string]string{"fake_check": "fail"}
		c.settle(spec)
		c.requireDeployed(3, 1)
	})
}

func TestUnhealthyCanaryCannotBePromoted(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(2, "1", "1")
		spec.Groups[0].Update.Canary = 1
		c.settle(spec)
		spec.Groups[0].Image = "next"
		c.settle(spec)
		canary := c.instance(2).ID
		c.sick[canary] = true
		c.pass(time.Minute)
		require.Equal(t, structs.KindConflict, structs.KindOf(c.Order(c.ctx, alice, "shop", jobs.Promote, 0)))
		c.sick[canary] = false
		c.pass(time.Minute)
		c.order(jobs.Promote)
		c.requireDeployed(2, 2)
	})
}

func TestRevertAfterAFailedResizeKeepsTheInstance(t *testing.T) {
	for _, before := range []string{"resize", "replace"} {
		t.Run(before, func(t *testing.T) {
			inCloud(t, func(t *testing.T, c *cloud) {
				spec := checked(1, "1", "0")
				spec.Groups[0].Update.Allow = before
				c.settle(spec)
				first := c.instance(0).ID
				c.fail = func(op *instances.Operation) string {
					fails := op.Kind == instances.OpResize && op.Status == instances.OpRunning
					return map[bool]string{true: "no"}[fails]
				}
				spec.Groups[0].Flavor, spec.Groups[0].Update.Allow = "m1.large", "resize"
				c.settle(spec)
				c.requireDeployed(3, 1)
				require.Equal(t, first, c.instance(0).ID)
			})
		})
	}
}
