package job

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/backup/restore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// loseDeployment saves the state, deploys a spec, and restores the state. It returns what the host of the only
// slot would report of its guest.
func (c *cloud) loseDeployment(spec *api.JobSpec) (structs.HostID, instances.Guest) {
	var backup bytes.Buffer
	require.NoError(c.t, c.core.Stale().Persist(&backup))
	c.settle(spec)
	ins, slot := c.instance(0), c.slots()[0]
	port := networks.GetPort(c.core.Stale(), slot.Ports[0])
	guest := instances.Guest{InstanceID: ins.ID, Generation: ins.Generation, Power: instances.PowerRunning,
		Origin: &instances.GuestOrigin{Name: ins.Name, ProjectID: "p", Slot: jobs.ForHost(c.core.Stale(), ins),
			Ports:   []instances.GuestPort{{ID: port.ID, MAC: port.MAC, FixedIPs: port.FixedIPs}},
			Volumes: []structs.VolumeID{slot.Volume("data")}}}
	c.stop()
	require.NoError(c.t, restore.Stage(c.ctx, c.core, "r", backup.Bytes()))
	propose(c, restore.Commit, &restore.Request{ID: "r"})
	c.lead()
	return ins.HostID, guest
}

// listGuest lets all hosts report to a restored state. One of them has a guest.
func (c *cloud) listGuest(host structs.HostID, g instances.Guest) {
	for h := range instances.Hosts(c.core.Stale()) {
		for _, v := range c.volumes() {
			verified := []volumes.Outcome{{VolumeID: v.ID, Verified: true, Generation: v.Generation}}
			require.NoError(c.t, c.stores().Report(h.ID, &volumes.ReportRequest{Outcomes: verified}))
		}
		r := &instances.OrphanReportRequest{HostID: h.ID, Epoch: h.Epoch}
		if h.ID == host {
			r.Guests = []instances.Guest{g}
		}
		propose(c, commands.OrphanReport, r)
	}
	c.pass(time.Minute)
}

func (c *cloud) adopt(host structs.HostID, g instances.Guest, flavor structs.FlavorID) error {
	_, err := commands.OrphanAdopt.Propose(c.ctx, c.core, &instances.OrphanAdoptRequest{Name: g.Origin.Name,
		ProjectID: "p", FlavorID: flavor, Now: c.Compute.Time(),
		OrphanRequest: instances.OrphanRequest{HostID: host, InstanceID: g.InstanceID}})
	c.pass(time.Minute)
	return err
}

func TestRestoredDeploymentLeavesAnAdoptedGuest(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := shopOf(1)
		c.settle(spec)
		spec.Groups[0].ConfigDrive = true
		c.run(spec)
		spec.Groups[0].UserData = "still newer"
		host, guest := c.loseDeployment(spec)
		c.report(c.instance(0), instances.InstanceSync{Missing: true})
		c.listGuest(host, guest)
		require.NoError(t, c.adopt(host, guest, "1"))
		require.Equal(t, []string{"user_data"}, c.drift(0))
		c.settle(spec)
		c.requireDeployed(3, 1)
		c.requireUntouched(0, guest.InstanceID)
	})
}

func TestGuestOfANewerJobGetsItsSlotAndPort(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		spec := checked(1, "1", "0")
		host, guest := c.loseDeployment(spec)
		c.listGuest(host, guest)
		require.ErrorContains(t, c.adopt(host, guest, "1"), "Run or scale the job first")
		c.run(spec)
		c.requireStates(jobs.SlotBlocked)
		require.NoError(t, c.adopt(host, guest, "1"))
		c.requireDeployed(1, 1)
		require.Equal(t, guest.Origin.Ports[0].FixedIPs, networks.GetPort(c.core.Stale(), c.ports()[0]).FixedIPs)
	})
}

func TestNewerGuestReturnsToItsSlot(t *testing.T) {
	for _, deletes := range []bool{false, true} {
		t.Run(fmt.Sprint(deletes), func(t *testing.T) {
			inCloud(t, func(t *testing.T, c *cloud) {
				spec := withVolume(1)
				c.settle(spec)
				spec.Groups[0].UserData, spec.Groups[0].Flavor = "new", "m1.large"
				host, guest := c.loseDeployment(spec)
				old := c.instance(0)
				c.report(old, instances.InstanceSync{Missing: true})
				c.listGuest(host, instances.Guest{InstanceID: guest.InstanceID}) // without its origin at first
				c.requireStates(jobs.SlotHeld)
				require.ErrorContains(t, c.Compute.Start(c.ctx, alice, old.ID), "orphan")
				if deletes {
					require.NoError(t, c.Compute.ForceDelete(c.ctx, alice, old.ID))
					c.pass(time.Minute)
					c.requireStates(jobs.SlotBlocked)
				}
				c.listGuest(host, guest)
				require.Contains(t, c.slots()[0].Reason, string(guest.InstanceID))

				require.NoError(t, c.adopt(host, guest, "4"))
				require.Equal(t, volumes.InUse, c.volumes()[0].Status)
				c.requireStates(available)
				require.Equal(t, []string{"flavor", "user_data"}, c.drift(0), "it has its port and volume")
				c.settle(spec)
				c.requireDeployed(2, 1)
				c.requireUntouched(0, guest.InstanceID)
			})
		})
	}
}

func TestRebuildThatARestoreHasLostIsDrift(t *testing.T) {
	inCloud(t, func(t *testing.T, c *cloud) {
		c.settle(shopOf(1))
		spec := shopOf(1)
		spec.Groups[0].Image, spec.Groups[0].UserData = "next", "new"
		host, guest := c.loseDeployment(spec)
		c.listGuest(host, guest)
		require.Equal(t, []string{"image", "user_data"}, c.drift(0))
		require.Zero(t, c.plan(alice, spec).Groups[0].Rebuild)
		require.Equal(t, 1, c.plan(alice, shopOf(1)).Groups[0].Rebuild)
		c.settle(shopOf(1))
		c.listGuest(host, guest) // a late report
		c.requireDeployed(1, 1)
	})
}
