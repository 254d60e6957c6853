package job

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/owners"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

const available = jobs.SlotAvailable

func TestLifeOfAJob(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(3)
		spec.Groups[0].Metadata = map[string]string{"node": "{{slot.index}} of {{job.name}}"}
		spec.Groups[0].UserData = "\"{{slot.name}}\"\n${x} {{other}}"
		c.run(spec)
		c.requireStates(available, available, available)
		last := c.instance(2)
		require.Equal(t, []string{"shop-web-2", "shop-web-2", "2 of shop", "\"shop-web-2\"\n${x} {{other}}"},
			[]string{last.Name, last.Hostname, last.Metadata["node"], string(last.UserData)})
		c.requireQuiet()

		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 2))
		c.run(spec)
		c.pass(lingerFor)
		c.requireStates(available, available)
		require.Equal(t, uint64(1), jobs.Get(c.core.Stale(), shop).Version, "an unchanged file makes no version")
		ports := c.ports()
		require.Len(t, ports, 2)

		require.NoError(t, c.Stop(c.ctx, alice, "shop", api.StopOptions{}))
		c.pass(time.Second)
		c.requireStates(jobs.SlotStopped, jobs.SlotStopped)
		require.Zero(t, c.live())
		require.Equal(t, structs.KindConflict, structs.KindOf(c.Scale(c.ctx, alice, "shop", "", 1)))
		c.requireQuiet()

		spec.Groups[0].UserData = "new"
		c.run(spec)
		c.requireStates(available, available)
		require.Equal(t, ports, c.ports())
		require.Equal(t, "new", string(c.instance(0).UserData))
		spec.Groups[0].Count = new(1)
		c.run(spec)
		c.pass(lingerFor)
		c.requireStates(available)

		require.NoError(t, c.Stop(c.ctx, alice, "shop", api.StopOptions{Purge: true}))
		c.pass(time.Second)
		require.Nil(t, jobs.Get(c.core.Stale(), shop))
		require.Zero(t, c.live())
		require.Empty(t, c.ports())
	})
}

func TestDeletedInstanceIsBuiltAgain(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(1))
		first, ports := c.instance(0).ID, c.ports()
		require.NoError(t, c.Compute.Delete(c.ctx, alice, first)) // a soft delete
		c.pass(time.Second)
		c.requireStates(available)
		require.NotEqual(t, first, c.instance(0).ID)
		require.Equal(t, 1, c.live())
		require.Equal(t, ports, c.ports())
		require.Equal(t, string(c.instance(0).ID), networks.GetPort(c.core.Stale(), ports[0]).DeviceID)
	})
}

func TestCrashesLeadToStartsAndThenANewInstance(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(1))
		first := c.instance(0).ID
		for i, delay := range []time.Duration{15 * time.Second, 30 * time.Second, time.Minute} {
			c.crash(c.instance(0))
			c.pass(delay - 3*time.Second)
			c.requireStates(jobs.SlotUnhealthy)
			c.pass(5 * time.Second)
			c.requireStates(available)
			require.Equal(t, i < 2, c.instance(0).ID == first)
		}
		c.pass(healthyFor + time.Minute)
		require.Zero(t, c.slots()[0].Repairs)
		c.requireQuiet()
	})
}

func TestFailedBuildsAndDeletionsAreRepeatedSlowly(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.fail = func(*instances.Operation) string { return "host-0 has no disk" }
		c.run(shopOf(1))
		c.requireStates(jobs.SlotUnhealthy)
		require.NotContains(t, c.slots()[0].Reason, "host-")
		c.pass(5 * time.Minute)
		require.LessOrEqual(t, c.slots()[0].Repairs, 5)
		require.LessOrEqual(t, c.live(), 1)
		c.fail = nil
		c.pass(20 * time.Minute)
		c.requireStates(available)
	})
}

func TestUsersHoldSlots(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(3))
		require.NoError(t, c.Compute.Stop(c.ctx, alice, c.instance(0).ID))
		require.NoError(t, c.Compute.Pause(c.ctx, alice, c.instance(1).ID))
		locked := c.instance(2).ID
		require.NoError(t, c.Compute.Lock(c.ctx, alice, locked, nil))
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "web", 2))
		c.pass(time.Second)
		c.requireQuiet()
		c.requireStates(jobs.SlotHeld, jobs.SlotHeld, jobs.SlotHeld)

		require.NoError(t, c.Scale(c.ctx, alice, "shop", "web", 3))
		require.NoError(t, c.Compute.Start(c.ctx, alice, c.instance(0).ID))
		require.NoError(t, c.Compute.Unpause(c.ctx, alice, c.instance(1).ID))
		require.NoError(t, c.Compute.Unlock(c.ctx, alice, locked))
		c.pass(time.Second)
		c.requireStates(available, available, available)
		require.Equal(t, locked, c.instance(2).ID)
	})
}

func TestHalfRestoredInstanceIsNotReplaced(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(1))
		ins := c.instance(0).Copy()
		ins.VM, ins.Power = instances.VMStopped, instances.PowerShutdown
		ins.Incomplete = &instances.Restore{BackupID: "b"}
		c.core.Write(func(tx *state.Txn) { instances.PutInstance(tx, ins) })
		c.pass(time.Hour)
		c.requireStates(jobs.SlotHeld)
		require.Contains(t, c.slots()[0].Reason, "the restore of its backup has broken off")
		require.Equal(t, ins.ID, c.instance(0).ID)
	})
}

func TestSlotWithoutItsPortWaitsForAPerson(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(1))
		old := c.ports()[0]
		c.core.Write(func(tx *state.Txn) { networks.ReleasePort(tx, networks.GetPort(tx, old), true, 0) })
		c.pass(time.Hour)
		c.requireStates(jobs.SlotUnhealthy)
		c.run(shopOf(1))
		c.requireStates(available)
		require.Equal(t, c.ports(), c.slots()[0].Ports)
	})
}

func TestDeletionOnALostHostIsNoProof(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(1)
		spec.Groups[0].Repair = &api.RepairSpec{LostAfter: "24h"}
		c.run(spec)
		old := c.instance(0)
		c.loseHost(old.HostID)
		c.pass(2 * time.Second)
		require.Equal(t, "its host is down and not fenced", c.slots()[0].Reason)
		require.NoError(t, c.Compute.ForceDelete(c.ctx, alice, old.ID))
		c.pass(time.Second)
		c.requireQuiet()
		c.requireStates(jobs.SlotLost)
		require.Zero(t, c.live())

		c.fence(old.HostID)
		c.pass(2 * time.Second)
		c.requireStates(available)
		require.NotEqual(t, old.HostID, c.instance(0).HostID)
	})
}

func TestSlotsThatDoNotFitWaitWithoutWriting(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.setQuota(map[string]int64{"ram": -1})
		spec := shopOf(2)
		spec.Groups[0].Flavor = "huge"
		c.run(spec)
		c.requireStates(jobs.SlotBlocked, jobs.SlotBlocked)
		require.Contains(t, c.slots()[0].Reason, "fits on none of 2 hosts")
		c.pass(time.Hour) // until the deployment has failed
		c.requireQuiet()
		require.Zero(t, c.live())
		c.run(shopOf(2))
		c.requireStates(available, available)

		c.setQuota(map[string]int64{"instances": 1})
		require.NoError(t, c.Compute.ForceDelete(c.ctx, alice, c.instance(0).ID))
		c.pass(time.Second)
		c.requireStates(jobs.SlotBlocked, available)
		c.requireQuiet()
		c.setQuota(map[string]int64{"instances": 2})
		c.pass(maxRefusal + 2*time.Second)
		c.requireStates(available, available)
	})
}

func TestOnlyWhatFitsIsCreated(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.setQuota(map[string]int64{"ram": -1})
		propose(c, instances.FlavorCreate, &instances.FlavorCreateRequest{Flavor: instances.Flavor{ID: "whole",
			Name: "whole", VCPUs: 1, MemoryMiB: 7 << 20, RootGiB: 1, Public: true}})
		spec := shopOf(4)
		spec.Groups[0].Flavor = "whole"
		c.run(spec)
		c.requireStates(available, available, jobs.SlotBlocked, jobs.SlotBlocked)
		c.pass(time.Hour)
		c.requireQuiet()
		require.Empty(t, slices.Collect(instances.AllDeletedInstances(c.core.Stale())))
	})
}

func TestSlotsWithoutAddressesWaitWithoutWriting(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.setQuota(map[string]int64{"instances": -1, "cores": -1})
		c.settle(shopOf(addresses + 1))
		c.requireQuiet()
		require.Contains(t, c.slots()[addresses].Reason, "No more IP addresses")
		require.NoError(t, c.Compute.ForceDelete(c.ctx, alice, c.instance(0).ID))
		c.pass(time.Second)
		require.Equal(t, available, c.slots()[0].State, "it has its address")
	})
}

func TestOrphanIsNeitherDestroyedNorDoubled(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(1))
		ins, other := c.instance(0), instances.HostByName(c.core.Stale(), "host-0")
		if other.ID == ins.HostID {
			other = instances.HostByName(c.core.Stale(), "host-1")
		}
		c.core.Write(func(tx *state.Txn) {
			instances.PutOrphan(tx, &instances.Orphan{HostID: other.ID, Guest: instances.Guest{InstanceID: ins.ID}})
		})
		c.crash(ins)
		c.pass(time.Hour)
		c.requireStates(jobs.SlotHeld)
		require.NoError(t, c.Compute.ForceDelete(c.ctx, alice, ins.ID))
		c.pass(time.Hour)
		c.requireStates(jobs.SlotLost, available)
		c.core.Write(func(tx *state.Txn) { instances.DeleteOrphan(tx, ins.ID, other.ID) })
		c.pass(time.Minute)
		c.requireStates(available)
	})
}

func TestOrphanOnALivingHostThatIsForcedDownKeepsItsSlot(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(1))
		ins, other := c.instance(0), c.core.AddHost("other")
		c.core.Write(func(tx *state.Txn) {
			instances.PutOrphan(tx, &instances.Orphan{HostID: other.ID, Guest: instances.Guest{InstanceID: ins.ID}})
		})
		require.NoError(t, c.Compute.ForceDelete(c.ctx, alice, ins.ID))
		propose(c, commands.HostAdmin, &instances.HostAdminRequest{HostID: other.ID, ForcedDown: new(true)})
		c.pass(30 * time.Second)
		c.requireStates(jobs.SlotLost)
		c.loseHost(other.ID)
		c.pass(30 * time.Second)
		c.requireStates(available)
	})
}

// After a restore, a host can have a newer guest of an instance, which it does not destroy.
func TestDeletionWaitsForTheOrphanOnItsHost(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(1))
		ins := c.instance(0)
		c.core.Write(func(tx *state.Txn) {
			instances.PutOrphan(tx, &instances.Orphan{HostID: ins.HostID,
				Guest: instances.Guest{InstanceID: ins.ID, Generation: ins.Generation + 1}})
		})
		c.fail = func(*instances.Operation) string { return "the generation is stale" }
		require.NoError(t, c.Stop(c.ctx, alice, "shop", api.StopOptions{}))
		c.pass(time.Minute)
		c.requireStates(jobs.SlotHeld)
		c.requireQuiet()
		c.fail = nil
		c.core.Write(func(tx *state.Txn) { instances.DeleteOrphan(tx, ins.ID, ins.HostID) })
		c.pass(time.Minute)
		c.requireStates(jobs.SlotStopped)
	})
}

func TestGuestThatIsOffSurvivesTheRebootOfItsHost(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(1)
		spec.Groups[0].OnPartition = "stop"
		c.run(spec)
		ins := c.instance(0)
		c.crash(ins)
		c.loseHost(ins.HostID)
		c.pass(time.Hour)
		c.requireStates(jobs.SlotLost, available)
		c.returnHost(ins.HostID)
		c.pass(time.Minute)
		c.requireStates(available)
		require.Equal(t, ins.ID, c.instance(0).ID)
	})
}

func TestJobsGoWithThePurgeOfTheirProject(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		propose(c, identities.IdentityUpsert, &identities.IdentityUpsertRequest{
			Domains:  []identities.Domain{{ID: "d", Name: "d"}},
			Projects: []identities.Project{{ID: "p", Name: "p", DomainID: "d"}}})
		c.run(shopOf(1))
		propose(c, identities.ProjectDelete, &identities.ProjectDeleteRequest{ID: "p"})
		c.requireStates(available)
		propose(c, owners.Purge, &owners.PurgeRequest{ProjectID: "p"})
		require.Nil(t, jobs.Get(c.core.Stale(), shop))
		require.Empty(t, c.slots())
		c.requireQuiet()
	})
}

func TestAnotherMemberTakesOver(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		propose(c, instances.KeypairCreate, &instances.KeypairCreateRequest{Keypair: instances.Keypair{UserID: "alice",
			Name: "mine", PublicKey: "ssh-ed25519 alice"}})
		spec := shopOf(2)
		spec.Groups[0].Key = "mine"
		c.run(spec)
		c.mu.Lock()
		delete(c.users, "alice")
		c.mu.Unlock()
		require.NoError(t, c.Compute.ForceDelete(c.ctx, bob, c.instance(0).ID))
		c.pass(time.Second)
		c.requireStates(jobs.SlotBlocked, available)
		require.Contains(t, c.slots()[0].Reason, "take over")

		require.NoError(t, c.submit(bob, spec))
		c.pass(time.Second)
		c.requireStates(available, available)
		require.Equal(t, structs.UserID("bob"), c.instance(0).UserID)
		require.Equal(t, []string{"ssh-ed25519 alice"}, c.instance(0).PublicKeys)
	})
}

func TestDecisionOfADeposedLeaderHasNoEffect(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.stop()
		require.NoError(t, c.submit(alice, shopOf(1)))
		rd := c.core.Stale()
		late := &step{slot: c.slots()[0], action: create, version: 1}
		c.lead()
		c.pass(time.Second)
		err := c.call(c.ctx, alice, rd, late)
		require.True(t, structs.IsChanged(err), err)
		require.Equal(t, 1, c.live())
		require.Len(t, c.ports(), 1)

		c.stop()
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 0))
		retiring := c.slots()[0]
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 1))
		err = c.call(c.ctx, alice, rd, &step{action: remove, slot: retiring})
		require.True(t, structs.IsChanged(err), err)
	})
}

func TestLargeJobDoesNotStarveAnother(t *testing.T) {
	testtool.Slow(t)
	inCloud(t, func(t *testing.T, c *cloud) {
		c.setQuota(map[string]int64{"instances": -1, "cores": -1, "ram": -1})
		c.stop()
		large := shopOf(maxTurn + 1)
		large.Name, large.Groups[0].Networks = "large", nil
		require.NoError(t, c.submit(alice, large))
		require.NoError(t, c.submit(alice, shopOf(1)))
		c.lead()
		time.Sleep(pace + pace/2) // in a bubble
		require.NotEmpty(t, c.slots()[0].InstanceID)
		require.Less(t, c.live(), maxTurn+2)
	})
}

func TestStoppedSlotStaysHeldWhenItsHistoryIsReaped(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.run(shopOf(1))
		id := c.instance(0).ID
		require.NoError(t, c.Compute.Stop(c.ctx, alice, id))
		c.pass(time.Second)
		stop := slices.Collect(instances.OperationsOfInstance(c.core.Stale(), id))[0]
		c.core.Write(func(tx *state.Txn) { instances.DeleteOperation(tx, stop.ID) })
		c.stop()
		c.lead()
		c.pass(time.Minute)
		c.requireStates(jobs.SlotHeld)
	})
}
