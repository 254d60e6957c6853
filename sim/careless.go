package sim

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/maintenance"
	networkservice "github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

var administrator = policy.Caller{Authenticated: true, UserID: "careless", ProjectID: jobProject,
	Roles: []string{"admin", "member", "reader"}}

// careless is one visit of an administrator who does not know about jobs, and changes what they refer to or own.
type careless struct {
	*user
	*services
	ctx  context.Context
	core fsm.Proposer
	r    state.Reader
}

// actCarelessly is act for that administrator.
func (u *user) actCarelessly() {
	s := pick(u.w.servers...)
	r, err := s.read()
	if err != nil {
		return
	}
	var slots []*jobs.Slot
	for j := range jobs.All(r) {
		slots = slices.AppendSeq(slots, jobs.Slots(r, j.Key))
	}
	what, err := request(s, func(a *agent) (string, error) {
		c := careless{u, a.admin, a.ctx, a.server, r}
		for o := range instances.Orphans(r) {
			if jobs.SlotOfOrphan(r, o) != nil && !o.LeftByMove && rand.N(4) == 0 {
				return c.adopt(o)
			}
		}
		if len(slots) == 0 || pick(true, false) {
			return pick(c.breakReference, c.mendReferences, c.changeHost)()
		}
		slot := pick(slots...)
		what, err := pick(c.changeInstance, c.changePort, c.changeVolume)(slot)
		return what + " of " + slot.Name(), err
	})
	if err != nil {
		u.w.trace.printf(u.name, "%s at %s: %v", what, s.name, err)
	} else {
		u.w.trace.printf(u.name, "%s at %s: acknowledged", what, s.name)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func (c careless) breakReference() (string, error) {
	img, flavor := structs.ImageID(pick(jobImages...)), pick(flavors...).ID
	switch few := rand.Int64N(4); rand.N(9) {
	case 0, 1:
		return "delete image " + string(img), c.images.Delete(c.ctx, administrator, img)
	case 2:
		return "deactivate image " + string(img), c.images.Deactivate(c.ctx, administrator, img)
	case 3:
		return "delete flavor " + string(flavor), c.compute.DeleteFlavor(c.ctx, administrator, flavor)
	case 4:
		return "lower the quota of instances", c.setInstanceQuota(few)
	case 5:
		limits := map[string]int64{pick(networks.QuotaPort, networks.QuotaFloatingIP): few}
		return "lower a quota of networks", errorOf(c.network.SetQuota(c.ctx, administrator, jobProject, limits, true))
	case 6:
		limits := map[string]int64{"volumes": few}
		return "lower the quota of volumes", errorOf(c.volumes.SetQuotas(c.ctx, administrator, jobProject, limits))
	case 7:
		return "delete a network", c.network.Networks.Delete(c.ctx, administrator,
			pick[structs.NetworkID](jobNetwork, publicNetwork), nil)
	}
	c.w.ownerDisabled.Store(true)
	return "disable the owner", nil
}

func (c careless) setInstanceQuota(n int64) error {
	q := instances.Quota{ProjectID: jobProject, Limits: settings.UnlimitedQuota()}
	q.Limits.Instances = n
	return errorOf(instances.QuotaSet.Propose(c.ctx, c.core, &instances.QuotaSetRequest{Quota: q}))
}

// mendReferences undoes breakReference, so that jobs also go on after an obstacle.
func (c careless) mendReferences() (string, error) {
	c.w.ownerDisabled.Store(false)
	errs := []error{c.setInstanceQuota(instanceQuota), c.volumes.ResetQuotas(c.ctx, administrator, jobProject)}
	for i, f := range flavors {
		if instances.GetFlavor(c.r, f.ID) == nil {
			errs = append(errs, errorOf(instances.FlavorCreate.Propose(c.ctx, c.core, jobFlavor(i))))
		}
		if img := images.GetImage(c.r, structs.ImageID(jobImages[i])); img == nil {
			errs = append(errs, errorOf(images.ImageUpsert.Propose(c.ctx, c.core, jobImage(i))))
		} else if img.Status != images.ImageActive {
			errs = append(errs, c.images.Reactivate(c.ctx, administrator, img.ID))
		}
	}
	errs = append(errs, c.network.ResetQuota(c.ctx, administrator, jobProject))
	return "mend the references", cmp.Or(errs...)
}

func (c careless) changeHost() (string, error) {
	h := pick(slices.Collect(instances.Hosts(c.r))...)
	if h.Disabled || rand.N(4) == 0 {
		change := &instances.HostAdminRequest{HostID: h.ID, Disabled: new(!h.Disabled), Now: c.compute.Time()}
		return "disable or enable " + h.Name, errorOf(commands.HostAdmin.Propose(c.ctx, c.core, change))
	}
	return "drain " + h.Name, c.maintenance.Drain(c.ctx, administrator,
		maintenance.DrainSpec{Hosts: []string{h.Name}, Volumes: pick(true, false), Deadline: pick(0, 5*time.Second)})
}

func (c careless) adopt(o *instances.Orphan) (string, error) {
	origin := o.Guest.Origin
	request := &instances.OrphanAdoptRequest{Name: origin.Name, ProjectID: origin.ProjectID, FlavorID: origin.FlavorID,
		OrphanRequest: instances.OrphanRequest{HostID: o.HostID, InstanceID: o.Guest.InstanceID}, Now: c.compute.Time()}
	return "adopt the orphan " + origin.Name, errorOf(commands.OrphanAdopt.Propose(c.ctx, c.core, request))
}

func (c careless) changeInstance(slot *jobs.Slot) (string, error) {
	id, ins := slot.InstanceID, instances.GetInstance(c.r, slot.InstanceID)
	switch n := rand.N(8); {
	case ins == nil:
		return "find no instance", nil
	case ins.Locked:
		return "unlock the instance", c.compute.Unlock(c.ctx, administrator, id)
	case ins.VM == instances.VMStopped:
		return "start the instance", c.compute.Start(c.ctx, administrator, id)
	case n == 0:
		return "lock the instance", c.compute.Lock(c.ctx, administrator, id, nil)
	case n == 1:
		return "stop the instance", c.compute.Stop(c.ctx, administrator, id)
	case n == 2:
		return "resize the instance", c.compute.Resize(c.ctx, administrator, id, string(flavors[1].ID), "")
	case n == 3:
		return "rebuild the instance", c.compute.Rebuild(c.ctx, administrator, id,
			compute.RebuildSpec{ImageID: pick(jobImages...)})
	case n == 4:
		return "tag the instance", errorOf(c.compute.ReplaceTags(c.ctx, administrator, id, []string{"careless"}))
	}
	return "reset the instance", c.compute.ResetState(c.ctx, administrator, id, instances.VMError)
}

func (c careless) changePort(slot *jobs.Slot) (string, error) {
	if len(slot.Ports) == 0 {
		return "find no port", nil
	}
	id := slot.Ports[0]
	update := func(attribute string, apply func(*networks.PortSpec)) error {
		return errorOf(c.network.Ports.Update(c.ctx, administrator, id,
			networkservice.Change[networks.PortSpec]{Given: networkservice.Given{attribute}, Apply: apply}))
	}
	switch n, floating := rand.N(7), slices.Collect(networks.PortFloatingIPs(c.r, id)); {
	case n == 0:
		return "delete the port", c.network.Ports.Delete(c.ctx, administrator, id, nil)
	case n == 1:
		return "detach the port", c.compute.DetachInterface(c.ctx, administrator, slot.InstanceID, string(id))
	case n == 2:
		return "disable the port", update("admin_state_up", func(p *networks.PortSpec) { p.Port.AdminDown = true })
	case n == 3:
		return "tie the port to the instance", errorOf(ec2s.InterfaceChange.Propose(c.ctx, c.core,
			&ec2s.InterfaceRequest{ID: id, OfInstance: new(true), Now: c.compute.Time()}))
	case n < 6 && len(floating) > 0:
		c.w.losses.take(string(floating[0].ID))
		return "delete the floating IP", c.network.FloatingIPs.Delete(c.ctx, administrator, floating[0].ID, nil)
	}
	return "open the port", update("port_security_enabled",
		func(p *networks.PortSpec) { p.Port.Groups, p.Port.NoSecurity = nil, true })
}

func (c careless) changeVolume(slot *jobs.Slot) (string, error) {
	v := slot.OwnVolume(c.r, slot.Volume("data"))
	if v == nil {
		return "find no volume", nil
	}
	id, attached := string(v.ID), v.Status == volumes.InUse
	switch n := rand.N(4); {
	case n == 0:
		to := pick(slices.Collect(instances.Hosts(c.r))...).Name + "@" + v.Store
		return "move the volume", c.volumes.Migrate(c.ctx, administrator, v.ID, to, false)
	case attached && n == 1:
		return "tie the volume to the instance", c.compute.UpdateAttachment(c.ctx, administrator, slot.InstanceID, id,
			compute.AttachmentChange{VolumeID: id, DeleteOnTermination: new(true)})
	case attached:
		return "detach the volume", c.compute.DetachVolume(c.ctx, administrator, slot.InstanceID, id, false)
	case n == 1:
		c.w.losses.take(id)
		return "delete the volume", c.volumes.Delete(c.ctx, administrator, v.ID, volume.DeleteOptions{})
	}
	offer, key, err := c.volumes.CreateTransfer(c.ctx, administrator, volume.TransferSpec{VolumeID: v.ID})
	if err == nil {
		stranger := jobOwner
		stranger.ProjectID = project
		_, err = c.volumes.AcceptTransfer(c.ctx, stranger, offer.ID, key)
	}
	return "transfer the volume", err
}
