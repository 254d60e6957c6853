package maintenance

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var shop = jobs.Key{ProjectID: "p", Job: "shop"}

func (c *cloud) slots() []*jobs.Slot { return slices.Collect(jobs.Slots(c.core.Stale(), shop)) }

// serving counts the slots that are available, and whose guests no move has stopped.
func (c *cloud) serving() (n int) {
	for _, slot := range c.slots() {
		if slot.Serves(c.core.Stale()) && c.instance(slot.InstanceID).Task != instances.TaskResizeMigrating {
			n++
		}
	}
	return n
}

func (c *cloud) forbidLiveMoves() {
	c.setHost("h1", func(h *instances.Host) { h.Methods = []string{"ExportDisks"} })
}

func (c *cloud) requireSettledJob(count int) {
	require.Len(c.t, c.slots(), count)
	for _, slot := range c.slots() {
		require.Equal(c.t, []any{jobs.SlotAvailable, jobs.NoTask, ""}, []any{slot.State, slot.Task, string(slot.Leave)})
	}
}

func TestColdMovesKeepTheBudgetOfAJob(t *testing.T) {
	for name, test := range map[string]struct {
		budget      api.BudgetSpec
		least, most int // available slots, and all slots
	}{
		"one at a time": {api.BudgetSpec{}, 2, 3},
		"with surge":    {api.BudgetSpec{MaxUnavailable: "0", MaxSurge: "1"}, 3, 4},
	} {
		t.Run(name, func(t *testing.T) {
			inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
				c.runJob("service", api.GroupSpec{Count: new(3), Budget: &test.budget})
				c.forbidLiveMoves()
				first, least, most := c.on("h1"), 3, 3
				c.check = func() { least, most = min(least, c.serving()), max(most, len(c.slots())) }
				c.leadInTurns(c.KeepDrains)
				c.drain(DrainSpec{Parallel: 3})
				for range 5 {
					c.pass(30 * time.Second)
				}
				c.requireDrain(moves.DrainComplete)
				require.Equal(t, []int{test.least, test.most}, []int{least, most})
				require.Len(t, c.migrations(), 3)
				for _, ins := range first {
					require.NotNil(t, jobs.SlotOf(c.core.Stale(), ins.ID), "the drain replaces no instance")
				}
				c.requireSettledJob(3)
				c.requireQuiet()
			})
		})
	}
}

func TestSlotsThatCannotMoveStayInService(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.runJob("service", api.GroupSpec{Count: new(2)})
		for _, name := range []structs.HostID{"h2", "h3"} {
			c.setHost(name, func(h *instances.Host) { h.Disabled = true })
		}
		c.forbidLiveMoves()
		c.check = func() { c.requireSettledJob(2) }
		c.leadInTurns(c.KeepDrains)
		c.drain(DrainSpec{Parallel: 2})
		c.pass(30 * time.Second)
		require.False(t, moves.GetDrain(c.core.Stale(), c.on("h1")[0].HostID).Active())
	})
}

// blockedJob is a job that cannot give a budget, because its extra slot exceeds the quota.
func (c *cloud) blockedJob() {
	c.runJob("service", api.GroupSpec{Count: new(2), Budget: &api.BudgetSpec{MaxUnavailable: "0", MaxSurge: "1"}})
	propose(c, instances.QuotaSet, &instances.QuotaSetRequest{
		Quota: instances.Quota{ProjectID: "p", Set: map[string]int64{"instances": 2}}})
	c.lead(c.KeepDrains)
}

func TestLiveMovesNeedNoBudget(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.blockedJob()
		c.check = func() { require.Equal(t, []int{2, 2}, []int{c.serving(), len(c.slots())}) }
		c.drain(DrainSpec{})
		c.pass(2 * time.Second)
		c.requireDrain(moves.DrainComplete)
	})
}

func TestOnlyTheDeadlineOverridesABudget(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.blockedJob()
		c.forbidLiveMoves()
		plan, err := c.PlanDrain(ctx, root, DrainSpec{Hosts: []string{"h1"}})
		require.NoError(t, err)
		for it := range moves.Items(plan.After, "h1") {
			require.Equal(t, []string{"shop", moves.Cold}, []string{it.Job, it.Moved})
		}

		c.drain(DrainSpec{})
		c.pass(3 * time.Hour)
		require.Equal(t, "it waits for the budget of job shop", c.reason(string(c.on("h1")[0].ID)))
		require.NoError(t, c.CancelDrain(ctx, root, "h1"))
		c.pass(30 * time.Second)
		c.requireDrain(moves.DrainCancelled)
		c.requireSettledJob(2)

		c.drain(DrainSpec{Deadline: time.Hour})
		c.pass(59 * time.Minute)
		require.Empty(t, c.migrations())
		c.pass(2 * time.Minute)
		c.requireDrain(moves.DrainComplete)
		c.requireSettledJob(2)
	})
}

func TestFailedMoveReturnsTheBudget(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.runJob("service", api.GroupSpec{Count: new(2)})
		c.forbidLiveMoves()
		c.fail, c.check = failAt(instances.StepExport), func() { require.NotZero(t, c.serving()) }
		c.lead(c.KeepDrains)
		c.drain(DrainSpec{})
		c.pass(2 * time.Minute)
		c.requireDrain(moves.DrainIncomplete)
		require.Len(t, c.migrations(), 2)
		c.requireSettledJob(2)
	})
}

func TestDrainWaitsForTheEndOfABatch(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.runJob("batch", api.GroupSpec{Count: new(2)})
		c.forbidLiveMoves()
		ends := c.on("h1")[0].ID
		c.lead(c.KeepDrains)
		c.drain(DrainSpec{Deadline: time.Hour})
		c.pass(30 * time.Minute)
		require.Equal(t, "it waits for its end in run 1 of job shop", c.reason(string(ends)))
		c.setInstance(ends, func(ins *instances.Instance) {
			ins.VM, ins.Power = instances.VMStopped, instances.PowerShutdown
		})
		c.pass(29 * time.Minute)
		require.Empty(t, c.migrations(), "the job deletes the guest that has ended")
		c.pass(2 * time.Minute)
		c.requireDrain(moves.DrainComplete)
		require.ElementsMatch(t, []string{"", "its instance was stopped"},
			[]string{c.slots()[0].Failure, c.slots()[1].Failure}, "the other guest does not begin again")
	})
}

func TestDrainWaitsForTheResizeOfAJob(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		s := c.runJob("service", api.GroupSpec{Count: new(1)})
		propose(c, instances.FlavorCreate, &instances.FlavorCreateRequest{Flavor: instances.Flavor{ID: "2",
			Name: "large", VCPUs: 1, MemoryMiB: 2048, RootGiB: 1, Public: true}})
		c.hold = func(op *instances.Operation) bool { return op.Step == instances.StepImport }
		_, err := s.Run(ctx, alice, &api.JobSpec{Name: "shop", Type: "service",
			Groups: []api.GroupSpec{{Name: "web", Flavor: "large", Image: "disk", Count: new(1)}}}, "")
		require.NoError(t, err)
		c.pass(30 * time.Second)
		require.Len(t, c.migrations(), 1)
		c.lead(c.KeepDrains)
		c.drain(DrainSpec{})
		c.hold = nil
		c.pass(time.Minute)
		c.requireDrain(moves.DrainComplete)
	})
}
