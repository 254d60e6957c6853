package job

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// checked returns a service with a check, and with the budget of max_unavailable and max_surge.
func checked(count int, unavailable, surge api.Amount) *api.JobSpec {
	spec := shopOf(count)
	g := &spec.Groups[0]
	g.Checks, g.Update = []api.CheckSpec{{Name: "ready", Port: 80}}, &api.UpdateSpec{}
	g.Budget = &api.BudgetSpec{MaxUnavailable: unavailable, MaxSurge: surge}
	return spec
}

// settle submits a spec, and lets time pass while its deployment is running.
func (c *cloud) settle(spec *api.JobSpec) {
	require.NoError(c.t, c.submit(alice, spec))
	c.wait()
}

func (c *cloud) wait() {
	for i := 0; Status(c.core.Stale(), c.job()) == api.JobChanging ||
		c.deployment().Status == jobs.DeploymentRunning; i++ {
		require.Less(c.t, i, 1000, "the job does not settle")
		c.pass(5 * time.Second)
	}
}

func (c *cloud) order(o jobs.Order) {
	require.NoError(c.t, c.Order(c.ctx, alice, "shop", o, 0))
	c.wait()
}

func (c *cloud) requireDeployed(version uint64, count int) {
	require.Equal(c.t, jobs.DeploymentSuccessful, c.deployment().Status, c.deployment().Reason)
	c.requireStates(slices.Repeat([]jobs.SlotState{available}, count)...)
	require.Equal(c.t, slices.Repeat([]uint64{version}, count), c.versions())
	for _, s := range c.slots() {
		require.Empty(c.t, Drift(c.core.Stale(), c.job(), s))
	}
	require.Equal(c.t, count, c.live())
}

func (c *cloud) versions() (all []uint64) {
	for _, s := range c.slots() {
		all = append(all, s.Version)
	}
	return all
}

// history returns the kinds of the operations on the instance of a slot, the oldest first.
func (c *cloud) history(index int) (kinds []instances.OperationKind) {
	for op := range instances.OperationsOfInstance(c.core.Stale(), c.slots()[index].InstanceID) {
		kinds = append(kinds, op.Kind)
	}
	slices.Reverse(kinds)
	return kinds
}

func TestEachChangeDoesTheLeast(t *testing.T) {
	type kinds = []instances.OperationKind
	rebuilt := kinds{instances.OpBuild, instances.OpStop, instances.OpRebuild, instances.OpStart}
	for name, tc := range map[string]struct {
		before, change func(*api.GroupSpec)
		want           kinds // nil is a new instance
	}{
		"policy": {nil, func(g *api.GroupSpec) { g.Repair = &api.RepairSpec{Delay: "1m"} }, rebuilt[:1]},
		"metadata": {nil, func(g *api.GroupSpec) {
			g.Metadata, g.Tags = map[string]string{"a": "b"}, []string{"t"}
		}, rebuilt[:1]},
		"floating": {nil, func(g *api.GroupSpec) { g.Networks[0].FloatingIP = "public" }, rebuilt[:1]},
		"groups": {nil, func(g *api.GroupSpec) {
			g.Networks[0].SecurityGroups = []string{"web", "default"}
		}, rebuilt[:1]},
		"flavor": {nil, func(g *api.GroupSpec) { g.Flavor = "m1.large" },
			kinds{instances.OpBuild, instances.OpResize, instances.OpConfirmResize}},
		"image":     {nil, func(g *api.GroupSpec) { g.Image = "next" }, rebuilt},
		"user data": {nil, func(g *api.GroupSpec) { g.UserData = "{{slot.name}}" }, rebuilt},
		"root volume": {func(g *api.GroupSpec) { g.RootVolume = 2 }, func(g *api.GroupSpec) {
			g.Image = "next"
		}, rebuilt},
		"both": {nil, func(g *api.GroupSpec) { g.Image, g.Flavor = "next", "m1.large" }, nil},
		"smaller": {func(g *api.GroupSpec) { g.Flavor = "m1.large" }, func(g *api.GroupSpec) {
			g.Flavor = "m1.small"
		}, nil},
		"drive":   {nil, func(g *api.GroupSpec) { g.ConfigDrive = true }, nil},
		"network": {nil, func(g *api.GroupSpec) { g.Networks = append(g.Networks, g.Networks[0]) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			inCloud(t, func(t *testing.T, c *cloud) {
				c.addPublic()
				propose(c, networks.SecurityGroupCreate, &networks.SecurityGroupCreateRequest{
					Groups: []networks.SecurityGroup{{Resource: networks.Resource{ProjectID: "p", Name: "web"},
						ID: "w"}}})
				spec := checked(2, "1", "0")
				if tc.before != nil {
					tc.before(&spec.Groups[0])
				}
				c.settle(spec)
				first, port := c.instance(0).ID, c.slots()[0].Ports[0]
				c.watchInvariants()
				tc.change(&spec.Groups[0])
				c.settle(spec)
				c.requireDeployed(2, 2)
				require.Equal(t, port, c.slots()[0].Ports[0])
				if require.Equal(t, tc.want != nil, first == c.instance(0).ID); tc.want != nil {
					require.Equal(t, tc.want, c.history(0))
				}
				c.requireQuiet()
			})
		})
	}
}

func TestCanaryWaitsForItsPromotion(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(4, "0", "2")
		spec.Groups[0].Update.Canary = 1
		c.settle(spec)
		c.requireDeployed(1, 4)
		c.watchInvariants()
		spec.Groups[0].Image = "next"
		c.settle(spec)
		require.Equal(t, []uint64{1, 1, 1, 1, 2}, c.versions())
		require.Equal(t, []string{"web"}, c.deployment().Canaries)
		require.Equal(t, networks.RankAvailable, networks.GetPort(c.core.Stale(), c.slots()[4].Ports[0]).Member.Rank)
		c.requireQuiet()
		require.Equal(t, jobs.DeploymentWaiting, c.deployment().Status, "waiting has no deadline")

		require.NoError(t, c.Compute.ForceDelete(c.ctx, alice, c.instance(0).ID))
		c.pass(time.Minute)
		require.Equal(t, []uint64{1, 1, 1, 1, 2}, c.versions(), "a repair is no canary")

		require.NoError(t, c.Order(c.ctx, alice, "shop", jobs.Promote, 0))
		c.pass(time.Second)
		require.Equal(t, []uint64{1, 1, 1, 2, 2, 2}, c.versions())
		c.order(jobs.Pause)
		c.pass(time.Hour)
		require.Equal(t, []uint64{1, 1, 1, 2, 2, 2}, c.versions())
		c.order(jobs.Resume)
		c.requireDeployed(2, 4)
		require.Len(t, c.ports(), 4)
		require.Equal(t, structs.KindConflict, structs.KindOf(c.Order(c.ctx, alice, "shop", jobs.Promote, 0)))

		spec.Groups[0].Image, spec.Groups[0].Update = "disk", &api.UpdateSpec{Canary: 3, AutoPromote: true}
		c.settle(spec)
		c.requireDeployed(3, 4)
	})
}

func TestCanaryOfAnEarlierVersionCounts(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(2, "0", "1")
		spec.Groups[0].Update.Canary = 1
		c.settle(spec)
		spec.Groups[0].Image, spec.Groups[0].Metadata = "next", map[string]string{"fake_check": "fail"}
		c.run(spec)
		spec.Groups[0].Update.HealthyDeadline = "11s"
		c.run(spec)
		c.pass(time.Minute)
		c.requireDeployed(4, 2)
	})
}

func TestSlotLeavesDNSBeforeItsGuestStops(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(1, "1", "0")
		c.settle(spec)
		spec.Groups[0].Image = "next"
		require.NoError(t, c.submit(alice, spec))
		c.pass(lingerFor - time.Second)
		require.Equal(t, networks.RankNone, networks.GetPort(c.core.Stale(), c.ports()[0]).Member.Rank)
		require.Len(t, c.history(0), 1)
		c.pass(3 * time.Second)
		require.Contains(t, c.history(0), instances.OpStop)
	})
}

func TestFailingVersionIsReverted(t *testing.T) {
	failing := map[string]string{"fake_check": "fail"}
	for name, change := range map[string]func(*api.GroupSpec){
		"rebuild": func(g *api.GroupSpec) { g.Image, g.Metadata = "next", failing },
		"place":   func(g *api.GroupSpec) { g.Metadata = failing },
		"check":   func(g *api.GroupSpec) { g.Checks[0].Port = 81 },
		"canary": func(g *api.GroupSpec) {
			g.Image, g.Metadata, g.Budget, g.Update.Canary = "next", failing, &api.BudgetSpec{MaxSurge: "1"}, 1
		},
		"resize":  func(g *api.GroupSpec) { g.Flavor, g.Checks[0].Port = "m1.large", 81 },
		"renamed": func(g *api.GroupSpec) { g.Name, g.Metadata = "www", failing },
		"no room": func(g *api.GroupSpec) {
			g.Flavor, g.Budget = "huge", &api.BudgetSpec{MaxUnavailable: "0", MaxSurge: "1"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCloud(t, func(t *testing.T, c *cloud) {
				c.setQuota(map[string]int64{"ram": -1})
				spec := checked(3, "1", "0")
				c.settle(spec)
				first, last := c.instance(0).ID, c.instance(2).ID
				change(&spec.Groups[0])
				c.settle(spec)
				c.requireDeployed(3, 3)
				failed := jobs.GetDeployment(c.core.Stale(), shop, 2)
				require.Equal(t, jobs.DeploymentFailed, failed.Status)
				require.Regexp(t, "(connection refused|fits on none.*); version 3 reverts to version 1", failed.Reason)
				require.Equal(t, []structs.InstanceID{first, last},
					[]structs.InstanceID{c.instance(0).ID, c.instance(2).ID})
				require.Len(t, c.history(0), 1, "the failure has not reached the first slot")
				c.requireQuiet()
			})
		})
	}
}

func TestFailureWithoutRevertKeepsTheVersions(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(2, "1", "0")
		spec.Groups[0].Update.AutoRevert, spec.Groups[0].Repair = new(false), &api.RepairSpec{UnhealthyAfter: "0s"}
		c.settle(spec)
		spec.Groups[0].Image, spec.Groups[0].Metadata = "next", map[string]string{"fake_check": "fail"}
		c.settle(spec)
		require.Equal(t, jobs.DeploymentFailed, c.deployment().Status)
		require.NoError(t, c.Compute.ForceDelete(c.ctx, alice, c.instance(0).ID))
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 3))
		c.pass(time.Minute)
		require.Equal(t, []uint64{1, 2, 1}, c.versions())
		c.requireStates(available, jobs.SlotUnhealthy, available)
		c.requireQuiet()

		require.NoError(t, c.Revert(c.ctx, bob, "shop", api.RevertRequest{}))
		c.wait()
		c.requireDeployed(3, 3)
		require.Equal(t, structs.UserID("bob"), c.job().Owner.UserID)
		require.Equal(t, structs.KindNotFound,
			structs.KindOf(c.Revert(c.ctx, bob, "shop", api.RevertRequest{Version: 9})))
	})
}

func TestFailedRevertIsNotReverted(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(2, "1", "0")
		c.settle(spec)
		c.sick[c.instance(1).ID], spec.Groups[0].Image = true, "next"
		c.settle(spec)
		require.Equal(t, uint64(3), c.job().Version)
		require.Equal(t, jobs.DeploymentFailed, c.deployment().Status)
	})
}

func TestOperationThatFailsLeadsToANewInstance(t *testing.T) {
	for _, kind := range []instances.OperationKind{instances.OpRebuild, instances.OpResize} {
		t.Run(string(kind), func(t *testing.T) {
			inCloud(t, func(t *testing.T, c *cloud) {
				spec := checked(1, "1", "0")
				c.settle(spec)
				first := c.instance(0).ID
				c.fail = func(op *instances.Operation) string {
					return map[bool]string{true: "no"}[op.Kind == kind && op.Status == instances.OpRunning]
				}
				if spec.Groups[0].Image = "next"; kind == instances.OpResize {
					spec.Groups[0].Image, spec.Groups[0].Flavor = "disk", "m1.large"
				}
				c.settle(spec)
				c.requireDeployed(2, 1)
				require.NotEqual(t, first, c.instance(0).ID)
			})
		})
	}
}

func TestInstanceStaysIfItsReplacementWouldNotFit(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.setQuota(map[string]int64{"ram": -1})
		spec := checked(1, "1", "0")
		c.settle(spec)
		first := c.instance(0).ID
		spec.Groups[0].Flavor = "huge"
		c.settle(spec)
		c.requireDeployed(3, 1)
		require.Equal(t, first, c.instance(0).ID)
	})
}

func TestSlotThatIsWantedAgainFinishesItsReplacement(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(1, "1", "0")
		c.settle(spec)
		spec.Groups[0].ConfigDrive = true
		c.run(spec)
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 0))
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 1))
		c.wait()
		require.True(t, c.instance(0).ConfigDrive)
	})
}

func TestAllowRefusesWorseChanges(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(1, "1", "0")
		spec.Groups[0].Update.Allow = "resize"
		c.settle(spec)
		spec.Groups[0].Image = "next"
		require.Equal(t, []string{`/groups/0/update/allow group "web": the change of image needs a rebuild, and ` +
			`allow is "resize"`}, c.mistakes(alice, spec))

		spec.Groups[0].Image, spec.Groups[0].Flavor = "disk", "m1.large"
		c.settle(spec)
		require.NoError(t, c.Revert(c.ctx, alice, "shop", api.RevertRequest{Version: 1}))
		c.wait()
		require.Equal(t, `shop-web-0 needs a replace, and allow is "resize"`, c.deployment().Reason)
	})
}

func TestDeploymentWaitsForAHeldSlot(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(3, "2", "0")
		c.settle(spec)
		require.NoError(t, c.Compute.Stop(c.ctx, alice, c.instance(2).ID))
		c.pass(time.Second)
		spec.Groups[0].Image = "next"
		c.settle(spec)
		require.Equal(t, []uint64{2, 2, 1}, c.versions())
		require.Equal(t, "shop-web-2 is held: its instance was stopped", c.deployment().Reason)
		c.requireQuiet()
		require.NoError(t, c.Compute.Start(c.ctx, alice, c.instance(2).ID))
		c.pass(time.Minute)
		c.requireDeployed(2, 3)
	})
}

func TestGroupsKeepTheirOrder(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(1, "1", "0")
		spec.Groups = append(spec.Groups, checked(1, "1", "0").Groups[0])
		spec.Groups[0].After, spec.Groups[1].Name = []string{"db"}, "db"
		c.run(spec)
		c.requireStates(jobs.SlotStarting, jobs.SlotPending)
		c.wait()
		spec.Groups[0].Image, spec.Groups[1].Image = "next", "next"
		c.run(spec)
		require.Equal(t, []uint64{2, 1}, c.versions())
		c.wait()
		c.requireDeployed(2, 2)

		spec.Groups, spec.Groups[0].After = spec.Groups[:1], nil
		c.settle(spec)
		c.requireDeployed(3, 1)
	})
}

func TestDriftIsShownAndCorrectedByTheNextRun(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(2, "1", "0")
		c.settle(spec)
		_, err := c.Compute.SetMetadata(c.ctx, alice, compute.RuleUpdateMetadata, c.instance(0).ID,
			map[string]string{"a": "b"}, false)
		require.NoError(t, err)
		require.NoError(t, c.Compute.Rebuild(c.ctx, alice, c.instance(1).ID, compute.RebuildSpec{ImageID: nextID}))
		v, err := c.Compute.Volumes.CreateVolume(c.ctx, alice, compute.VolumeSpec{SizeGiB: 1})
		require.NoError(t, err)
		c.pass(time.Second)
		_, err = c.Compute.AttachVolume(c.ctx, alice, c.instance(0).ID, compute.AttachmentSpec{VolumeID: v.ID}, false)
		require.NoError(t, err)
		c.pass(time.Minute)
		c.requireQuiet()
		require.Equal(t, []string{"metadata", "attachments"}, Drift(c.core.Stale(), c.job(), c.slots()[0]))
		require.Equal(t, []string{"image"}, Drift(c.core.Stale(), c.job(), c.slots()[1]))
		c.settle(spec)
		c.requireDeployed(1, 2)
	})
}

func TestRestartKeepsTheBudget(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(checked(3, "0", "1"))
		c.watchInvariants()
		require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{}))
		c.pass(3 * time.Minute)
		c.requireDeployed(1, 3)
		for i := range 3 {
			require.Equal(t, []instances.OperationKind{instances.OpBuild, instances.OpSoftReboot}, c.history(i))
		}
		kept, replaced := c.instance(0).ID, c.instance(1).ID
		require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{Slot: "shop-web-1", Replace: true}))
		c.pass(2 * time.Minute)
		c.requireDeployed(1, 3)
		require.True(t, kept == c.instance(0).ID && replaced != c.instance(1).ID)
		require.Equal(t, structs.KindNotFound,
			structs.KindOf(c.Restart(c.ctx, alice, "shop", api.RestartRequest{Slot: "x"})))
	})
}

func TestRestartLeavesAFailedBuildToItsRepair(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(checked(0, "1", "0"))
		c.fail = func(*instances.Operation) string { return "the step fails" }
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 1))
		c.pass(time.Second)
		require.Equal(t, instances.VMError, c.instance(0).VM)

		c.fail = nil
		require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{}))
		c.pass(3 * time.Minute)
		c.requireStates(available)
	})
}

func TestUnhealthyGuestsAreRebootedOneAtATimeAndThenReplaced(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(2, "1", "0")
		spec.Groups[0].Repair = &api.RepairSpec{Restarts: new(1)}
		c.settle(spec)
		c.sick[c.instance(0).ID], c.sick[c.instance(1).ID] = true, true
		c.stop() // so that the keeper sees both failures at once
		c.runChecks()
		c.lead()
		c.pass(4 * time.Minute)
		c.requireStates(jobs.SlotUnhealthy, jobs.SlotUnhealthy)
		require.Equal(t, networks.RankRunning, networks.GetPort(c.core.Stale(), c.ports()[0]).Member.Rank)
		c.pass(2 * time.Minute)
		c.requireStates(jobs.SlotUnhealthy, jobs.SlotStarting)
		require.Equal(t, []instances.OperationKind{instances.OpBuild, instances.OpHardReboot}, c.history(1))
		host := c.instance(1).HostID
		c.sick[c.instance(0).ID] = false // a check that fails in all slots replaces none
		c.pass(30 * time.Minute)
		c.requireDeployed(1, 2)
		require.Equal(t, host, c.slots()[1].Avoid)
	})
}

func TestReportForAnEarlierBootIsIgnored(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(checked(1, "1", "0"))
		ins, boot := c.instance(0), c.slots()[0].Health.Boot
		require.NoError(t, c.Compute.Reboot(c.ctx, alice, ins.ID, true))
		c.requireStates(jobs.SlotStarting)
		c.core.Drive(nil)
		c.core.Write(func(tx *state.Txn) { jobs.RecordHealth(tx, ins.HostID, ins.ID, boot, "") })
		time.Sleep(time.Minute) // in a bubble
		c.requireStates(jobs.SlotStarting)
	})
}

func TestExtraSlotCoversForALostOne(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(checked(1, "1", "0"))
		c.watchInvariants()
		host := c.instance(0).HostID
		c.loseHost(host)
		c.pass(50 * time.Second)
		c.requireStates(jobs.SlotLost)
		c.pass(30 * time.Second)
		c.requireStates(jobs.SlotLost, available)
		c.requireQuiet()
		c.returnHost(host)
		c.pass(time.Minute)
		c.requireDeployed(1, 1)

		for h := range instances.Hosts(c.core.Stale()) {
			c.loseHost(h.ID)
		}
		c.pass(time.Hour)
		c.requireStates(jobs.SlotLost)
	})
}

func TestJobKeepsTenVersionsAndTheStableOne(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(1, "1", "0")
		c.settle(spec)
		for i := range 15 {
			spec.Groups[0].Checks[0].Port = 100 + i
			c.run(spec)
		}
		kept := slices.Collect(jobs.Versions(c.core.Stale(), shop))
		require.Equal(t, []uint64{11, 1, 7}, []uint64{uint64(len(kept)), kept[0].Number, kept[1].Number})
		require.Equal(t, jobs.DeploymentCancelled, jobs.GetDeployment(c.core.Stale(), shop, 15).Status)
		c.order(jobs.Fail)
		c.requireDeployed(17, 1)
	})
}
