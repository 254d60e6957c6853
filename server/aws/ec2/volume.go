package ec2

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

var disks = newKind(kind[volumes.Volume]{prefix: "vol", resourceType: "volume", errorName: "Volume", table: "volumes",
	tagRule: volume.RuleUpdate,
	uuid:    func(v *volumes.Volume) string { return string(v.ID) },
	all:     func(c *call) iter.Seq[*volumes.Volume] { return volumes.ProjectVolumes(c.state(), c.project) },
	visible: func(c *call, v *volumes.Volume) bool {
		return v.ProjectID == c.project && !v.OnlyHoldsSnapshots(c.state())
	},
	rename: func(c *call, v *volumes.Volume, name string) error {
		_, err := c.Volume.Update(c.ctx, c.caller, v.ID,
			volumes.Edit{Name: volumes.Text{Set: true, Value: new(resourceName(name))}})
		return err
	}})

// volumeOptions are the parameters that choose the type of a new volume.
type volumeOptions struct {
	VolumeType string
	Encrypted  bool
	KmsKeyID   string `only:""`
	volumeSpeed
}

// volumeSpeed has the defaults of gp3, which clients send back. The QoS of a volume's type decides.
type volumeSpeed struct {
	Iops       int `xml:"iops,omitempty" only:"3000|0"`
	Throughput int `xml:"throughput,omitempty" only:"125|0"`
}

func speedOf(volumeType string) volumeSpeed {
	if volumeType == "gp3" {
		return volumeSpeed{3000, 125}
	}
	return volumeSpeed{}
}

// meansDefault reports whether the name of a type means the default one. AWS's magnetic types promise no speed, so
// they do, unless Block Storage has a type with the name.
func meansDefault(c *call, name string) bool {
	if name == "standard" || name == "st1" || name == "sc1" {
		t := volumes.FindType(c.state(), name)
		return t == nil || !t.OpenTo(c.project)
	}
	return name == "" || name == "gp2" || name == "gp3"
}

// chooseVolumeType returns the id of the type for a new volume, or "" for that of its origin or the default.
// Where that lacks the encryption or multiattach, it is the first type that has it. from may be nil.
func chooseVolumeType(c *call, name string, encrypted, multiattach bool, from *volumes.Snapshot) (string, error) {
	candidates := []*volumes.Type{volumes.FindType(c.state(), name)}
	switch t := candidates[0]; {
	case !meansDefault(c, name) && (t == nil || !t.OpenTo(c.project)):
		if name == "io1" || name == "io2" {
			return "", unsupported("The volume type %s needs a type of Block Storage with that name.", name)
		}
		return "", refuse("UnknownVolumeType", "Unsupported volume type '%s' (want gp2, gp3 or the name of a type of "+
			"Block Storage).", name)
	case !meansDefault(c, name):
	case !encrypted && !multiattach:
		return "", nil
	default:
		candidates[0] = volumes.DefaultTypeOf(c.state(), c.project)
		if from != nil {
			candidates[0] = volumes.GetType(c.state(), from.TypeID)
		}
		candidates = slices.AppendSeq(candidates, volumes.Types(c.state()))
	}
	for _, t := range candidates {
		if t.OpenTo(c.project) && (!encrypted || t.Encryption != nil) && (!multiattach || t.Multiattach()) {
			return string(t.ID), nil
		}
	}
	return "", unsupported("No such volume type has the encryption or multiattach that was asked for. An " +
		"administrator creates volume types.")
}

func volumeTypeName(c *call, v *volumes.Volume) string {
	switch known := ec2s.GetVolume(c.state(), v.ID); v.TypeID {
	case known.TypeID:
		return known.Type
	case volumes.DefaultTypeID, volumes.DefaultTypeOf(c.state(), c.project).ID:
		return "gp2"
	}
	return volumes.GetType(c.state(), v.TypeID).Name
}

// volumeCreated records the name of a new volume's type and its tags.
func volumeCreated(c *call, v *volumes.Volume, typeName string, specs tagSpecifications,
	others ...string) ([]string, error) {
	_, err := ec2s.VolumeSet.Propose(c.ctx, c.Core, &ec2s.Volume{ID: v.ID, Type: cmp.Or(typeName, "gp2"),
		TypeID: v.TypeID})
	if err != nil {
		return nil, err
	}
	return disks.created(c, v, specs, others...)
}

type volumeView struct {
	ID          string           `xml:"volumeId" filter:"volume-id"`
	Size        int64            `xml:"size" filter:"size"`
	SnapshotID  string           `xml:"snapshotId" filter:"snapshot-id"`
	Zone        string           `xml:"availabilityZone" filter:"availability-zone"`
	ZoneID      string           `xml:"availabilityZoneId" filter:"availability-zone-id"`
	Owner       string           `xml:"ownerId"`
	ARN         string           `xml:"volumeArn"`
	Status      string           `xml:"status" filter:"status"`
	CreateTime  string           `xml:"createTime" filter:"create-time"`
	Attachments []volumeAttached `xml:"attachmentSet>item"`
	Type        string           `xml:"volumeType" filter:"volume-type"`
	Encrypted   bool             `xml:"encrypted" filter:"encrypted"`
	MultiAttach bool             `xml:"multiAttachEnabled" filter:"multi-attach-enabled"`
	volumeSpeed
	tagged
}

func viewVolume(c *call, v *volumes.Volume) volumeView {
	out := volumeView{ID: disks.id(v), Size: v.SizeGiB, SnapshotID: shortID("snap", v.Origin.SnapshotID), Zone: v.Zone,
		Status: "available", CreateTime: timestamp(v.CreatedAt), Type: volumeTypeName(c, v), Encrypted: v.Encrypted,
		MultiAttach: v.Multiattach, tagged: disks.tagsOf(c, v), ZoneID: v.Zone, Owner: c.account(),
		ARN: c.arn("volume", disks.id(v))}
	out.volumeSpeed = speedOf(out.Type)
	for a := range volumes.VolumeAttachments(c.state(), v.ID) {
		if out.Status = "in-use"; a.Disk != nil {
			out.Attachments = append(out.Attachments, viewVolumeAttachment(c, a))
		}
	}
	switch {
	case v.Status == volumes.Creating || v.Status == volumes.Downloading:
		out.Status = "creating"
	case v.Status == volumes.Deleting || v.Status == volumes.Unmanaging:
		out.Status = "deleting"
	case strings.HasPrefix(string(v.Status), "error"):
		out.Status = "error"
	}
	return out
}

type createVolumeInput struct {
	AvailabilityZone, AvailabilityZoneID, SnapshotID string
	Size                                             int64
	MultiAttachEnabled                               bool
	TagSpecification                                 tagSpecifications
	volumeOptions
}

func createVolume(c *call, in *createVolumeInput) (_ []string, err error) {
	zone, err := namedZone(in.AvailabilityZone, in.AvailabilityZoneID)
	if err != nil {
		return nil, err
	}
	spec := volume.Spec{Name: new(resourceName(in.TagSpecification.name("volume"))), SizeGiB: in.Size, Zone: zone}
	var from *volumes.Snapshot
	switch {
	case spec.Zone == "":
		return nil, missing("AvailabilityZone")
	case in.SnapshotID != "":
		if from, err = completedSnapshot(c, in.SnapshotID); err != nil {
			return nil, err
		}
		spec.Origin.SnapshotID = from.ID
	case in.Size == 0:
		return nil, missing("Size or SnapshotId")
	}
	if spec.Type, err = chooseVolumeType(c, in.VolumeType, in.Encrypted, in.MultiAttachEnabled, from); err != nil {
		return nil, err
	}
	v, err := c.Volume.Create(c.ctx, c.caller, spec)
	if err != nil {
		return nil, err
	}
	return volumeCreated(c, v, in.VolumeType, in.TagSpecification)
}

func deleteVolume(c *call, in *struct {
	VolumeID string `form:",required"`
}) (done, error) {
	v, err := disks.find(c, in.VolumeID)
	if err != nil || v.Status == volumes.Deleting {
		return result(err)
	}
	for range volumes.VolumeAttachments(c.state(), v.ID) {
		return done{}, refuse("VolumeInUse", "Volume %s is currently attached.", in.VolumeID)
	}
	return result(c.Volume.Delete(c.ctx, c.caller, v.ID, volume.DeleteOptions{Retire: true}))
}

func init() {
	create("CreateVolume", volume.RuleCreate, createVolume, showCreated[createVolumeInput](disks, viewVolume)).
		on(structs.KindQuota, "VolumeLimitExceeded").
		differs("`gp2` and `gp3` are the default type; other names are types of Block Storage. Without such a " +
			"type, `standard`, `st1` and `sc1` are the default one, too. `Encrypted` and " +
			"`MultiAttachEnabled` need a type that has the feature.")
	write("DeleteVolume", volume.RuleDelete, deleteVolume).on(structs.KindInvalid, "IncorrectState").
		differs("A volume with snapshots stays in Block Storage, and in the quota, until the last one is " +
			"deleted. Using or changing it there undoes its deletion.")
	type answer struct {
		Volumes []volumeView `xml:"volumeSet>item"`
		paged
	}
	read("DescribeVolumes", volume.RuleList, func(c *call, in *struct {
		listing
		VolumeID []string
	}) (out answer, err error) {
		in.anyPageSize = true
		out.Volumes, out.paged, err = describe(c, disks, in.VolumeID, in.listing, viewVolume)
		return out, err
	})
}
