package job

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func TestVolumeAndPortDoNotGoWithTheirInstance(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(withVolume(1))
		slot := c.slots()[0]
		id := slot.Volume("data")
		err := c.Compute.UpdateAttachment(c.ctx, alice, slot.InstanceID, string(id),
			compute.AttachmentChange{VolumeID: string(id), DeleteOnTermination: new(true)})
		require.ErrorContains(t, err, "slot shop-web-0 of job shop")
		_, err = ec2s.InterfaceChange.Propose(c.ctx, c.core,
			&ec2s.InterfaceRequest{ID: slot.Ports[0], OfInstance: new(true)})
		require.Equal(t, structs.KindConflict, structs.KindOf(err))

		c.core.Write(func(tx *state.Txn) { // as an earlier log format allows
			volumes.UpdateDisk(tx, volumes.DiskOf(tx, slot.InstanceID, id), 1,
				func(d *volumes.Disk) { d.DeleteOnTermination = true })
		})
		added := c.attachVolume(0)
		require.NoError(t, c.Compute.UpdateAttachment(c.ctx, alice, slot.InstanceID, added,
			compute.AttachmentChange{VolumeID: added, DeleteOnTermination: new(true)}))
		c.stopAndWait(api.StopOptions{})
		require.Len(t, c.volumes(), 2)

		_, err = c.Compute.Create(c.ctx, alice, compute.CreateSpec{Name: "other", FlavorID: "1", ImageID: diskID,
			Devices: []compute.BlockDevice{
				{SourceType: "volume", UUID: string(id), BootIndex: -1, DeleteOnTermination: true}}})
		require.ErrorContains(t, err, "slot shop-web-0 of job shop")
	})
}

func TestRunSecuresAndEnablesAPort(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(shopOf(1))
		_, err := c.Network.Ports.Update(c.ctx, alice, c.ports()[0], network.Change[networks.PortSpec]{
			Given: network.Given{"security_groups", "port_security_enabled"}, Apply: func(p *networks.PortSpec) {
				p.Port.Groups, p.Port.NoSecurity = nil, true
				p.Port.AdminDown = true
			}})
		require.NoError(t, err)
		require.Equal(t, []string{"security_groups", "port_security", "admin_state"}, c.drift(0))
		c.settle(shopOf(1))
		c.requireDeployed(1, 1)
		require.False(t, networks.GetPort(c.core.Stale(), c.ports()[0]).NoSecurity)
	})
}

func TestVolumeThatWasGivenAwayIsMissing(t *testing.T) {
	for _, purges := range []bool{false, true} {
		t.Run(fmt.Sprint(purges), func(t *testing.T) {
			inCloud(t, func(t *testing.T, c *cloud) {
				c.settle(withVolume(1))
				first, id := c.instance(0).ID, c.volumes()[0].ID
				require.NoError(t, c.Compute.DetachVolume(c.ctx, alice, first, string(id), false))
				c.pass(time.Second)
				offer, key, err := c.Volumes.CreateTransfer(c.ctx, alice, volume.TransferSpec{VolumeID: id})
				require.NoError(t, err)
				stranger := alice
				stranger.ProjectID = "other"
				_, err = c.Volumes.AcceptTransfer(c.ctx, stranger, offer.ID, key)
				require.NoError(t, err)
				c.pass(time.Minute)
				require.Contains(t, c.slots()[0].Reason, "its volume data is missing")
				c.replaceAll()
				c.pass(time.Minute)
				c.requireUntouched(0, first)
				if purges {
					c.stopAndWait(api.StopOptions{Purge: true, Volumes: true})
					require.Nil(t, c.job())
				} else {
					require.NoError(t, c.Restart(c.ctx, alice, "shop", api.RestartRequest{NewVolumes: true}))
					c.pass(2 * time.Minute)
					c.requireDeployed(1, 1)
				}
				require.Equal(t, volumes.Available, volumes.GetVolume(c.core.Stale(), id).Status)
				c.requireQuiet()
			})
		})
	}
}

func TestSlotIsNotCorrectedTowardsItsOldVersion(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec, db, web := withDatabase(2)
		web.After = []string{"db"}
		db.Update = &api.UpdateSpec{Canary: 1}
		c.settle(spec)
		first := c.instance(0).ID
		db.Flavor, db.Tags, web.Metadata = "m1.large", []string{"new"}, bad
		c.settle(spec)
		c.order(jobs.Promote)
		web.Metadata = nil
		c.settle(spec)
		require.Equal(t, first, c.instance(0).ID)
		c.run(spec)
		c.pass(5 * time.Minute)
		require.Equal(t, first, c.instance(0).ID)
	})
}

func TestDriftAfterThePlanCostsNoDisk(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec, db, web := withDatabase(2)
		web.Update.Canary = 1
		db.After = []string{"web"}
		c.settle(spec)
		first := c.instance(0).ID
		web.UserData = "new"
		c.settle(spec)
		require.NoError(t, c.Compute.Resize(c.ctx, alice, first, "4", ""))
		c.pass(time.Minute)
		require.NoError(t, c.Compute.ConfirmResize(c.ctx, alice, first))
		c.pass(time.Minute)
		c.order(jobs.Promote)
		require.Equal(t, first, c.instance(0).ID)
	})
}

func TestFloatingIPOfADeletedPortStaysWithItsSlot(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.addPublic()
		spec := shopOf(2)
		spec.Groups[0].Networks[0].FloatingIP = "public"
		c.settle(spec)
		addresses := c.floatingIPs()
		deletePorts := func() {
			for _, slot := range c.slots() {
				require.NoError(t, c.Network.Ports.Delete(c.ctx, alice, slot.Ports[0], nil))
			}
			c.pass(time.Minute)
		}
		deletePorts()
		c.run(spec)
		c.wait()
		require.Equal(t, addresses, c.floatingIPs())

		c.stopAndWait(api.StopOptions{})
		_, err := c.Network.FloatingIPs.Update(c.ctx, alice, addresses[0], network.Change[networks.FloatingIPSpec]{
			Apply: func(s *networks.FloatingIPSpec) { s.FloatingIP.PortID, s.FloatingIP.FixedIP = "", netip.Addr{} }})
		require.NoError(t, err)
		deletePorts()
		c.stopAndWait(api.StopOptions{Purge: true})
		require.NotNil(t, networks.GetFloatingIP(c.core.Stale(), addresses[0]), "a user has taken it")
		require.Nil(t, networks.GetFloatingIP(c.core.Stale(), addresses[1]))
	})
}
