package maintenance

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges/gaugestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// tenEach has hosts on which one GiB is ten points of load.
var tenEach = []int64{10, 10}

func (c *cloud) configure(change func(*Settings)) {
	s := c.Settings()
	change(&s)
	c.Configure(s)
}

func (c *cloud) last() *moves.Rebalance { return moves.GetRebalance(c.core.Stale()) }

func (c *cloud) plan() *moves.Rebalance {
	record, _, err := c.PlanRebalance(ctx, root)
	require.NoError(c.t, err)
	return record
}

// planned describes the moves of a plan as "INSTANCE DESTINATION".
func (c *cloud) planned() (all []string) {
	for _, m := range c.plan().Moves {
		all = append(all, m.Name+" "+m.To.Host)
	}
	return all
}

// runToEnd runs a cycle and all its moves without a duty, and returns them.
func (c *cloud) runToEnd() []moves.Move {
	_, err := c.Rebalance(ctx, root)
	require.NoError(c.t, err)
	for acted := true; acted; {
		c.settle()
		acted, err = c.followMoves(ctx, c.core, c.core.Stale())
		require.NoError(c.t, err)
	}
	return c.last().Moves
}

func TestRebalancerBeginsAfterHoldAndEndsAtHalfTheThreshold(t *testing.T) {
	inCloud(t, tenEach, func(t *testing.T, c *cloud) {
		c.fill("h1", "i", 4)
		c.leadInTurns(c.KeepBalance)
		c.requireQuiet()
		c.configure(func(s *Settings) { s.Mode = ModeAuto })
		c.pass(time.Hour)
		require.Empty(t, c.migrations(), "20 points are not more than 20")
		for i := range 4 {
			c.create(fmt.Sprint("more", i), 1, "h1")
		}
		c.pass(3 * time.Hour)
		require.Equal(t, []int{5, 3}, []int{len(c.on("h1")), len(c.on("h2"))})
		require.Len(t, c.migrations(), 3)
	})
}

func TestShortOverloadMovesNothing(t *testing.T) {
	inCloud(t, tenEach, func(t *testing.T, c *cloud) {
		c.fill("h1", "i", 6)
		c.configure(func(s *Settings) { s.Mode = ModeAuto })
		c.lead(c.KeepBalance)
		c.pass(11 * time.Minute)
		require.Equal(t, []moves.Overload{{HostID: "h1", Host: "h1", Load: 60, Cycles: 2}},
			c.last().Zones[0].Overloaded)
		c.create("peak", 4, "h2")
		c.pass(5 * time.Minute)
		c.do(c.compute.ForceDelete, "peak")
		c.pass(10 * time.Minute)
		require.Empty(t, c.migrations())
		c.pass(5 * time.Minute)
		require.Len(t, c.migrations(), 1)
	})
}

func TestReportOnlyComputes(t *testing.T) {
	inCloud(t, tenEach, func(t *testing.T, c *cloud) {
		c.fill("h1", "i", 6)
		c.configure(func(s *Settings) { s.Mode = ModeReport })
		c.lead(c.KeepBalance)
		c.pass(time.Hour)
		require.Empty(t, c.migrations())
		require.Equal(t, []moves.Move{{InstanceID: "i1", Name: "i1", Zone: "a", Live: true, CopyGiB: 11,
			From: moves.Endpoint{Host: "h1", Before: 60, After: 50}, To: moves.Endpoint{Host: "h2", After: 10},
			Reason: "h1 is 30 points above the mean", Status: moves.MoveProposed}}, c.last().Moves)
	})
}

func TestChoiceOfAMove(t *testing.T) {
	t.Parallel()
	c := newCloud(t, 20, 20, 20, 40)
	c.setHost("h4", func(h *instances.Host) { h.Zone = "b" })
	c.create("huge", 12, "h1") // the destination would end fuller than the source
	c.create("small", 1, "h1")
	c.create("heavy", 3, "h1", func(r *instances.InstanceCreateRequest) { r.Instances[0].Flavor.RootGiB = 100 })
	c.create("light", 2, "h1")
	c.fill("h2", "i", 1)
	require.Equal(t, []string{"light h3"}, c.planned())
	c.setHost("h3", func(h *instances.Host) { h.Metrics = &instances.HostMetrics{CPUPercent: 81} })
	require.Equal(t, []string{"light h2"}, c.planned())
	c.setHost("h2", func(h *instances.Host) { h.Methods = []string{} })
	require.Empty(t, c.planned())
}

func TestInstancesThatStay(t *testing.T) {
	t.Parallel()
	hint := func(text string) func(*cloud, *instances.Instance) {
		return func(_ *cloud, ins *instances.Instance) { ins.SchedulerHints = []byte(text) }
	}
	for name, change := range map[string]func(*cloud, *instances.Instance){
		"locked":         func(_ *cloud, ins *instances.Instance) { ins.Locked = true },
		"busy":           func(_ *cloud, ins *instances.Instance) { ins.OperationID = "other" },
		"suspended":      func(_ *cloud, ins *instances.Instance) { ins.VM = instances.VMSuspended },
		"requested host": func(_ *cloud, ins *instances.Instance) { ins.RequestedHost = "h1" },
		"same host":      hint(`{"same_host": ["x"]}`),
		"different host": hint(`{"different_host": "x"}`),
		"flavor": func(_ *cloud, ins *instances.Instance) {
			ins.Flavor.ExtraSpecs = map[string]string{"kilonova:rebalance": "False"}
		},
		"affinity": func(c *cloud, ins *instances.Instance) {
			c.inGroup(instances.PolicySoftAffinity)
			ins.ServerGroupID = structs.ServerGroupID(instances.PolicySoftAffinity)
		},
		"devices": func(c *cloud, ins *instances.Instance) {
			c.giveDevice(ins)
		},
	} {
		c := newCloud(t, tenEach...)
		c.create("large", 7, "h1")
		c.create("small", 2, "h1")
		require.Equal(t, []string{"small h2"}, c.planned())
		c.setInstance("small", func(ins *instances.Instance) { change(c, ins) })
		require.Empty(t, c.planned(), name)
	}
}

func TestCooldownAndLimits(t *testing.T) {
	inCloud(t, []int64{10, 10, 10, 10, 10, 10}, func(t *testing.T, c *cloud) {
		for _, h := range []string{"h1", "h2", "h3"} {
			c.create(h+"-large", 7, structs.HostID(h))
			c.create(h+"-small", 2, structs.HostID(h))
		}
		c.configure(func(s *Settings) { s.MaxMoves = 2 })
		c.hold = func(*instances.Operation) bool { return true }
		for range 2 {
			require.Len(t, c.runToEnd(), 2)
			require.Len(t, c.migrations(), 2)
		}
		c.configure(func(s *Settings) { s.MaxMoves = 5 })
		require.Len(t, c.runToEnd(), 3, "one for each host")
		c.hold, c.fail = nil, failAt(instances.StepMigrate)
		c.lead(c.KeepBalance)
		c.pass(5 * time.Hour)
		_, err := c.ResumeRebalance(ctx, root)
		require.NoError(t, err)
		require.Empty(t, c.planned())
		c.pass(2 * time.Hour)
		require.Len(t, c.planned(), 3)
	})
}

func TestGuestThatIsOffMovesCold(t *testing.T) {
	inCloud(t, tenEach, func(t *testing.T, c *cloud) {
		c.create("large", 7, "h1")
		c.create("off", 2, "h1")
		c.do(c.compute.Stop, "off")
		c.leadInTurns(c.KeepBalance)
		_, err := c.Rebalance(ctx, root)
		require.NoError(t, err)
		c.pass(10 * time.Second)
		require.Equal(t, moves.MoveSucceeded, c.last().Moves[0].Status)
		require.Equal(t, []any{instances.VMStopped, "h2"}, []any{c.instance("off").VM, c.instance("off").Host})
		c.requireQuiet()
	})
}

func TestDeletedInstanceIsNoFailureOfItsZone(t *testing.T) {
	t.Parallel()
	c := newCloud(t, tenEach...)
	c.fill("h1", "i", 6)
	c.hold = func(op *instances.Operation) bool { return op.Kind == instances.OpLiveMigrate }
	c.do(c.compute.ForceDelete, c.runToEnd()[0].InstanceID)
	require.Equal(t, moves.MoveFailed, c.runToEnd()[0].Status)
	require.Zero(t, c.last().Zones[0].Failures)
}

func TestBrakes(t *testing.T) {
	inCloud(t, []int64{10, 10, 10, 10}, func(t *testing.T, c *cloud) {
		c.fill("h1", "i", 9)
		rests := func() string { return c.plan().Zones[0].Rests }
		c.drain(DrainSpec{Hosts: []string{"h3"}})
		require.Equal(t, "host h3 is being drained", rests())
		require.Empty(t, c.planned())
		c.lead(c.KeepDrains)
		c.loseHost("h4")
		c.pass(lostFor - time.Minute)
		require.Equal(t, "host h4 was lost", rests())
		c.pass(2 * time.Minute)

		c.setCluster(func(s *settings.ClusterSettings) { s.Weights = map[string]float64{"RAMWeigher": -1} })
		c.configure(func(s *Settings) { s.Mode = ModeAuto })
		c.lead(c.KeepBalance)
		c.pass(time.Hour)
		require.Contains(t, c.last().Zones[0].Rests, "RAMWeigher is negative")
		require.Empty(t, c.migrations())

		c.setCluster(func(s *settings.ClusterSettings) { s.Weights = nil })
		c.fail = failAt(instances.StepCheckSource)
		c.pass(3 * time.Hour)
		require.Len(t, c.migrations(), maxFailures, "none is tried cold")
		require.Contains(t, rests(), "3 moves have failed in a row")
		require.Contains(t, gaugestest.Lines(gauges.Collector(c.Metrics)), `rebalance_stopped{zone="a"} 1`)
		require.Contains(t, c.last().Zones[0].LastError, "the live migration failed")
		c.fail = nil
		_, err := c.ResumeRebalance(ctx, root)
		require.NoError(t, err)
		c.pass(time.Hour)
		require.Len(t, c.on("h1"), 5)
	})
}

func TestSoftAntiAffinityIsRestoredAndKept(t *testing.T) {
	t.Parallel()
	c := newCloud(t, 100, 100, 100)
	c.fill("h1", "i", 3, c.inGroup(instances.PolicySoftAntiAffinity))
	for range 2 {
		require.Len(t, c.runToEnd(), 1)
	}
	require.Equal(t, []int{1, 1, 1}, []int{len(c.on("h1")), len(c.on("h2")), len(c.on("h3"))})
	c.create("large", 90, "h1")
	require.Empty(t, c.planned(), "the only move for load would put two members together")
}

func TestSpreadOfAJobIsRestoredAndKept(t *testing.T) {
	inCloud(t, []int64{100, 100, 100}, func(t *testing.T, c *cloud) {
		c.setHost("h3", func(h *instances.Host) { h.Zone = "b" })
		c.runJob("service", api.GroupSpec{Count: new(4), Spreads: []api.SpreadSpec{{Attribute: "zone"}}})
		require.Equal(t, "it restores the spread of job shop", c.plan().Moves[0].Reason)
		for range 2 {
			require.Len(t, c.runToEnd(), 1)
		}
		require.Equal(t, []int{2, 2}, []int{len(c.on("h1")), len(c.on("h3"))})
		require.Empty(t, c.planned())
		c.requireSettledJob(4)
	})
}

func TestJobInDeploymentStays(t *testing.T) {
	inCloud(t, []int64{5, 5}, func(t *testing.T, c *cloud) {
		s := c.runJob("service", api.GroupSpec{Count: new(4)})
		require.Len(t, c.planned(), 1)
		_, err := s.Run(ctx, alice, &api.JobSpec{Name: "shop", Groups: []api.GroupSpec{{Name: "web", Count: new(4),
			Flavor: "small", Image: "disk", UserData: "new", Update: &api.UpdateSpec{Canary: 1}}}}, "")
		require.NoError(t, err)
		c.pass(time.Minute)
		require.True(t, jobs.CurrentDeployment(c.core.Stale(), jobs.Get(c.core.Stale(), shop)).Active())
		require.Empty(t, c.planned())
	})
}

// crowding returns the sum of the squares of a server group's members on each host.
func (c *cloud) crowding(policy instances.ServerGroupPolicy) (sum, members int) {
	counts := map[structs.HostID]int{}
	for ins := range instances.GroupMembers(c.core.Stale(), structs.ServerGroupID(policy)) {
		sum, members = sum+2*counts[ins.HostID]+1, members+1
		counts[ins.HostID]++
	}
	return sum, members
}

func TestRebalancerEndsAndBreaksNoFilter(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		c := drawCloud(t, 14)
		for h := range instances.Hosts(c.core.Stale()) {
			zone := rapid.SampledFrom([]string{"a", "a", "b"}).Draw(t, "zone")
			c.setHost(h.ID, func(h *instances.Host) { h.Zone = zone })
		}
		c.configure(func(s *Settings) {
			s.Threshold, s.MaxMoves, s.Cooldown = rapid.IntRange(1, 30).Draw(t, "threshold"), 2, 0
		})
		for cycles := 0; ; cycles++ {
			require.Less(t, cycles, 50, "it does not end")
			before := c.bytes()
			plan := c.plan().Moves
			require.Equal(t, before, c.bytes())
			soft, _ := c.crowding(instances.PolicySoftAntiAffinity)
			done := c.runToEnd()
			require.Len(t, done, len(plan))
			if len(done) == 0 {
				return
			}
			rd, used := c.core.Stale(), map[string]bool{}
			for i, m := range done {
				from, to := instances.HostByName(rd, m.From.Host), instances.HostByName(rd, m.To.Host)
				require.Equal(t, moves.MoveSucceeded, m.Status, m.Error) // the real scheduler has placed it
				require.Equal(t, []any{plan[i].InstanceID, plan[i].To.Host},
					[]any{m.InstanceID, c.instance(m.InstanceID).Host})
				require.Equal(t, from.Zone, to.Zone)
				require.False(t, used[from.Name] || used[to.Name])
				used[from.Name], used[to.Name] = true, true
				got := hostLoad{to, instances.GetHostUsage(rd, to.ID).Used,
					to.Capacity(settings.GetClusterSettings(rd))}
				require.Equal(t, m.To.After, got.load(nothing))
				require.LessOrEqual(t, m.To.After, 100.0)
			}
			after, _ := c.crowding(instances.PolicySoftAntiAffinity)
			require.LessOrEqual(t, after, soft)
			hard, members := c.crowding(instances.PolicyAntiAffinity)
			require.Equal(t, members, hard)
			together, members := c.crowding(instances.PolicyAffinity)
			require.Equal(t, members*members, together)
		}
	})
}
