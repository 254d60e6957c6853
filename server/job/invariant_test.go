package job

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// watchInvariants checks the budget and the surge at each commit of the keeper.
func (c *cloud) watchInvariants() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.around = func(typ fsm.Type, commit func() error) error {
		before := c.core.Stale()
		err := commit()
		if after := c.core.Stale(); after.Index() == before.Index()+1 && jobs.Get(before, shop) != nil {
			c.checkCommit(typ, before, after)
		}
		return err
	}
}

func (c *cloud) checkCommit(typ fsm.Type, before, after state.Reader) {
	j := jobs.Get(before, shop)
	g, count := jobs.CurrentVersion(before, j).Group("web"), j.Count("web").Slots
	serving := func(rd state.Reader) (n int) {
		for s := range jobs.Slots(rd, shop) {
			if s.Serves(rd) {
				n++
			}
		}
		return n
	}
	// The end of a deployment can lower the count, like a user.
	if now := jobs.Get(after, shop); now != nil && now.Version == j.Version && now.Counts[0].Slots == count &&
		(typ == jobs.Advance.Type || typ == commands.OperationCreate.Type) && serving(after) < serving(before) {
		assert.GreaterOrEqual(c.t, serving(after), g.Budget.Floor(j.Count("web").Target()), "the budget")
	}
	most := count + g.Budget.MaxSurge.Of(count)
	for s := range jobs.Slots(before, shop) {
		if s.Covered {
			most++
		}
	}
	for s := range jobs.Slots(after, shop) {
		if old := jobs.GetSlot(before, shop, s.Ref()); old != nil && old.InstanceID == "" && s.InstanceID != "" {
			assert.Less(c.t, s.Index, most, "the surge")
		}
	}
}

// requireOneGuestEach fails unless each guest that may run belongs to the slot of its name.
func (c *cloud) requireOneGuestEach() {
	rd := c.core.Stale()
	for ins := range instances.AllInstances(rd) {
		slot := jobs.SlotOf(rd, ins.ID)
		require.NotNil(c.t, slot, ins.Name)
		require.Equal(c.t, ins.Name, slot.Name())
	}
	for ins := range instances.AllDeletedInstances(rd) {
		if h := instances.GetHost(rd, ins.HostID); ins.Cleanup && h.Fence == nil {
			require.NotNil(c.t, jobs.SlotOf(rd, ins.ID), "the guest of %s may still run", ins.Name)
		}
	}
}

// The leader dies after each commit of a deployment, before it learns the result.
func TestLeaderDiesAtEveryAction(t *testing.T) {
	for name, change := range map[string]func(*api.GroupSpec){
		"rebuild": func(g *api.GroupSpec) { g.Image, g.Update = "next", &api.UpdateSpec{Canary: 1, AutoPromote: true} },
		"resize":  func(g *api.GroupSpec) { g.Flavor, g.Networks[0].FloatingIP = "m1.large", "public" },
		"replace": func(g *api.GroupSpec) { g.Volumes, g.Budget = []api.VolumeSpec{{Name: "data", Size: 1}}, nil },
		"revert":  func(g *api.GroupSpec) { g.Image, g.Budget, g.Checks[0].Port = "next", nil, 81 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var results [2]string
			for i, kills := range []bool{false, true} {
				synctest.Test(t, func(t *testing.T) { results[i] = deployWithKills(t, change, kills) })
			}
			require.Equal(t, results[0], results[1])
		})
	}
}

// deployWithKills returns all that a deployment and a restart have done.
func deployWithKills(t *testing.T, change func(*api.GroupSpec), kills bool) string {
	c := newCloud(t)
	defer func() { c.stop() }()
	c.addPublic()
	spec := checked(2, "0", "1")
	c.settle(spec)
	c.watchInvariants()
	watched, dead, deaths := c.around, false, 0
	c.around = func(typ fsm.Type, commit func() error) error {
		if !dead {
			if err := watched(typ, commit); !kills {
				return err
			}
		}
		dead = true
		return structs.Errorf(structs.KindNotLeader, "killed")
	}
	finish := func() {
		for quiet := 0; quiet < 10; quiet++ {
			if c.pass(time.Second / 2); dead {
				c.stop()
				dead, deaths = false, deaths+1
				c.lead()
			}
			if c.requireOneGuestEach(); c.deployment().Active() || Status(c.core.Stale(), c.job()) != api.JobAvailable {
				quiet = 0
			}
			require.Less(t, deaths, 1000)
		}
	}
	change(&spec.Groups[0])
	require.NoError(t, c.submit(alice, spec))
	finish()
	require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{}))
	finish()
	c.requireDeployed(c.job().Version, 2)
	require.Equal(t, kills, deaths > 20)
	return fmt.Sprint(c.job().Version, c.history(0), c.history(1), len(c.ports()), len(c.volumes()),
		len(slices.Collect(instances.AllDeletedInstances(c.core.Stale()))))
}

// Whatever users, guests, hosts and leaders do, a slot never has two guests, keeps its volume, and the job
// keeps its budget and settles.
func TestInvariants(t *testing.T) {
	t.Parallel()
	testtool.Slow(t)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			c := newCloud(t)
			defer func() { c.stop() }()
			c.setQuota(map[string]int64{"instances": 20, "cores": 40})
			hasVolume, used := rapid.IntRange(0, 3).Draw(t, "volume") == 0, map[structs.VolumeID]bool{}
			c.watchInvariants()
			c.run(drawSpec(t, hasVolume))
			for range rapid.IntRange(1, 20).Draw(t, "changes") {
				c.disturb(t, hasVolume)
				c.pass(rapid.SampledFrom([]time.Duration{0, 3 * pace, 12 * time.Second, 90 * time.Second}).Draw(t,
					"time"))
				c.requireOneGuestEach()
				for _, v := range c.volumes() {
					used[v.ID] = used[v.ID] || v.Status == volumes.InUse
				}
			}
			c.heal()
			c.requireOneGuestEach()
			c.requireQuiet()
			for id, had := range used {
				require.True(t, !had || volumes.GetVolume(c.core.Stale(), id) != nil, "a volume was deleted")
			}
			want := 0
			if j := c.job(); j != nil && j.Goal == jobs.Running {
				want = j.Counts[0].Slots
			}
			require.Equal(t, want, c.live())
			require.LessOrEqual(t, len(c.ports()), len(c.slots()))
			for _, s := range c.slots() {
				require.Contains(t, []jobs.SlotState{available, jobs.SlotStopped}, s.State, s.Reason)
			}
		})
	})
}

// heal ends all faults, and lets the deployment go on to its end.
func (c *cloud) heal() {
	c.fail, c.sick = nil, nil
	for h := range instances.Hosts(c.core.Stale()) {
		if h.Status == instances.HostDown {
			c.returnHost(h.ID)
		}
	}
	for quiet, rounds := 0, 0; quiet < 12; quiet, rounds = quiet+1, rounds+1 {
		require.Less(c.t, rounds, 200, "the job does not settle")
		before := c.core.Stale().Index()
		for o := range instances.Orphans(c.core.Stale()) { // failed moves leave them, and they hold slots
			c.core.Write(func(tx *state.Txn) { instances.DeleteOrphan(tx, o.Guest.InstanceID, o.HostID) })
		}
		if j := c.job(); j != nil && c.deployment().Active() {
			_ = c.Order(c.ctx, alice, "shop", jobs.Resume, 0)
			_ = c.Order(c.ctx, alice, "shop", jobs.Promote, 0)
		}
		c.pass(time.Second / 5)
		time.Sleep(100 * time.Second) // in a bubble
		if synctest.Wait(); c.core.Stale().Index() != before {
			c.pass(30 * time.Second)
			quiet = 0
		}
	}
}

func drawSpec(t *rapid.T, hasVolume bool) *api.JobSpec {
	budget := rapid.SampledFrom([][2]api.Amount{{"1", "0"}, {"0", "1"}, {"50%", "2"}}).Draw(t, "budget")
	spec := checked(rapid.IntRange(0, 4).Draw(t, "count"), budget[0], budget[1])
	g, bits := &spec.Groups[0], rapid.IntRange(0, 31).Draw(t, "attributes")
	if hasVolume {
		g.Budget, g.Volumes = nil, []api.VolumeSpec{{Name: "data", Size: 1}}
	}
	g.Image, g.Flavor = []string{"disk", "next"}[bits&1], []string{"m1.small", "m1.large"}[bits>>1&1]
	g.Tags, g.ConfigDrive, g.Update.Canary = []string{"t"}[:bits>>2&1], bits>>3&1 == 1, bits>>4
	return spec
}

// disturb makes one random change. Those that the state does not allow are refused.
func (c *cloud) disturb(t *rapid.T, hasVolume bool) {
	var all []*instances.Instance
	for ins := range instances.AllInstances(c.core.Stale()) {
		if ins.HostID != "" {
			all = append(all, ins)
		}
	}
	slices.SortFunc(all, func(a, b *instances.Instance) int { return strings.Compare(a.Name, b.Name) })
	kind, n := rapid.IntRange(-5, 12).Draw(t, "kind"), rapid.IntRange(0, 5).Draw(t, "n")
	host := instances.HostByName(c.core.Stale(), fmt.Sprint("host-", n%2))
	switch down := host.Status == instances.HostDown; {
	case kind == -5:
		_ = c.Revert(c.ctx, alice, "shop", api.RevertRequest{Version: uint64(n)})
	case kind == -4:
		_ = c.Restart(c.ctx, alice, "shop", api.RestartRequest{Replace: n%2 == 0})
	case kind == -3:
		_ = c.Order(c.ctx, alice, "shop", []jobs.Order{jobs.Promote, jobs.Pause, jobs.Resume, jobs.Fail}[n%4], 0)
	case kind <= 0:
		_ = c.submit(alice, drawSpec(t, hasVolume))
	case kind == 1:
		_ = c.Scale(c.ctx, alice, "shop", "", n)
	case kind == 2:
		_ = c.Stop(c.ctx, alice, "shop", api.StopOptions{Purge: n == 0 && !hasVolume})
	case kind == 3:
		c.stop()
		c.lead()
	case kind == 4 && n < 2:
		c.fail = func(*instances.Operation) string { return "the step fails" }
	case kind == 4:
		c.fail = nil
	case kind == 5 && !down:
		c.loseHost(host.ID)
	case kind == 5:
		c.returnHost(host.ID)
	case kind == 6 && down:
		c.fence(host.ID)
	case len(all) == 0:
	case kind == 7:
		_ = c.Compute.Delete(c.ctx, alice, all[n%len(all)].ID)
	case kind == 8:
		_ = c.Compute.ForceDelete(c.ctx, alice, all[n%len(all)].ID)
	case kind == 9:
		_ = c.Compute.Reboot(c.ctx, alice, all[n%len(all)].ID, true)
	case kind == 10:
		c.sick[all[n%len(all)].ID] = true
	case instances.GetHost(c.core.Stale(), all[n%len(all)].HostID).Status == instances.HostUp:
		c.crash(all[n%len(all)])
	}
}
