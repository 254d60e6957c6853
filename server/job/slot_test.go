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
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func withVolume(count int) *api.JobSpec {
	spec := shopOf(count)
	spec.Groups[0].Volumes = []api.VolumeSpec{{Name: "data", Size: 2}}
	return spec
}

func (c *cloud) volumes() []*volumes.Volume { return slices.Collect(volumes.Volumes(c.core.Stale())) }

func (c *cloud) stopAndWait(o api.StopOptions) {
	require.NoError(c.t, c.Stop(c.ctx, alice, "shop", o))
	c.pass(5 * time.Second)
}

func TestVolumesOutliveEverythingButAPurgeOfThem(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := withVolume(2)
		c.settle(spec)
		id := c.slots()[1].Volume("data")
		require.Equal(t, "shop-web-1-data", *volumes.GetVolume(c.core.Stale(), id).Name)
		attached := func() {
			c.wait()
			require.NotNil(t, volumes.DiskOf(c.core.Stale(), c.slots()[1].InstanceID, id))
			require.Len(t, c.volumes(), 2)
		}
		spec.Groups[0].ConfigDrive = true
		c.run(spec)
		attached()
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 1))
		c.wait()
		c.requireStates(available, jobs.SlotStopped)
		require.Equal(t, api.JobAvailable, Status(c.core.Stale(), c.job()))
		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 2))
		attached()
		c.stopAndWait(api.StopOptions{})
		spec.Groups[0].Volumes[0].Size = 3
		c.run(spec)
		attached()
		first := c.instance(1).ID
		spec.Groups[0].Volumes[0].Size = 4
		c.run(spec)
		attached()
		require.Equal(t, first, c.instance(1).ID)
		require.Equal(t, int64(4), volumes.GetVolume(c.core.Stale(), id).SizeGiB)
		c.requireQuiet()

		spec.Groups[0].Volumes[0].Size = 3
		require.Contains(t, c.mistakes(alice, spec)[0], "cannot shrink from 4 to 3")
		c.settle(shopOf(2))
		require.Nil(t, volumes.DiskOf(c.core.Stale(), c.slots()[1].InstanceID, id))
		c.stopAndWait(api.StopOptions{Purge: true})
		require.Nil(t, c.job())
		require.Len(t, c.volumes(), 2)

		c.settle(withVolume(1))
		require.Len(t, c.volumes(), 3)
		c.stopAndWait(api.StopOptions{Purge: true, Volumes: true})
		require.Nil(t, c.job())
		require.Len(t, c.volumes(), 2)
	})
}

func TestMissingVolumeBlocksItsSlot(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(withVolume(1))
		c.stopAndWait(api.StopOptions{})
		require.NoError(t, c.Volumes.Delete(c.ctx, alice, c.volumes()[0].ID, volume.DeleteOptions{}))
		c.pass(time.Second)
		c.run(withVolume(1))
		c.requireStates(jobs.SlotBlocked)
		require.Contains(t, c.slots()[0].Reason, "-new-volumes")
		require.Empty(t, c.volumes())
		require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{NewVolumes: true}))
		c.wait()
		c.requireDeployed(1, 1)
	})
}

func TestVolumeOfABuildWithoutHostIsMadeAgain(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		require.NoError(t, c.submit(alice, withVolume(1)))
		time.Sleep(time.Second) // in a bubble; no host acts
		require.NoError(t, c.Compute.ForceDelete(c.ctx, alice, c.instance(0).ID))
		c.wait()
		c.requireDeployed(1, 1)
		require.Len(t, c.volumes(), 1)
	})
}

func TestSlotsKeepTheirAddressesAndFloatingIPs(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.addPublic()
		floating := func() []*networks.FloatingIP { return slices.Collect(networks.FloatingIPs(c.core.Stale())) }
		spec := checked(2, "0", "1")
		spec.Groups[0].Networks[0].FloatingIP, spec.Groups[0].Networks[0].Addresses = "public", []string{"10.0.9.9"}
		spec.Groups[0].Update.Canary = 1
		c.settle(spec)
		before := floating()
		require.Len(t, before, 2)
		require.Equal(t, "10.0.9.9", networks.GetPort(c.core.Stale(),
			c.slots()[0].Ports[0]).FixedIPs[0].Address.String())

		spec.Groups[0].ConfigDrive = true
		c.settle(spec)
		require.Len(t, c.slots(), 3)
		require.Equal(t, before, floating(), "an extra slot has none")
		c.order(jobs.Promote)
		require.Equal(t, before, floating())

		require.NoError(t, c.Scale(c.ctx, alice, "shop", "", 1))
		c.wait()
		require.Len(t, floating(), 1)
		require.NoError(t, c.Network.FloatingIPs.Delete(c.ctx, alice, floating()[0].ID, nil))
		c.pass(time.Minute)
		require.Len(t, floating(), 1)
		spec.Groups[0].Networks[0].FloatingIP, spec.Groups[0].Update.Canary = "", 0
		c.settle(spec)
		require.Empty(t, floating())
	})
}

func TestRefusedChangeInPlaceLeavesTheSlotInService(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(1)
		c.settle(spec)
		c.stop()
		spec.Groups[0].Metadata = map[string]string{"a": "b"}
		require.NoError(t, c.submit(alice, spec))
		c.setQuota(map[string]int64{"metadata_items": 0})
		c.lead()
		c.pass(time.Minute)
		c.requireStates(available)
		require.Contains(t, c.slots()[0].Reason, "metadata items")
		c.pass(time.Hour)
		c.requireDeployed(3, 1)
	})
}

func TestSlotOnASuspectHostIsNotRepaired(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(shopOf(1))
		ins := c.instance(0)
		c.crash(ins)
		c.setHost(ins.HostID, instances.HostSuspect)
		c.pass(time.Hour)
		c.requireStates(jobs.SlotUnhealthy)
		c.setHost(ins.HostID, instances.HostUp)
		c.pass(5 * time.Second)
		c.requireStates(available)
	})
}
