package maintenance

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup/restore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes/volumestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

var threeHosts = []int64{16, 16, 16}

func (c *cloud) drain(spec DrainSpec) {
	if spec.Hosts == nil {
		spec.Hosts = []string{"h1"}
	}
	require.NoError(c.t, c.Drain(ctx, root, spec))
}

// itemsOf describes the items of a host's drain as "ID STATE MOVED".
func itemsOf(rd state.Reader, host structs.HostID) (all []string) {
	for it := range moves.Items(rd, host) {
		all = append(all, fmt.Sprint(it.ID, " ", it.State, " ", it.Moved))
	}
	return all
}

func (c *cloud) requireDrain(status moves.DrainStatus, items ...string) {
	d := moves.GetDrain(c.core.Stale(), "h1")
	all := fmt.Sprintf("%s: %+v", d.Reason, slices.Collect(func(yield func(moves.Item) bool) {
		for it := range moves.Items(c.core.Stale(), "h1") {
			yield(*it)
		}
	}))
	require.Equal(c.t, status, d.Status, all)
	if items != nil {
		require.Equal(c.t, items, itemsOf(c.core.Stale(), "h1"), all)
	}
}

func (c *cloud) reason(id string) string { return moves.GetItem(c.core.Stale(), "h1", id).Reason }

// leaving counts the operations that take instances from a host.
func (c *cloud) leaving(host structs.HostID) (n int) {
	for op := range instances.ActiveOperations(c.core.Stale()) {
		if operation.Moves(op.Kind) && op.SourceID == host {
			n++
		}
	}
	return n
}

func (c *cloud) addStores() volumestest.Hosts {
	stores := volumestest.Hosts{Proposer: c.core, State: c.core.Stale}
	for h := range instances.Hosts(c.core.Stale()) {
		require.NoError(c.t, stores.AddStore(h.ID))
	}
	c.check = func() { require.NoError(c.t, stores.Finish()) }
	return stores
}

// withVolume gives an instance the volume vol-NAME.
func withVolume(r *instances.InstanceCreateRequest) {
	id := "vol-" + r.Instances[0].Name
	r.Disks = [][]volumes.DiskSpec{{{AttachmentID: structs.AttachmentID(id), Disk: volumes.Disk{BootIndex: -1},
		New: &volumes.Spec{ID: structs.VolumeID(id), ProjectID: "p", SizeGiB: 5, TypeID: volumes.DefaultTypeID}}}}
}

func TestDrainSurvivesALeaderAtEveryAction(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.addStores()
		for _, name := range []string{"fussy", "off", "paused", "plain", "suspended"} {
			c.create(name, 1, "h1")
		}
		c.create("stored", 1, "h1", withVolume)
		c.fill("h2", "second", 2)
		c.do(c.compute.Stop, "off")
		c.do(c.compute.Pause, "paused")
		c.do(c.compute.Suspend, "suspended")
		c.fail = func(op *instances.Operation) string {
			require.LessOrEqual(t, c.leaving("h1"), DefaultParallel)
			if op.InstanceID == "fussy" {
				return failAt(instances.StepCheckSource)(op)
			}
			return ""
		}
		sent := c.leadInTurns(c.KeepDrains)
		c.drain(DrainSpec{Hosts: []string{"h1", "h2"}, Volumes: true})
		c.pass(time.Minute)

		c.requireDrain(moves.DrainIncomplete, "fussy done cold", "off done cold", "paused done live", "plain done live",
			"stored done live", "suspended stays ", "vol-stored done live")
		require.Equal(t, moves.DrainComplete, moves.GetDrain(c.core.Stale(), "h2").Status)
		require.Greater(t, len(*sent), 20)
		var got []string
		for _, m := range c.migrations() {
			got = append(got, fmt.Sprint(m.InstanceID, " ", m.Status, " ", m.Dest))
			require.Equal(t, root.UserID, m.UserID)
		}
		require.ElementsMatch(t, []string{"fussy error ", "fussy confirmed h3", "off confirmed h3",
			"paused completed h3", "plain completed h3", "stored completed h3",
			"second1 completed h3", "second2 completed h3"}, got)
		require.Equal(t, []structs.HostID{"h3"}, volumes.GetVolume(c.core.Stale(), "vol-stored").InSync())
		require.Equal(t, instances.VMStopped, c.instance("off").VM)
		c.requireQuiet()
	})
}

func TestDrainMovesAsManyAtATimeAsItMay(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.fill("h1", "i", 5)
		c.create("large", 4, "h1")
		c.hold = func(*instances.Operation) bool { return true }
		c.lead(c.KeepDrains)
		c.drain(DrainSpec{Parallel: 1})
		c.pass(time.Second)
		require.Equal(t, []int{1, 1}, []int{c.leaving("h1"), len(c.migrations())})
		require.NotEmpty(t, c.instance("large").OperationID)
		c.drain(DrainSpec{Parallel: 3})
		c.pass(time.Second)
		require.Equal(t, 3, c.leaving("h1"))
		c.hold = nil
		c.pass(10 * time.Second)
		c.requireDrain(moves.DrainComplete)
		require.Len(t, c.migrations(), 6)
	})
}

func TestDrainKeepsAntiAffinity(t *testing.T) {
	inCloud(t, []int64{4, 4, 64, 8}, func(t *testing.T, c *cloud) {
		apart := c.inGroup(instances.PolicyAntiAffinity)
		c.create("a", 1, "h1", apart)
		c.create("b", 1, "h2", apart)
		c.lead(c.KeepDrains)
		c.drain(DrainSpec{Hosts: []string{"h1", "h2"}})
		c.pass(10 * time.Second)
		require.Equal(t, []int{1, 1}, []int{len(c.on("h3")), len(c.on("h4"))})
	})
}

func TestDrainEndsAfterItsPresentMoves(t *testing.T) {
	for name, end := range map[string]func(*cloud){
		"cancel": func(c *cloud) { require.NoError(c.t, c.CancelDrain(ctx, root, "h1")) },
		"enable": func(c *cloud) { c.setDisabled("h1", false); c.setDisabled("h1", true) },
	} {
		t.Run(name, func(t *testing.T) {
			inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
				c.fill("h1", "i", 2)
				c.do(c.compute.Stop, "i1")
				c.hold = func(op *instances.Operation) bool { return op.Step == instances.StepImport }
				c.lead(c.KeepDrains)
				c.drain(DrainSpec{Parallel: 1})
				c.pass(time.Second)
				end(c)
				c.pass(time.Second)
				c.requireDrain(moves.DrainCancelling, "i1 moving ", "i2 stays ")
				c.hold = nil
				c.pass(time.Second)
				c.requireDrain(moves.DrainCancelled, "i1 done cold", "i2 stays ")
				require.Equal(t, instances.VMStopped, c.instance("i1").VM, "its migration is confirmed")
				c.drain(DrainSpec{})
				c.pass(2 * time.Second)
				c.requireDrain(moves.DrainComplete, "i2 done live")
			})
		})
	}
}

func TestDrainWaitsForOperationsAndTakesWhatArrives(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.create("arrives", 1, "h2")
		c.create("doomed", 1, "h1")
		c.create("unconfirmed", 1, "h2")
		require.NoError(t, c.compute.Migrate(ctx, root, "unconfirmed", "h1"))
		c.settle()
		c.hold = func(*instances.Operation) bool { return true }
		_, err := c.compute.LiveMigrate(ctx, root, "arrives", compute.LiveMigrateSpec{Host: "h1"})
		require.NoError(t, err)
		c.do(c.compute.ForceDelete, "doomed")
		plan, err := c.PlanDrain(ctx, root, DrainSpec{Hosts: []string{"h1", "h2"}})
		require.NoError(t, err)
		require.Equal(t, []string{"arrives done live", "unconfirmed done live"}, itemsOf(plan.After, "h1"))
		c.lead(c.KeepDrains)
		c.drain(DrainSpec{Hosts: []string{"h1", "h2"}})
		c.pass(time.Second)
		c.requireDrain(moves.DrainRunning, "arrives waiting ", "doomed waiting ", "unconfirmed waiting ")
		require.Contains(t, c.reason("arrives"), "(live-migration)")
		c.hold = nil
		c.pass(5 * time.Second)
		c.requireDrain(moves.DrainComplete, "arrives done live", "doomed done ", "unconfirmed done live")
	})
}

func TestDrainRestartsNoGuestWhoseMigrationWasCancelled(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.fill("h1", "i", 1)
		c.hold = func(op *instances.Operation) bool { return op.Step == instances.StepCheckDestination }
		c.lead(c.KeepDrains)
		c.drain(DrainSpec{})
		c.pass(time.Second)
		propose(c, commands.OperationCancel, &instances.OperationCancelRequest{ID: c.instance("i1").OperationID})
		c.pass(2 * time.Second)
		c.requireDrain(moves.DrainIncomplete, "i1 stays ")
		require.Len(t, c.migrations(), 1)
	})
}

func TestGuestWithDevicesMovesOnlyCold(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.fill("h1", "i", 1)
		c.giveDevice(c.instance("i1"))
		c.lead(c.KeepDrains)
		c.drain(DrainSpec{NoRestart: true})
		c.pass(time.Second)
		require.Contains(t, c.reason("i1"), "has devices of its host")
		c.drain(DrainSpec{})
		c.pass(2 * time.Second)
		c.requireDrain(moves.DrainComplete, "i1 done cold")
		require.Len(t, c.migrations(), 1)
	})
}

func TestDrainEndsWhenItsHostIsLost(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.fill("h1", "i", 2)
		c.hold = func(op *instances.Operation) bool { return op.Step == instances.StepMigrate }
		c.lead(c.KeepDrains)
		c.drain(DrainSpec{Parallel: 1})
		c.pass(time.Second)
		c.loseHost("h1")
		c.pass(time.Second)
		c.requireDrain(moves.DrainIncomplete, "i1 stays ", "i2 stays ")
		require.Equal(t, "its host is down", c.reason("i2"))
		c.do(c.compute.ForceDelete, "i1")
		c.do(c.compute.ForceDelete, "i2")
		propose(c, commands.HostDelete, &instances.HostDeleteRequest{HostID: "h1", Force: true})
		require.Nil(t, moves.GetDrain(c.core.Stale(), "h1"))
		require.Empty(t, itemsOf(c.core.Stale(), "h1"))
	})
}

func TestRestoredDrainMovesNothing(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.fill("h1", "i", 1)
		c.drain(DrainSpec{})
		propose(c, restore.Recovered, &fsm.None{})
		c.lead(c.KeepDrains)
		c.pass(time.Second)
		c.requireDrain(moves.DrainCancelled)
		require.Empty(t, c.migrations())
	})
}

func TestVolumesKeepAHostFromBeingEmpty(t *testing.T) {
	inCloud(t, threeHosts, func(t *testing.T, c *cloud) {
		c.addStores()
		c.create("i", 1, "h1", withVolume)
		c.lead(c.KeepDrains)
		c.drain(DrainSpec{})
		c.pass(2 * time.Second)
		c.requireDrain(moves.DrainIncomplete, "i done live", "vol-i stays ")
		require.Equal(t, "host h1 still has the only copy of one attached volume",
			moves.GetDrain(c.core.Stale(), "h1").Reason)

		c.do(c.compute.ForceDelete, "i")
		c.drain(DrainSpec{})
		c.pass(time.Second)
		c.requireDrain(moves.DrainComplete, "vol-i stays ")

		c.drain(DrainSpec{Hosts: []string{"h1", "h2", "h3"}, Volumes: true})
		c.pass(time.Second)
		c.requireDrain(moves.DrainIncomplete, "vol-i stays ")
		require.Contains(t, c.reason("vol-i"), "No store was found")

		c.setDisabled("h3", false)
		plan, err := c.PlanDrain(ctx, root, DrainSpec{Hosts: []string{"h1"}, Volumes: true})
		require.NoError(t, err)
		require.Equal(t, "h3", moves.GetItem(plan.After, "h1", "vol-i").Host)
		c.drain(DrainSpec{Volumes: true})
		c.pass(time.Second)
		c.requireDrain(moves.DrainComplete, "vol-i done live")
	})
}

func TestRefusedDrainChangesNothing(t *testing.T) {
	t.Parallel()
	c := newCloud(t, threeHosts...)
	c.fill("h1", "i", 1)
	c.loseHost("h3")
	refused := func(kind structs.Kind, err error) {
		require.Equal(t, kind, structs.KindOf(err), err)
		require.False(t, instances.GetHost(c.core.Stale(), "h1").Disabled)
		require.Nil(t, moves.GetDrain(c.core.Stale(), "h1"))
	}
	one := DrainSpec{Hosts: []string{"h1"}}
	refused(structs.KindForbidden, c.Drain(ctx, alice, one))
	refused(structs.KindNotFound, c.Drain(ctx, root, DrainSpec{Hosts: []string{"h1", "none"}}))
	refused(structs.KindConflict, c.Drain(ctx, root, DrainSpec{Hosts: []string{"h1", "h3"}}))
	refused(structs.KindNotFound, c.CancelDrain(ctx, root, "h1"))

	plan, err := c.PlanDrain(ctx, root, one)
	require.NoError(t, err)
	require.Equal(t, []string{"i1 done live"}, itemsOf(plan.After, "h1"))
}

// drawCloud returns hosts with instances of several sizes, states and server groups.
func drawCloud(t *rapid.T, most int) *cloud {
	memory := rapid.SliceOfN(rapid.Int64Range(4, 24), 2, 5).Draw(t, "hosts")
	c := newCloud(t, memory...)
	groups := []func(*instances.InstanceCreateRequest){func(*instances.InstanceCreateRequest) {},
		c.inGroup(instances.PolicyAntiAffinity), c.inGroup(instances.PolicySoftAntiAffinity),
		c.inGroup(instances.PolicyAffinity)}
	for i := range rapid.IntRange(1, most).Draw(t, "instances") {
		name := fmt.Sprint("i", i)
		host := structs.HostID(fmt.Sprint("h", rapid.IntRange(1, len(memory)).Draw(t, "host")))
		vcpus := rapid.SampledFrom([]int{1, 1, 8, 48}).Draw(t, "vcpus")
		if !c.create(name, rapid.Int64Range(1, 5).Draw(t, "memory"), host, rapid.SampledFrom(groups).Draw(t, "group"),
			func(r *instances.InstanceCreateRequest) { r.Instances[0].Flavor.VCPUs = vcpus }) {
			continue
		}
		switch id := structs.InstanceID(name); rapid.IntRange(0, 7).Draw(t, "state") {
		case 5:
			c.do(c.compute.Stop, id)
		case 6:
			c.do(c.compute.Pause, id)
		case 7:
			c.do(c.compute.Suspend, id)
		}
	}
	return c
}

func TestDrainPlanWritesNothingAndTheClusterAcceptsIt(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		c := drawCloud(t, 8)
		if rapid.Bool().Draw(t, "only cold") {
			c.setHost("h1", func(h *instances.Host) { h.Methods = []string{"ExportDisks"} })
		}
		spec := DrainSpec{Hosts: []string{"h1", "h2"}[:rapid.IntRange(1, 2).Draw(t, "drained")],
			NoRestart: rapid.Bool().Draw(t, "no restart")}
		before := c.bytes()
		plan, err := c.PlanDrain(ctx, root, spec)
		require.NoError(t, err)
		require.Equal(t, before, c.bytes())

		c.drain(spec) // no leader carries it out
		for _, host := range plan.Hosts {
			items := slices.SortedFunc(moves.Items(plan.After, host), func(a, b *moves.Item) int {
				return int(a.ModifyIndex) - int(b.ModifyIndex)
			})
			require.Len(t, items, len(c.on(host)))
			for _, it := range items {
				id := structs.InstanceID(it.ID)
				switch it.Moved {
				case moves.Live:
					_, err = c.compute.LiveMigrate(ctx, root, id, compute.LiveMigrateSpec{Host: it.Host})
					require.NoError(t, err)
				case moves.Cold:
					require.True(t, !spec.NoRestart || c.instance(id).VM == instances.VMStopped)
					require.NoError(t, c.compute.Migrate(ctx, root, id, it.Host))
					c.settle()
					require.NoError(t, c.compute.ConfirmResize(ctx, root, id))
				default:
					require.NotEmpty(t, it.Reason)
				}
				c.settle()
				require.Equal(t, it.Host, c.instance(id).Host)
			}
			require.Equal(t, len(c.on(host)) == 0, moves.GetDrain(plan.After, host).Status == moves.DrainComplete)
		}
	})
}
