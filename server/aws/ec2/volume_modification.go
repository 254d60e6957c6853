package ec2

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

type modificationView struct {
	VolumeID     string `xml:"volumeId" filter:"volume-id"`
	State        string `xml:"modificationState" filter:"modification-state"`
	OriginalSize int64  `xml:"originalSize" filter:"original-size"`
	OriginalType string `xml:"originalVolumeType" filter:"original-volume-type"`
	TargetSize   int64  `xml:"targetSize" filter:"target-size"`
	TargetType   string `xml:"targetVolumeType" filter:"target-volume-type"`
	OriginalIops int    `xml:"originalIops,omitempty" filter:"original-iops"`
	TargetIops   int    `xml:"targetIops,omitempty" filter:"target-iops"`
	Progress     int    `xml:"progress"`
	StartTime    string `xml:"startTime" filter:"start-time"`
}

// viewModification describes the latest modification of a volume that has one.
func viewModification(c *call, v *volumes.Volume) modificationView {
	known := ec2s.GetVolume(c.state(), v.ID)
	m := known.Modification
	out := modificationView{VolumeID: disks.id(v), State: "failed", OriginalSize: m.OriginalGiB,
		OriginalType: m.OriginalType, TargetSize: m.TargetGiB, TargetType: known.Type, StartTime: timestamp(m.At),
		OriginalIops: speedOf(m.OriginalType).Iops, TargetIops: speedOf(known.Type).Iops}
	switch {
	case v.SizeGiB >= m.TargetGiB && v.TypeID == known.TypeID:
		out.State, out.Progress = "completed", 100
	case v.PromisedGiB() > v.SizeGiB || v.Move != nil:
		out.State = "modifying"
	}
	return out
}

type modificationAnswer struct {
	Modification modificationView `xml:"volumeModification"`
}

func modifyVolume(c *call, in *struct {
	VolumeID           string `form:",required"`
	Size               *int64
	VolumeType         string
	MultiAttachEnabled *bool
	volumeSpeed
}) (out modificationAnswer, _ error) {
	v, err := disks.find(c, in.VolumeID)
	if err != nil {
		return out, err
	}
	size, name := *cmp.Or(in.Size, &v.SizeGiB), volumeTypeName(c, v)
	switch {
	case size < v.SizeGiB:
		return out, invalid("New size cannot be smaller than existing size")
	case v.PromisedGiB() > v.SizeGiB || v.Move != nil:
		return out, refuse("IncorrectModificationState", "The volume '%s' is being modified.", in.VolumeID)
	case in.MultiAttachEnabled != nil && *in.MultiAttachEnabled != v.Multiattach:
		return out, unsupported("The type of a volume decides on multiattach. Change the type instead.")
	}
	record := &ec2s.Volume{ID: v.ID, Type: cmp.Or(in.VolumeType, name), TypeID: v.TypeID,
		Modification: &ec2s.Modification{OriginalType: name, OriginalGiB: v.SizeGiB, TargetGiB: size, At: c.now()}}
	if record.Type != name && (!meansDefault(c, name) || !meansDefault(c, record.Type)) {
		id, err := chooseVolumeType(c, record.Type, v.Encrypted, false, nil)
		if err != nil {
			return out, err
		}
		record.TypeID = cmp.Or(structs.VolumeTypeID(id), volumes.DefaultTypeOf(c.state(), c.project).ID)
	}
	if record.TypeID != v.TypeID {
		err = c.Volume.Retype(c.ctx, c.caller, v.ID, string(record.TypeID), true)
	}
	if err == nil && size > v.SizeGiB {
		err = c.Volume.Extend(c.ctx, c.caller, v.ID, size, true)
	}
	if err == nil {
		_, err = ec2s.VolumeSet.Propose(c.ctx, c.Core, record)
	}
	if err != nil {
		return out, err
	}
	return modificationAnswer{viewModification(c, volumes.GetVolume(c.state(), v.ID))}, nil
}

type modificationList struct {
	Modifications []modificationView `xml:"volumeModificationSet>item"`
	paged
}

func describeModifications(c *call, in *struct {
	listing
	VolumeID []string
}) (out modificationList, _ error) {
	all, err := disks.findAll(c, in.VolumeID)
	if err != nil {
		return out, err
	}
	unmodified := func(v *volumes.Volume) bool { return ec2s.GetVolume(c.state(), v.ID).Modification == nil }
	if i := slices.IndexFunc(all, unmodified); i >= 0 {
		return out, refuse("InvalidVolumeModification.NotFound", "Modification for volume '%s' does not exist.",
			disks.id(all[i]))
	}
	if len(all) == 0 {
		all = slices.DeleteFunc(disks.list(c), unmodified)
	}
	out.Modifications, out.paged, err = page(in.listing, all, disks.id,
		func(v *volumes.Volume) modificationView { return viewModification(c, v) })
	return out, err
}

func init() {
	write("ModifyVolume", volume.RuleUpdate, modifyVolume).on(structs.KindQuota, "VolumeLimitExceeded")
	read("DescribeVolumesModifications", volume.RuleList, describeModifications)
}
