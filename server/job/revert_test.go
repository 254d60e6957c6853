package job

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

var bad = map[string]string{"fake_check": "fail"}

// withDatabase returns a service with the groups db and web.
func withDatabase(count int) (spec *api.JobSpec, db, web *api.GroupSpec) {
	spec = checked(count, "1", "0")
	spec.Groups = append(spec.Groups, checked(count, "1", "0").Groups[0])
	spec.Groups[0].Name = "db"
	return spec, &spec.Groups[0], &spec.Groups[1]
}

func (c *cloud) floatingIPs() (ids []structs.FloatingIPID) {
	for _, s := range c.slots() {
		for f := range networks.PortFloatingIPs(c.core.Stale(), s.Ports[0]) {
			ids = append(ids, f.ID)
		}
	}
	return ids
}

// attachVolume gives the instance of a slot a volume that its job does not know.
func (c *cloud) attachVolume(index int) string {
	v, err := c.Compute.Volumes.CreateVolume(c.ctx, alice, compute.VolumeSpec{SizeGiB: 1})
	require.NoError(c.t, err)
	c.pass(time.Second)
	_, err = c.Compute.AttachVolume(c.ctx, alice, c.instance(index).ID, compute.AttachmentSpec{VolumeID: v.ID}, false)
	require.NoError(c.t, err)
	c.pass(time.Second)
	return v.ID
}

func (c *cloud) drift(index int) []string { return Drift(c.core.Stale(), c.job(), c.slots()[index]) }

func TestRevertKeepsAGrownDiskAndWhatUsersHaveAdded(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec, db, web := withDatabase(1)
		web.After = []string{"db"}
		c.settle(spec)
		first := c.instance(0).ID
		db.Flavor, db.Tags = "m1.large", []string{"new"}
		web.Metadata = bad
		c.run(spec)
		c.pass(time.Minute)
		added := c.attachVolume(0)
		require.NoError(t, c.Compute.Rebuild(c.ctx, alice, c.instance(1).ID, compute.RebuildSpec{ImageID: nextID}))
		c.wait()
		require.Equal(t, jobs.DeploymentSuccessful, c.deployment().Status)
		require.Equal(t, []uint64{3, 3}, c.versions())
		c.requireUntouched(0, first)
		require.Equal(t, []string{"flavor", "attachments"}, c.drift(0))
		require.Equal(t, []string{"image"}, c.drift(1))
		c.requireQuiet()

		db.Flavor, db.Tags = "m1.small", nil
		require.Equal(t, []string{"shop-db-0: volume " + added + " is detached",
			"shop-db-0: local disks are lost (replace for flavor, attachments)"}, c.plan(alice, spec).Groups[0].Losses)
	})
}

func TestRevertToADeletedImageKeepsTheCanary(t *testing.T) {
	for _, replaces := range []bool{false, true} {
		t.Run(fmt.Sprint(replaces), func(t *testing.T) {
			inCloud(t, func(t *testing.T, c *cloud) {
				spec := checked(2, "1", "0")
				g := &spec.Groups[0]
				g.Update.Canary = 1
				c.settle(spec)
				g.Image, g.ConfigDrive = "next", replaces
				c.settle(spec)
				canary, history := c.instance(1).ID, c.history(1)
				c.deleteImage(diskID)
				require.Equal(t, []string{"group web of version 1 cannot be built: Can not find requested image"},
					c.warnings())
				c.order(jobs.Fail)
				c.requireStates(available, available)
				require.Equal(t, canary, c.instance(1).ID)
				require.Equal(t, history, c.history(1))
				require.Contains(t, c.deployment().Reason, "Can not find requested image")
			})
		})
	}
}

func TestSlotsAndAddressesGoOnlyAfterASuccess(t *testing.T) {
	for _, count := range []int{1, 2} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			inCloud(t, func(t *testing.T, c *cloud) {
				c.addPublic()
				spec := checked(4, "1", "0")
				g := &spec.Groups[0]
				g.Update.Canary, g.Networks[0].FloatingIP = 1, "public"
				c.settle(spec)
				addresses, last := c.floatingIPs(), c.instance(3).ID
				g.Count, g.UserData = &count, "new"
				g.Networks[0].FloatingIP = ""
				require.Equal(t, 4-count, c.plan(alice, spec).Groups[0].Remove)
				c.settle(spec)
				c.order(jobs.Fail)
				c.requireDeployed(3, 4)
				c.requireUntouched(3, last)
				require.Equal(t, addresses, c.floatingIPs())

				c.settle(spec)
				c.order(jobs.Promote)
				c.requireDeployed(4, count)
				require.Empty(t, c.floatingIPs())
			})
		})
	}
}

func TestRevertKeepsAScaling(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(2, "1", "0")
		c.settle(spec)
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 5))
		c.wait()
		spec.Groups[0].Count, spec.Groups[0].Metadata = new(6), bad
		c.settle(spec)
		c.requireDeployed(3, 5)

		c.run(spec)
		spec.Groups[0].Count = new(1)
		c.run(spec)
		require.NoError(t, c.Revert(c.ctx, alice, "shop", api.RevertRequest{}))
		c.wait()
		c.requireDeployed(6, 5)

		c.run(spec)
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 7))
		c.wait()
		c.requireDeployed(8, 7)
	})
}

func TestRevertKeepsAGroupFromBeforeTheFailedDeployment(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(checked(1, "1", "0"))
		spec, _, web := withDatabase(1)
		web.Metadata, web.Update.AutoRevert = bad, new(false)
		c.settle(spec)
		database := c.instance(0).ID
		web.Update.AutoRevert = nil
		c.settle(spec)
		require.True(t, c.deployment().Reverts)
		c.requireUntouched(0, database)
		c.settle(checked(1, "1", "0"))
		c.requireDeployed(4, 1)
	})
}

func TestRevertKeepsADiskFromBeforeTheFailedDeployment(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec, db, web := withDatabase(1)
		c.settle(spec)
		db.Image = "next"
		web.Metadata, web.Update.AutoRevert = bad, new(false)
		c.settle(spec)
		history := c.history(0)
		web.Update.AutoRevert = nil
		c.settle(spec)
		require.Equal(t, []uint64{4, 4}, c.versions())
		require.Equal(t, history, c.history(0))
	})
}

func TestOnlyAPromotionEndsTheWaitOfACanary(t *testing.T) {
	scale := func(n int) func(*cloud) {
		return func(c *cloud) { require.NoError(c.t, c.Scale(c.ctx, alice, "shop", "", n)) }
	}
	for name, tc := range map[string]struct {
		act  func(*cloud)
		want []uint64
	}{
		"one":     {scale(1), []uint64{1}},
		"none":    {scale(0), nil},
		"more":    {scale(3), []uint64{1, 2, 1}},
		"replace": {(*cloud).replaceAll, []uint64{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			inCloud(t, func(t *testing.T, c *cloud) {
				spec := checked(2, "1", "0")
				spec.Groups[0].Update.Canary = 1
				c.settle(spec)
				spec.Groups[0].UserData = "new"
				c.settle(spec)
				tc.act(c)
				c.pass(5 * time.Minute)
				require.Equal(t, tc.want, c.versions())
				require.Equal(t, jobs.DeploymentWaiting, c.deployment().Status)
				c.order(jobs.Promote)
				require.Equal(t, jobs.DeploymentSuccessful, c.deployment().Status)
				require.NotContains(t, c.versions(), uint64(1))
			})
		})
	}
}

func TestPromotionWaitsForTheCanariesOfAllGroups(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec, db, web := withDatabase(2)
		db.Update = &api.UpdateSpec{Canary: 1, AutoPromote: true}
		web.Update = db.Update
		c.settle(spec)
		first := c.instance(0).ID
		db.UserData, web.UserData = "new", "new"
		web.Metadata = bad
		c.settle(spec)
		c.requireDeployed(3, 4)
		c.requireUntouched(0, first)
		web.Metadata = nil
		c.settle(spec)
		c.requireDeployed(4, 4)
	})
}

func TestChangeInPlaceGoesSlotBySlot(t *testing.T) {
	for name, change := range map[string]func(*api.GroupSpec){
		"metadata": func(g *api.GroupSpec) { g.Metadata = bad },
		"check":    func(g *api.GroupSpec) { g.Checks[0].Port = 81 },
	} {
		t.Run(name, func(t *testing.T) {
			inCloud(t, func(t *testing.T, c *cloud) {
				spec := checked(4, "1", "0")
				c.settle(spec)
				change(&spec.Groups[0])
				c.run(spec)
				c.pass(4 * time.Minute)
				c.requireStates(available, available, available, jobs.SlotUnhealthy)
				c.wait()
				c.requireDeployed(3, 4)
			})
		})
	}
}

func TestRevertOfAFloatingIPDetachesNothing(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.addPublic()
		spec := checked(2, "1", "0")
		g := &spec.Groups[0]
		g.Update.Canary = 1
		c.settle(spec)
		g.Networks[0].FloatingIP = "public"
		c.settle(spec)
		c.attachVolume(0)
		c.order(jobs.Fail)
		c.pass(time.Minute)
		require.NotContains(t, c.history(0), instances.OpDetachVolume)
	})
}

func TestCanaryIsNotReplacedAfterAFailedResize(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(2, "1", "0")
		spec.Groups[0].Update.Canary = 1
		c.settle(spec)
		first := c.instance(1).ID
		spec.Groups[0].Flavor = "m1.large"
		c.fail = func(op *instances.Operation) string {
			if op.Kind == instances.OpResize && op.Status == instances.OpRunning {
				return "no"
			}
			return ""
		}
		c.settle(spec)
		require.Equal(t, first, c.instance(1).ID)
	})
}

func TestRevertKeepsTheCountOfAStoppedJob(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(checked(4, "1", "0"))
		c.stopAndWait(api.StopOptions{})
		spec := checked(1, "1", "0")
		spec.Groups[0].Metadata = bad
		c.settle(spec)
		c.settle(checked(4, "1", "0"))
		require.Equal(t, 4, len(c.slots()))
	})
}

func TestSurplusSlotsKeepTheBudget(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(4, "1", "0")
		g := &spec.Groups[0]
		g.Update.Canary = 1
		c.settle(spec)
		g.Count, g.UserData = new(1), "new"
		c.settle(spec)
		require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{}))
		c.pass(3 * time.Second)
		c.requireStates(available, available, available, jobs.SlotChanging)
	})
}

func TestCountIsKeptIfTheFirstSuccessOvertakesASubmission(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(checked(2, "1", "0"))
		spec := checked(1, "1", "0")
		spec.Groups[0].Metadata = bad
		sub, err := c.prepare(c.ctx, alice, c.core.Stale(), spec)
		require.NoError(t, err)
		c.wait()
		require.NoError(t, c.put(c.ctx, sub.old, sub.request()))
		c.wait()
		c.requireDeployed(3, 2)
	})
}

func TestRevertWithdrawsAReplacementThatAUserHasDelayed(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(1, "1", "0")
		c.settle(spec)
		first := c.instance(0).ID
		spec.Groups[0].ConfigDrive = true
		require.NoError(t, c.submit(alice, spec))
		time.Sleep(time.Second) // in a bubble; hosts do nothing meanwhile
		c.requireStates(jobs.SlotChanging)
		require.NoError(t, c.Compute.Rebuild(c.ctx, alice, first, compute.RebuildSpec{ImageID: nextID}))
		c.order(jobs.Fail)
		c.pass(time.Minute)
		c.requireStates(available)
		require.Equal(t, first, c.instance(0).ID)
	})
}
