package ec2

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/image"
)

func TestCreateImageReboots(t *testing.T) {
	c := newMachines(t)
	for noReboot, reboots := range map[string]bool{"false": true, "true": false} {
		id := c.running()
		c.ok(c.member, "CreateImage", "InstanceId", id, "Name", noReboot, "NoReboot", noReboot)
		op := instances.GetOperation(c.Core.Stale(), c.stored(id).OperationID)
		require.Equal(t, reboots, op != nil && op.Step == instances.StepStop)
		c.work()
		require.Equal(t, instances.VMActive, c.stored(id).VM)
	}
}

func TestImagesOfInstances(t *testing.T) {
	c := newMachines(t)
	id := c.running("BlockDeviceMapping.1.DeviceName", "/dev/sdf", "BlockDeviceMapping.1.Ebs.VolumeSize", "3")
	ami := c.ok(c.member, "CreateImage", "InstanceId", id, "Name", "golden").first("imageId")
	c.refused("InvalidAMIID.Unavailable", c.member, "RunInstances", "ImageId", ami, "MinCount", "1", "MaxCount", "1")
	c.work()
	c.refused("InvalidAMIName.Duplicate", c.member, "CreateImage", "InstanceId", id, "Name", "golden")
	c.refused("UnsupportedOperation", c.member, "ModifyImageAttribute", "ImageId", ami, "LaunchPermission.Add.1.UserId",
		ec2s.AccountID(c.admin.Project))
	c.ok(c.member, "TerminateInstances", "InstanceId.1", id)
	c.work()
	require.Empty(t, c.ok(c.member, "DescribeVolumes").all("volumeId"))
	c.refused("InvalidSnapshot.InUse", c.member, "DeleteSnapshot", "SnapshotId",
		c.ok(c.member, "DescribeSnapshots").first("snapshotId"))

	c.ami = c.ok(c.member, "CopyImage", "SourceImageId", ami, "SourceRegion", "any", "Name", "copy").first("imageId")
	c.work()
	c.ok(c.member, "DeregisterImage", "ImageId", ami, "DeleteAssociatedSnapshots", "true")
	c.work()
	whole := c.running()
	bare := c.running("BlockDeviceMapping.1.DeviceName", "sdf", "BlockDeviceMapping.1.NoDevice", "")
	r := c.ok(c.member, "DescribeInstances", "InstanceId.1", whole, "InstanceId.2", bare)
	require.Equal(t, []string{"/dev/vda", "/dev/sdf", "/dev/vda"}, r.all("deviceName"))
	require.Equal(t, []string{c.ami, c.ami}, r.all("imageId"))
	c.ok(c.member, "TerminateInstances", "InstanceId.1", whole, "InstanceId.2", bare)
	c.work()

	own := slices.Collect(images.ImagesOfProject(c.Core.Stale(), c.member.Project))
	require.NoError(t, c.o.Image.Delete(t.Context(), c.member.Caller, own[0].ID))
	for _, s := range slices.Collect(volumes.Snapshots(c.Core.Stale())) {
		require.NoError(t, c.o.Volume.DeleteSnapshot(t.Context(), c.member.Caller, s.ID))
	}
	c.work()
	c.wantNoRecords()
}

func TestRegisteredImageBootsInBothAPIs(t *testing.T) {
	c := newMachines(t)
	c.ami = c.ok(c.member, "RegisterImage", "Name", "surrogate", "RootDeviceName", "/dev/xvda",
		"BlockDeviceMapping.1.DeviceName", "/dev/xvda",
		"BlockDeviceMapping.1.Ebs.SnapshotId", c.completeSnapshot(c.availableVolume("Size", "2"))).first("imageId")
	c.wantState("running", c.running())
	own := slices.Collect(images.ImagesOfProject(c.Core.Stale(), c.member.Project))
	_, err := c.o.Compute.Create(t.Context(), c.member.Caller, compute.CreateSpec{Name: "nova", FlavorID: "m1.small",
		ImageID: string(own[0].ID), NetworkChoice: compute.NetworksOnly})
	require.NoError(t, err)
}

func TestImageGetsNoSnapshotOfItsUser(t *testing.T) {
	c := newMachines(t)
	c.completeSnapshot(c.availableVolume("Size", "1"))
	secret := slices.Collect(volumes.Snapshots(c.Core.Stale()))[0]
	c.ami = c.putImage(func(img *images.Image) {
		img.Visibility, img.Properties = "public", map[string]string{}
		compute.SetImageDevices(img, []compute.BlockDevice{{SourceType: "snapshot", UUID: string(secret.ID),
			Name: "/dev/sdf", BootIndex: -1}})
	})
	c.refused("InvalidAMIID.Unavailable", c.member, "RunInstances", c.runPairs()...)
	c.refused("InvalidAMIID.Unavailable", c.member, "CopyImage", "SourceImageId", c.ami, "SourceRegion", "r", "Name",
		"copy")
}

func TestImageWithAKernelBootsFromALocalDisk(t *testing.T) {
	c := newMachines(t)
	var kernel structs.ImageID
	c.putImage(func(img *images.Image) { img.Visibility, img.DiskFormat, kernel = "public", "aki", img.ID })
	c.ami = c.putImage(func(img *images.Image) {
		img.Visibility, img.Properties = "public", map[string]string{"kernel_id": string(kernel)}
	})
	require.False(t, c.stored(c.running()).Flavor.RootOnVolume)
	require.ElementsMatch(t, []string{"ebs", "instance-store"}, c.ok(c.member, "DescribeImages").all("rootDeviceType"))
}

func TestCopyOfAnEncryptedImageBootsFromALocalDisk(t *testing.T) {
	c := newMachines(t)
	c.putImage(func(img *images.Image) {
		img.ProjectID, img.Properties = c.member.Project, map[string]string{"hw_ephemeral_encryption": "true"}
	})
	source := slices.Collect(images.ImagesOfProject(c.Core.Stale(), c.member.Project))[0].Copy()
	c.Core.Write(func(tx *state.Txn) {
		images.PutImageWithKey(tx, source, []byte("key"))
		for _, h := range slices.Collect(instances.Hosts(tx)) {
			h = h.Copy()
			h.Traits = append(slices.Clone(h.Traits), "COMPUTE_EPHEMERAL_ENCRYPTION", hardware.EncryptsImages)
			instances.PutHost(tx, h)
		}
	})
	ami := shortID("ami", source.ID)
	c.ami = c.ok(c.member, "CopyImage", "SourceImageId", ami, "SourceRegion", "any", "Name", "copy").first("imageId")
	c.ok(c.member, "DeregisterImage", "ImageId", ami)
	id := c.running()
	c.wantState("running", id)
	require.False(t, c.stored(id).Flavor.RootOnVolume)
	require.True(t, c.stored(id).Encrypted())
	require.Equal(t, "key", string(images.Key(c.Core.Stale(), c.stored(id).ImageID)))
}

func TestImageIDsAndSharing(t *testing.T) {
	c := newMachines(t)
	base := slices.Collect(images.Images(c.Core.Stale()))[0]
	c.putImage(func(img *images.Image) {
		img.ID, img.Name, img.Visibility = base.ID[:24]+"000000000000", "later", "public"
	})
	for _, ids := range [][]string{nil, {"ImageId.1", c.ami}, {"ImageId.1", c.ami[:12]}} {
		require.Equal(t, []string{"base"}, c.ok(c.member, "DescribeImages", ids...).all("name"), "the oldest wins")
	}
	c.refused("UnauthorizedOperation", c.member, "DeregisterImage", "ImageId", c.ami)
	ami := c.ok(c.member, "CopyImage", "SourceImageId", c.ami, "SourceRegion", "r", "Name", "copy").first("imageId")
	c.refused("UnauthorizedOperation", c.member, "ModifyImageAttribute", "ImageId", ami, "LaunchPermission.Add.1.Group",
		"all")
	c.refused("InvalidAMIAttributeItemValue", c.member, "ModifyImageAttribute", "ImageId", ami,
		"LaunchPermission.Add.1.UserId", "000000000000")
	other := c.User("member", "")
	share := []string{"ImageId", ami, "Attribute", "launchPermission", "UserId.1", ec2s.AccountID(other.Project),
		"OperationType"}
	c.ok(c.member, "ModifyImageAttribute", append(share, "add")...)
	require.Equal(t, []string{c.ami}, c.ok(other, "DescribeImages").all("imageId"), "it is not accepted")
	require.Equal(t, []string{ami}, c.ok(other, "DescribeImages", "ExecutableBy.1", "self").all("imageId"))
	c.ok(other, "RunInstances", "ImageId", ami, "MinCount", "1", "MaxCount", "1")
	c.ok(c.member, "ModifyImageAttribute", append(share, "remove")...)
	c.refused("InvalidAMIID.NotFound", other, "DescribeImages", "ImageId.1", ami)
}

func TestEverybodyMayLaunchACommunityImage(t *testing.T) {
	c := newMachines(t)
	ami := c.putImage(func(img *images.Image) { img.ProjectID, img.Visibility = c.member.Project, "community" })
	other := c.User("member", "")
	c.ok(c.member, "ModifyImageAttribute", "ImageId", ami, "Description.Value", "d")
	c.ok(other, "DescribeImages", "ImageId.1", ami)
	r := c.ok(c.member, "DescribeImageAttribute", "ImageId", ami, "Attribute", "launchPermission")
	assert.Equal(t, "all", r.first("group"))
	c.ok(c.member, "ModifyImageAttribute", "ImageId", ami, "LaunchPermission.Remove.1.Group", "all")
	c.refused("InvalidAMIID.NotFound", other, "DescribeImages", "ImageId.1", ami)
}

func TestCopiesOfImagesAreLimited(t *testing.T) {
	for _, limit := range []string{images.ImageCountTotal, images.ImageSizeTotal} {
		t.Run(limit, func(t *testing.T) {
			c := newMachines(t)
			*c.o.Image = *image.New(c.Core, image.Options{Limits: images.ImageLimits{limit: 1}})
			from := []string{"SourceImageId", c.ami, "SourceRegion", "r", "Name"}
			c.ok(c.member, "CopyImage", append(from, "first")...)
			c.refused("ResourceLimitExceeded", c.member, "CopyImage", append(from, "second")...)
		})
	}
}
