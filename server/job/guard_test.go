package job

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func (c *cloud) deleteImage(id structs.ImageID) {
	propose(c, images.ImageDelete, &images.ImageDeleteRequest{ID: id})
}

func (c *cloud) warnings() []string { return c.Warnings(c.ctx, c.core.Stale(), c.job()) }

func (c *cloud) replaceAll() {
	require.NoError(c.t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{Replace: true}))
}

func (c *cloud) removeUser(id structs.UserID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.users, id)
}

// requireUntouched fails unless a slot has an instance whose guest was never stopped.
func (c *cloud) requireUntouched(index int, id structs.InstanceID) {
	require.Equal(c.t, id, c.slots()[index].InstanceID)
	require.NotContains(c.t, c.history(index), instances.OpStop)
	require.Equal(c.t, instances.PowerRunning, c.instance(index).Power)
}

func TestGuestStaysUntilItsSuccessorIsPossible(t *testing.T) {
	obstacles := map[string]func(*cloud){
		"image":          func(c *cloud) { c.deleteImage(diskID) },
		"Flavor":         func(c *cloud) { propose(c, instances.FlavorDelete, &instances.FlavorDeleteRequest{ID: "1"}) },
		"Quota exceeded": func(c *cloud) { c.setQuota(map[string]int64{"instances": 0}) },
		"take over":      func(c *cloud) { c.removeUser("alice") },
		"fits on none": func(c *cloud) {
			for h := range instances.Hosts(c.core.Stale()) {
				propose(c, commands.HostAdmin, &instances.HostAdminRequest{HostID: h.ID, Disabled: new(true)})
			}
		},
	}
	causes := map[string]func(*cloud){
		"restart": (*cloud).replaceAll,
		"check":   func(c *cloud) { c.sick[c.instance(0).ID] = true },
		"error": func(c *cloud) {
			require.NoError(c.t, c.Compute.ResetState(c.ctx, root, c.instance(0).ID, instances.VMError))
		},
	}
	for reason, obstruct := range obstacles {
		for name, cause := range causes {
			t.Run(reason+"/"+name, func(t *testing.T) {
				inCloud(t, func(t *testing.T, c *cloud) {
					spec := checked(1, "1", "0")
					spec.Groups[0].RootVolume, spec.Groups[0].Repair = 2, &api.RepairSpec{Restarts: new(0)}
					c.settle(spec)
					first := c.instance(0).ID
					require.Empty(t, c.warnings())
					obstruct(c)
					require.Contains(t, fmt.Sprint(c.warnings()), reason)
					cause(c)
					c.pass(10 * time.Minute)
					c.requireUntouched(0, first)
					require.Contains(t, c.slots()[0].Reason, reason)
					require.Equal(t, name == "restart", c.slots()[0].State == available)
					require.Equal(t, api.JobDegraded, Status(c.core.Stale(), c.job()))
					c.requireQuiet()
				})
			})
		}
	}
}

func TestSuccessorMayUseAllThatItsPredecessorHas(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := withVolume(1)
		spec.Groups[0].RootVolume, spec.Groups[0].Networks[0].Addresses = 2, []string{"10.0.0.9"}
		c.settle(spec)
		first := c.instance(0).ID
		_, err := c.Volumes.SetQuotas(c.ctx, root, "p", map[string]int64{"volumes": 2, "gigabytes": 4})
		require.NoError(t, err)
		c.setQuota(map[string]int64{"instances": 0})
		c.replaceAll()
		c.pass(time.Minute)
		c.requireUntouched(0, first)
		c.setQuota(map[string]int64{"instances": 1})
		c.pass(2 * time.Minute)
		c.requireDeployed(1, 1)
		require.NotEqual(t, first, c.instance(0).ID)
	})
}

func TestImpossibleVersionNeverStopsAGuest(t *testing.T) {
	for name, change := range map[string]func(*api.GroupSpec){
		"zone": func(g *api.GroupSpec) {
			g.Constraints = []api.ConstraintSpec{{Attribute: "zone", Values: []string{"nowhere"}}}
		},
		"resize":  func(g *api.GroupSpec) { g.Flavor = "huge" },
		"replace": func(g *api.GroupSpec) { g.Flavor, g.UserData = "huge", "new" },
		"address": func(g *api.GroupSpec) { g.Networks[0].Addresses = []string{"10.0.0.1"} },
	} {
		t.Run(name, func(t *testing.T) {
			inCloud(t, func(t *testing.T, c *cloud) {
				c.addPublic()
				c.setQuota(map[string]int64{"ram": -1})
				spec := checked(1, "1", "0")
				c.settle(spec)
				first := c.instance(0).ID
				change(&spec.Groups[0])
				require.False(t, c.plan(alice, spec).Fits)
				c.run(spec)
				c.requireStates(available)
				require.Contains(t, c.slots()[0].Reason, jobs.GuestStays)
				c.pass(40 * time.Minute)
				c.requireDeployed(3, 1)
				c.requireUntouched(0, first)
			})
		})
	}
}

// An obstacle or a failure comes when the slot has left its service, or its guest is already stopping.
func TestChangeIsWithdrawn(t *testing.T) {
	for _, replaces := range []bool{false, true} {
		for _, wait := range []time.Duration{time.Second, lingerFor + time.Second} {
			for _, fails := range []bool{false, true} {
				t.Run(fmt.Sprint(replaces, wait, fails), func(t *testing.T) {
					inCloud(t, func(t *testing.T, c *cloud) {
						spec := checked(1, "1", "0")
						c.settle(spec)
						first := c.instance(0).ID
						spec.Groups[0].Image, spec.Groups[0].ConfigDrive = "next", replaces
						require.NoError(t, c.submit(alice, spec))
						time.Sleep(wait) // in a bubble; hosts do nothing meanwhile
						c.requireStates(jobs.SlotChanging)
						if fails {
							c.order(jobs.Fail)
						} else {
							c.deleteImage(nextID)
						}
						c.pass(time.Minute)
						c.requireStates(available)
						require.Equal(t, first, c.instance(0).ID)
						require.NotContains(t, c.history(0), instances.OpRebuild)
						require.NotEqual(t, uint64(2), c.slots()[0].Version)
					})
				})
			}
		}
	}
}

func TestTwoSuccessorsDoNotCountOnTheSameRoom(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(2, "2", "0")
		c.settle(spec)
		first := c.instance(0).ID
		spec.Groups[0].Flavor, spec.Groups[0].Image = "m1.large", "next"
		c.run(spec)
		c.setQuota(map[string]int64{"cores": 3})
		c.pass(2 * time.Minute)
		c.requireStates(available, available)
		require.Equal(t, []uint64{1, 2}, c.versions())
		c.requireUntouched(0, first)
	})
}

func TestBlockedSlotDoesNotTakeTheRoomOfASuccessor(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(checked(1, "1", "1"))
		c.setQuota(map[string]int64{"instances": 1})
		first := c.instance(0).ID
		c.replaceAll()
		c.pass(5 * time.Minute)
		c.requireDeployed(1, 1)
		require.NotEqual(t, first, c.instance(0).ID)
	})
}

func TestGuestThatCannotBeReplacedIsStarted(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(1)
		spec.Groups[0].Repair = &api.RepairSpec{Restarts: new(0)}
		c.settle(spec)
		first := c.instance(0).ID
		c.deleteImage(diskID)
		c.powerOff(0)
		c.pass(time.Minute)
		c.requireUntouched(0, first)

		c.replaceAll()
		c.pass(time.Second)
		require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{}))
		c.pass(time.Minute)
		require.Contains(t, c.history(0), instances.OpSoftReboot, "a reboot does not wait with the replacement")

		require.NoError(t, c.Compute.Delete(c.ctx, alice, first))
		c.pass(time.Minute)
		c.requireStates(jobs.SlotBlocked)
		require.NoError(t, c.Compute.Restore(c.ctx, alice, first))
		c.pass(time.Minute)
		c.requireDeployed(1, 1)
	})
}

func TestReplacementKeepsItsVersionWhileTheNextIsImpossible(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(1, "1", "0")
		c.settle(spec)
		first := c.instance(0).ID
		spec.Groups[0].Constraints = []api.ConstraintSpec{{Attribute: "zone", Values: []string{"nowhere"}}}
		c.run(spec)
		c.replaceAll()
		c.pass(time.Minute)
		c.requireStates(available)
		require.NotEqual(t, first, c.instance(0).ID)
		require.Equal(t, []uint64{1}, c.versions())
	})
}

func TestGuestThatNeitherStartsNorCanBeReplacedRests(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(shopOf(1))
		c.deleteImage(diskID)
		c.fail = func(*instances.Operation) string { return "no" }
		c.powerOff(0)
		c.pass(10 * time.Minute)
		require.Contains(t, c.slots()[0].Reason, "Can not find requested image")
		c.requireQuiet()
	})
}

func TestWithdrawnSlotLeavesAFencedHost(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(1, "1", "0")
		c.settle(spec)
		spec.Groups[0].Image = "next"
		require.NoError(t, c.submit(alice, spec))
		time.Sleep(lingerFor + time.Second) // in a bubble
		c.stop()
		c.pass(time.Second)
		host := c.instance(0).HostID
		c.loseHost(host)
		c.lead()
		c.pass(time.Minute)
		require.NoError(t, c.Order(c.ctx, alice, "shop", jobs.Fail, 0))
		c.pass(time.Minute)
		c.fence(host)
		c.pass(time.Hour)
		c.requireStates(available)
	})
}

func TestTwoJobsDoNotCountOnTheSameRoom(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		a, b := checked(1, "1", "0"), checked(1, "1", "0")
		b.Name = "other"
		require.NoError(t, c.submit(alice, b))
		c.settle(a)
		c.pass(time.Minute)
		c.setQuota(map[string]int64{"cores": 3})
		for _, s := range []*api.JobSpec{a, b} {
			s.Groups[0].Flavor, s.Groups[0].Image = "m1.large", "next"
			require.NoError(t, c.submit(alice, s))
		}
		c.pass(3 * time.Minute)
		require.Equal(t, 2, c.live())
	})
}
