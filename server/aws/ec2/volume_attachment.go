package ec2

import (
	"cmp"
	"regexp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

type volumeAttached struct {
	VolumeID            string `xml:"volumeId"`
	InstanceID          string `xml:"instanceId" filter:"attachment.instance-id"`
	Device              string `xml:"device" filter:"attachment.device"`
	Status              string `xml:"status" filter:"attachment.status"`
	AttachTime          string `xml:"attachTime" filter:"attachment.attach-time"`
	DeleteOnTermination bool   `xml:"deleteOnTermination" filter:"attachment.delete-on-termination"`
}

// viewVolumeAttachment describes an attachment that has a Disk.
func viewVolumeAttachment(c *call, a *volumes.Attachment) volumeAttached {
	v := volumeAttached{VolumeID: shortID("vol", a.VolumeID), InstanceID: instanceID(c, a.InstanceID),
		Device: ec2s.DeviceName(c.state(), a), Status: "attaching", AttachTime: timestamp(a.CreatedAt),
		DeleteOnTermination: a.Disk.DeleteOnTermination}
	switch {
	case a.Disk.Pending != nil && a.Disk.Pending.Detach:
		v.Status = "detaching"
	case a.Status == volumes.AttachmentAttached, a.Status == volumes.AttachmentReserved && !isNew(c, a.InstanceID):
		v.Status = "attached" // a shelved instance only reserves its volumes
	}
	return v
}

func isNew(c *call, id structs.InstanceID) bool {
	return instances.GetInstance(c.state(), id).LaunchedAt.IsZero()
}

var deviceNameForm = regexp.MustCompile(`^(/dev/)?[a-z][a-z0-9]{1,15}$`)

func checkDeviceName(name string) error {
	if !deviceNameForm.MatchString(name) {
		return invalid("Invalid device name %q (want one such as /dev/sdf).", name)
	}
	return nil
}

func attachVolume(c *call, in *struct {
	VolumeID, InstanceID, Device string `form:",required"`
}) (out volumeAttached, _ error) {
	v, err := disks.find(c, in.VolumeID)
	ins, instanceErr := liveInstance(c, in.InstanceID)
	if err := cmp.Or(err, instanceErr, checkDeviceName(in.Device)); err != nil {
		return out, err
	}
	for a := range volumes.VolumeAttachments(c.state(), v.ID) {
		if !v.Multiattach || a.InstanceID == ins.ID {
			return out, refuse("VolumeInUse", "%s is already attached to an instance", in.VolumeID)
		}
	}
	if status := viewVolume(c, v).Status; status != "available" && status != "in-use" {
		return out, refuse("IncorrectState", "%s is not 'available'.", in.VolumeID)
	}
	spec := compute.AttachmentSpec{VolumeID: string(v.ID), Multiattach: true}
	if _, err := c.Compute.AttachVolume(c.ctx, c.caller, ins.ID, spec, true); err != nil {
		return out, err
	}
	a := volumes.DiskOf(c.state(), ins.ID, v.ID)
	if a == nil { // the state machine has given up at once
		return out, refuse("IncorrectInstanceState", "The instance '%s' cannot attach a volume now.", in.InstanceID)
	}
	_, err = ec2s.DeviceSet.Propose(c.ctx, c.Core, &ec2s.Device{ID: a.ID, Name: in.Device})
	return viewVolumeAttachment(c, a), err
}

func detachVolume(c *call, in *struct {
	VolumeID           string `form:",required"`
	InstanceID, Device string
	Force              bool
}) (out volumeAttached, _ error) {
	v, err := disks.find(c, in.VolumeID)
	if err != nil {
		return out, err
	}
	all := slices.Collect(volumes.VolumeAttachments(c.state(), v.ID))
	if len(all) == 0 {
		return out, refuse("IncorrectState", "Volume '%s' is in the 'available' state.", in.VolumeID)
	}
	all = slices.DeleteFunc(all, func(a *volumes.Attachment) bool {
		id := instanceID(c, a.InstanceID)
		return a.Disk == nil || id == "" || in.InstanceID != "" && in.InstanceID != id ||
			in.Device != "" && !sameDevice(in.Device, ec2s.DeviceName(c.state(), a))
	})
	switch {
	case len(all) == 0:
		return out, refuse("InvalidAttachment.NotFound", "Volume '%s' has no such attachment.", in.VolumeID)
	case len(all) > 1:
		return out, missing("InstanceId")
	case all[0].Disk.BootIndex == 0:
		return out, refuse("OperationNotPermitted", "The root volume of an instance cannot be detached.")
	}
	if out = viewVolumeAttachment(c, all[0]); out.Status == "detaching" {
		return out, nil
	}
	out.Status = "detaching"
	return out, c.Compute.DetachVolume(c.ctx, c.caller, all[0].InstanceID, string(v.ID), true)
}

func init() {
	write("AttachVolume", compute.RuleAttachVolume, attachVolume).on(structs.KindConflict, "IncorrectInstanceState").
		differs("The guest names the device by itself. Find it in `/dev/disk/by-id`.")
	write("DetachVolume", compute.RuleDetachVolume, detachVolume).on(structs.KindInvalid, "IncorrectState").
		differs("`Force` changes nothing. A root volume cannot be detached.")
}
