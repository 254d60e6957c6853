package ec2

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

var snapshots = newKind(kind[volumes.Snapshot]{prefix: "snap", resourceType: "snapshot", errorName: "Snapshot",
	table: "volume_snapshots", tagRule: volume.RuleUpdateSnapshot,
	uuid: func(s *volumes.Snapshot) string { return string(s.ID) },
	all:  func(c *call) iter.Seq[*volumes.Snapshot] { return volumes.ProjectSnapshots(c.state(), c.project) },
	visible: func(c *call, s *volumes.Snapshot) bool {
		return s.ProjectID == c.project && s.Status != volumes.Deleting
	},
	rename: func(c *call, s *volumes.Snapshot, name string) error {
		_, err := c.Volume.UpdateSnapshot(c.ctx, c.caller, s.ID,
			volumes.Text{Set: true, Value: new(resourceName(name))}, volumes.Text{})
		return err
	}})

func snapshotState(s *volumes.Snapshot) string {
	switch {
	case s.Status == volumes.Creating:
		return "pending"
	case strings.HasPrefix(string(s.Status), "error"):
		return "error"
	}
	return "completed"
}

func completedSnapshot(c *call, id string) (*volumes.Snapshot, error) {
	s, err := snapshots.find(c, id)
	if err == nil && snapshotState(s) != "completed" {
		return nil, refuse("IncorrectState", "Snapshot is in invalid state - %s", snapshotState(s))
	}
	return s, err
}

type snapshotView struct {
	ID          string `xml:"snapshotId" filter:"snapshot-id"`
	VolumeID    string `xml:"volumeId" filter:"volume-id"`
	Status      string `xml:"status" filter:"status"`
	StartTime   string `xml:"startTime" filter:"start-time"`
	Progress    string `xml:"progress" filter:"progress"`
	Owner       string `xml:"ownerId" filter:"owner-id"`
	Size        int64  `xml:"volumeSize" filter:"volume-size"`
	Description string `xml:"description" filter:"description"`
	Encrypted   bool   `xml:"encrypted" filter:"encrypted"`
	Tier        string `xml:"storageTier" filter:"storage-tier"`
	tagged
}

func viewSnapshot(c *call, s *volumes.Snapshot) snapshotView {
	v := snapshotView{ID: snapshots.id(s), VolumeID: shortID("vol", s.VolumeID), Status: snapshotState(s),
		StartTime: timestamp(s.CreatedAt), Progress: "0%", Owner: c.account(), Size: s.SizeGiB, Tier: "standard",
		Description: *cmp.Or(s.Description, new("")), Encrypted: volumes.GetVolume(c.state(), s.VolumeID).Encrypted,
		tagged: snapshots.tagsOf(c, s)}
	if v.Status == "completed" {
		v.Progress = "100%"
	}
	return v
}

type createSnapshotInput struct {
	VolumeID         string `form:",required"`
	Description      string
	Location         string `only:"regional" lacks:"local"`
	TagSpecification tagSpecifications
}

func createSnapshot(c *call, in *createSnapshotInput) ([]string, error) {
	v, err := disks.find(c, in.VolumeID)
	if err := cmp.Or(err, checkDescription(in.Description)); err != nil {
		return nil, err
	}
	s, err := c.Volume.CreateSnapshot(c.ctx, c.caller, volume.SnapshotSpec{VolumeID: v.ID, InUse: true,
		Name: new(resourceName(in.TagSpecification.name("snapshot"))), Description: &in.Description})
	if err != nil {
		return nil, err
	}
	return snapshots.created(c, s, in.TagSpecification)
}

// removeSnapshot deletes a snapshot unless an image lists it.
func removeSnapshot(c *call, s *volumes.Snapshot) error {
	for img := range images.ImagesOfProject(c.state(), c.project) {
		if slices.ContainsFunc(imageDisks(c, img), func(d ec2s.Disk) bool { return d.SnapshotID == s.ID }) {
			return refuse("InvalidSnapshot.InUse", "The snapshot %s is currently in use by %s", snapshots.id(s),
				amis.id(img))
		}
	}
	return c.Volume.DeleteSnapshot(c.ctx, c.caller, s.ID)
}

// includesSelf reports whether a list of accounts is empty or names the caller's.
func includesSelf(c *call, accounts []string) bool {
	return len(accounts) == 0 || slices.Contains(accounts, "self") || slices.Contains(accounts, c.account())
}

type snapshotList struct {
	Snapshots []snapshotView `xml:"snapshotSet>item"`
	paged
}

func describeSnapshots(c *call, in *struct {
	listing
	SnapshotID, Owner, RestorableBy []string
}) (out snapshotList, err error) {
	in.anyPageSize = true
	out.Snapshots, out.paged, err = describe(c, snapshots, in.SnapshotID, in.listing, viewSnapshot)
	if !includesSelf(c, in.Owner) || !includesSelf(c, in.RestorableBy) {
		return snapshotList{}, err
	}
	return out, err
}

func init() {
	create("CreateSnapshot", volume.RuleCreateSnapshot, createSnapshot,
		showCreated[createSnapshotInput](snapshots, viewSnapshot)).
		on(structs.KindInvalid, "IncorrectState").on(structs.KindQuota, "SnapshotLimitExceeded").
		differs("A snapshot is kept in the store of its volume, so it is no backup. It cannot be shared.")
	write("DeleteSnapshot", volume.RuleDeleteSnapshot, func(c *call, in *struct {
		SnapshotID string `form:",required"`
	}) (done, error) {
		s, err := snapshots.find(c, in.SnapshotID)
		if err != nil {
			return done{}, err
		}
		return result(removeSnapshot(c, s))
	}).on(structs.KindInvalid, "IncorrectState")
	read("DescribeSnapshots", volume.RuleListSnapshots, describeSnapshots)
}
