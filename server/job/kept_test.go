package job

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// replacedAtOnce returns a service with one slot, whose instance is replaced after each crash.
func replacedAtOnce(rootGiB int64) *api.JobSpec {
	spec := shopOf(1)
	spec.Groups[0].RootVolume = rootGiB
	spec.Groups[0].Repair = &api.RepairSpec{Restarts: new(0), Delay: "1s", MaxDelay: "1s"}
	return spec
}

// breakSlot crashes the guest of the first slot, waits for its repair, and returns the instance that has crashed.
func (c *cloud) breakSlot() structs.InstanceID {
	ins := c.instance(0)
	c.crash(ins)
	c.pass(10 * time.Second)
	return ins.ID
}

func (c *cloud) keptInstances() (ids []structs.InstanceID) {
	for o := range instances.KeptOrphans(c.core.Stale()) {
		ids = append(ids, o.Guest.InstanceID)
	}
	return ids
}

func (c *cloud) keptRoots() []*volumes.KeptRoot {
	return slices.Collect(volumes.KeptRoots(c.core.Stale()))
}

func (c *cloud) losses() []*instances.DiskLoss {
	return slices.Collect(instances.DiskLosses(c.core.Stale()))
}

func (c *cloud) actions(id structs.InstanceID) (kinds []instances.OperationKind) {
	for op := range instances.OperationsOfInstance(c.core.Stale(), id) {
		kinds = append(kinds, op.Kind)
	}
	slices.Reverse(kinds)
	return kinds
}

func TestInstanceInErrorIsRebootedBeforeItIsReplaced(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(1))
		id := c.instance(0).ID
		reset := func() {
			propose(c, commands.InstanceReset, &instances.InstanceResetRequest{ID: id, VM: instances.VMError})
			c.pass(3 * time.Minute)
			c.requireStates(available)
		}
		reset()
		require.Equal(t, id, c.instance(0).ID)
		require.Contains(t, c.actions(id), instances.OpHardReboot)
		require.Empty(t, c.losses())

		c.fail = func(op *instances.Operation) string {
			return map[bool]string{true: "it does not boot"}[op.Kind == instances.OpHardReboot]
		}
		reset()
		require.NotEqual(t, id, c.instance(0).ID)
		require.Equal(t, []structs.InstanceID{id}, c.keptInstances())
	})
}

func TestRepairsKeepTheOldestAndNewestLocalDisks(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(replacedAtOnce(0))
		var broken []structs.InstanceID
		for range 4 {
			broken = append(broken, c.breakSlot())
			c.requireStates(available)
		}
		require.Equal(t, []structs.InstanceID{broken[0], broken[3]}, c.keptInstances())
		for o := range instances.KeptOrphans(c.core.Stale()) {
			require.Equal(t, instances.KeptFor, o.Kept.Until.Sub(o.Kept.At))
		}
		require.Len(t, c.losses(), 2)
		require.Equal(t, broken[0], c.losses()[0].InstanceID)
	})
}

func TestReplacementThatAUserAsksForKeepsNoLocalDisks(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(1))
		old := c.instance(0).ID
		require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{Replace: true}))
		c.pass(time.Minute)
		require.NotEqual(t, old, c.instance(0).ID)
		require.Empty(t, c.keptInstances())
		require.Empty(t, c.losses())
	})
}

func TestReplacementAfterAFailedResizeKeepsTheLocalDisks(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(1)
		c.run(spec)
		old := c.instance(0).ID
		c.fail = func(op *instances.Operation) string {
			return map[bool]string{true: "no"}[op.Kind == instances.OpResize && op.Status == instances.OpRunning]
		}
		spec.Groups[0].Flavor = "m1.large"
		c.run(spec)
		c.pass(5 * time.Minute)
		require.NotEqual(t, old, c.instance(0).ID)
		require.Equal(t, []structs.InstanceID{old}, c.keptInstances())
		require.Len(t, c.losses(), 1)
	})
}

func TestRepairsLeaveTheDisksOfAPurgedJobWithTheSameName(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		var broken []structs.InstanceID
		for range 2 {
			c.run(replacedAtOnce(0))
			broken = append(broken, c.breakSlot(), c.breakSlot())
			require.NoError(t, c.Stop(c.ctx, alice, "shop", api.StopOptions{Purge: true}))
			c.pass(time.Minute)
		}
		require.Equal(t, broken, c.keptInstances())
	})
}

func TestHostOfTheLastReleaseIsNotAskedToKeepDisks(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(replacedAtOnce(0))
		c.core.Write(func(tx *state.Txn) {
			h := instances.GetHost(tx, c.instance(0).HostID).Copy()
			h.Format = fsm.FormatVersions
			instances.PutHost(tx, h)
		})
		require.Equal(t, c.breakSlot(), c.instance(0).ID)
		require.Empty(t, c.losses())
	})
}

func TestSlotWithTwoKeptRootVolumesIsNotReplaced(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		// The project has no room for a second volume, which must not block a repair.
		propose(c, volumes.QuotaSet, &volumes.QuotaRequest{ProjectID: "p", Limits: map[string]int64{"volumes": 1}})
		spec := replacedAtOnce(1)
		spec.Groups[0].Budget = &api.BudgetSpec{MaxUnavailable: "1", MaxSurge: "0"}
		c.run(spec)
		for range jobs.MaxKeptRoots {
			root := volumes.RootDisk(c.core.Stale(), c.instance(0).ID).VolumeID
			require.NotEqual(t, c.breakSlot(), c.instance(0).ID)
			c.requireStates(available)
			require.Equal(t, volumes.Available, volumes.GetVolume(c.core.Stale(), root).Status)
		}
		require.Len(t, c.keptRoots(), 2)
		require.Len(t, c.losses(), 2)

		c.fail = func(op *instances.Operation) string {
			return map[bool]string{true: "it does not boot"}[op.Kind == instances.OpStart]
		}
		stuck := c.breakSlot()
		require.Equal(t, stuck, c.instance(0).ID)
		require.Contains(t, c.slots()[0].Reason, "has 2 kept root volumes")

		propose(c, volumes.KeptRootRelease, &volumes.KeptRootRequest{VolumeID: c.keptRoots()[0].VolumeID, Name: "mine"})
		propose(c, volumes.QuotaSet, &volumes.QuotaRequest{ProjectID: "p", Reset: true})
		c.pass(2 * maxRefusal)
		require.NotEqual(t, stuck, c.instance(0).ID)
	})
}

func TestStopShutsGuestsDownAndKeepsRootVolumes(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(replacedAtOnce(1))
		id := c.instance(0).ID
		require.NoError(t, c.Stop(c.ctx, alice, "shop", api.StopOptions{}))
		c.pass(5 * time.Second)
		require.Equal(t, []instances.OperationKind{instances.OpBuild, instances.OpStop, instances.OpDelete},
			c.actions(id))
		require.Len(t, c.keptRoots(), 1)
		require.Equal(t, "shop-web-0-root", *volumes.GetVolume(c.core.Stale(), c.keptRoots()[0].VolumeID).Name)
		require.Empty(t, c.losses())

		c.run(replacedAtOnce(1))
		require.NoError(t, c.Stop(c.ctx, alice, "shop", api.StopOptions{Purge: true, Volumes: true}))
		c.pass(5 * time.Second)
		require.Empty(t, c.keptRoots())
		require.Empty(t, slices.Collect(volumes.Volumes(c.core.Stale())))
	})
}

// outage lets an extra slot cover for the first slot until its host returns. It returns the extra slot.
func (c *cloud) outage() *jobs.Slot {
	host := c.instance(0).HostID
	c.loseHost(host)
	c.pass(2 * time.Minute)
	extra := c.slots()[1]
	c.returnHost(host)
	c.pass(2 * time.Minute)
	c.requireStates(available)
	return extra
}

func TestCoverLeavesItsLocalDisks(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(1))
		first := c.outage().InstanceID
		c.outage()
		last := c.outage().InstanceID
		var kept []structs.InstanceID
		for o := range instances.KeptOrphans(c.core.Stale()) {
			if !o.Remove {
				kept = append(kept, o.Guest.InstanceID)
				require.Equal(t, instances.CauseCover, o.Kept.Cause)
				require.Equal(t, o.Kept.At.Add(instances.KeptFor), o.Kept.Until)
			}
		}
		require.ElementsMatch(t, []structs.InstanceID{first, last}, kept)
		require.Empty(t, c.losses())
	})
}

func TestCoverLeavesAtMostTwoRootVolumes(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(replacedAtOnce(1))
		for range jobs.MaxKeptRoots {
			require.Equal(t, available, c.outage().State)
		}
		require.Contains(t, c.outage().Reason, "has 2 kept root volumes")
		require.Len(t, c.keptRoots(), 2)
		require.EqualValues(t, instances.CauseCover, c.keptRoots()[0].Cause)
	})
}

func TestSurgeLeavesNoRootVolume(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := replacedAtOnce(1)
		spec.Groups[0].Budget = &api.BudgetSpec{MaxUnavailable: "0", MaxSurge: "1"}
		c.run(spec)
		require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{}))
		c.pass(2 * time.Minute)
		c.requireStates(available)
		require.NotEmpty(t, slices.Collect(instances.AllDeletedInstances(c.core.Stale())))
		require.Len(t, slices.Collect(volumes.Volumes(c.core.Stale())), 1)
	})
}

func TestGroupThatFailsOneCheckEverywhereIsNotReplaced(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(2)
		spec.Groups[0].Checks = []api.CheckSpec{{Name: "ready", Port: 80}}
		c.run(spec)
		first, second := c.instance(0).ID, c.instance(1).ID
		c.sick[first], c.sick[second] = true, true
		for range 12 {
			c.pass(10 * time.Minute)
		}
		require.Equal(t, []structs.InstanceID{first, second}, []structs.InstanceID{c.instance(0).ID, c.instance(1).ID})
		require.Contains(t, c.slots()[0].Reason+c.slots()[1].Reason, failsEverywhere)

		c.sick[second] = false
		c.pass(time.Hour)
		c.requireStates(available, available)
		require.Equal(t, []structs.InstanceID{first}, c.keptInstances())
	})
}

func TestBatchGuestStopsInAPartitionOnlyForARetry(t *testing.T) {
	t.Parallel()
	for retries, want := range []string{"", "stop"} {
		group := &api.GroupSpec{Flavor: "f", Image: "i", Batch: &api.BatchSpec{Retries: retries}}
		require.Equal(t, want, parseTemplate(scope{all: new(Problems)}, &api.JobSpec{Type: "batch"}, group).Hints["on_partition"])
	}
}
