package ec2

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (c machines) availableVolume(more ...string) string {
	c.t.Helper()
	id := c.ok(c.member, "CreateVolume", append([]string{"AvailabilityZone", "nova"}, more...)...).first("volumeId")
	c.work()
	return id
}

func (c machines) completeSnapshot(volume string) string {
	c.t.Helper()
	id := c.ok(c.member, "CreateSnapshot", "VolumeId", volume).first("snapshotId")
	c.work()
	return id
}

func TestMagneticTypesAreTheDefault(t *testing.T) {
	c := newNetworked(t)
	id := c.availableVolume("Size", "1", "VolumeType", "standard")
	require.Equal(t, "standard", c.do("DescribeVolumes").first("volumeType"))
	require.Equal(t, "completed", c.do("ModifyVolume", "VolumeId", id, "VolumeType", "sc1").first("modificationState"))
	require.EqualValues(t, volumes.DefaultTypeID, entity(c, disks, id).TypeID)
}

func TestAttachmentsKeepTheirDeviceNames(t *testing.T) {
	c := newMachines(t)
	id := c.running("BlockDeviceMapping.1.DeviceName", "/dev/sdz", "BlockDeviceMapping.1.Ebs.VolumeSize", "3",
		"BlockDeviceMapping.1.Ebs.DeleteOnTermination", "false",
		"BlockDeviceMapping.2.DeviceName", "/dev/xvda", "BlockDeviceMapping.2.Ebs.VolumeSize", "8")
	vol := c.availableVolume("Size", "1")
	attach := []string{"VolumeId", vol, "InstanceId", id, "Device"}
	c.refused("InvalidParameterValue", c.member, "AttachVolume", append(attach, "/dev/sdz")...)
	require.Equal(t, "attaching", c.ok(c.member, "AttachVolume", append(attach, "/dev/sdf")...).first("status"))
	c.work()
	c.refused("VolumeInUse", c.member, "AttachVolume", append(attach, "/dev/sdg")...)
	c.refused("VolumeInUse", c.member, "DeleteVolume", "VolumeId", vol)
	for device, size := range map[string]string{"/dev/xvda": "8", "/dev/sdz": "3", "/dev/sdf": "1"} {
		require.Equal(t, []string{size}, c.ok(c.member, "DescribeVolumes", "Filter.1.Name", "attachment.device",
			"Filter.1.Value.1", device).all("size"))
	}
	r := c.ok(c.member, "DescribeInstances")
	require.Equal(t, "/dev/xvda", r.first("rootDeviceName"))
	c.refused("OperationNotPermitted", c.member, "DetachVolume", "VolumeId", r.first("volumeId"))
	c.refused("InvalidAttachment.NotFound", c.member, "DetachVolume", "VolumeId", vol, "Device", "/dev/sdg")

	c.ok(c.member, "DetachVolume", "VolumeId", vol)
	c.workWhile(func() { c.ok(c.member, "StopInstances", "InstanceId.1", id) })
	c.work()
	c.refused("IncorrectState", c.member, "DetachVolume", "VolumeId", vol)
	c.ok(c.member, "TerminateInstances", "InstanceId.1", id)
	c.work()
	require.Equal(t, []string{"available", "available"}, c.ok(c.member, "DescribeVolumes").all("status"))
	for _, v := range slices.Collect(volumes.Volumes(c.Core.Stale())) {
		require.NoError(t, c.o.Volume.Delete(t.Context(), c.member.Caller, v.ID, volume.DeleteOptions{}))
	}
	c.work()
	c.wantNoRecords()
}

// TestRequestWaitsForDevices covers a batch whose copy of the state keeps the operation that has ended.
func TestRequestWaitsForDevices(t *testing.T) {
	c := newMachines(t)
	id := c.running()
	c.ok(c.member, "AttachVolume", "VolumeId", c.availableVolume("Size", "1"), "InstanceId", id, "Device", "sdf")
	ctx, _ := fsm.Begin(t.Context(), c.Core.Stale())
	c.work()
	require.True(t, structs.IsChanged(c.o.Compute.Stop(ctx, c.member.Caller, c.stored(id).ID)))
}

func TestSnapshotsOutliveTheirVolume(t *testing.T) {
	c := newMachines(t)
	vol := c.availableVolume("Size", "2")
	first, second := c.completeSnapshot(vol), c.completeSnapshot(vol)
	c.ok(c.member, "DeleteVolume", "VolumeId", vol)
	c.work()
	c.refused("InvalidVolume.NotFound", c.member, "DescribeVolumes", "VolumeId.1", vol)
	restored := c.availableVolume("SnapshotId", first)
	require.Equal(t, []string{"2"}, c.ok(c.member, "DescribeVolumes").all("size"))
	c.ok(c.member, "DeleteSnapshot", "SnapshotId", first)
	c.ok(c.member, "DeleteSnapshot", "SnapshotId", second)

	c.ok(c.member, "DeleteSnapshot", "SnapshotId", c.completeSnapshot(restored))
	c.ok(c.member, "DeleteVolume", "VolumeId", restored) // while its snapshot is being deleted
	c.work()
	c.wantNoRecords()
}

func TestRetiredVolumeThatIsUsedAgainStays(t *testing.T) {
	c := newMachines(t)
	for _, use := range []func(structs.VolumeID) error{
		func(id structs.VolumeID) error { return c.o.Volume.Extend(t.Context(), c.member.Caller, id, 2, false) },
		func(id structs.VolumeID) error { return c.o.Volume.SetBootable(t.Context(), c.member.Caller, id, true) },
	} {
		vol := c.availableVolume("Size", "1")
		snap := c.completeSnapshot(vol)
		c.ok(c.member, "DeleteVolume", "VolumeId", vol)
		v := slices.Collect(volumes.Volumes(c.Core.Stale()))[0]
		require.Contains(t, *v.ShownDescription(), "Deleted in EC2")
		require.NoError(t, use(v.ID))
		c.work()
		c.ok(c.member, "DeleteSnapshot", "SnapshotId", snap)
		c.work()
		require.Equal(t, []string{vol}, c.ok(c.member, "DescribeVolumes").all("volumeId"))
		c.ok(c.member, "DeleteVolume", "VolumeId", vol)
		c.work()
	}
}

func TestVolumeTypes(t *testing.T) {
	c := newMachines(t)
	size := []string{"AvailabilityZone", "nova", "Size", "1"}
	c.refused("UnsupportedOperation", c.member, "CreateVolume", append(size, "Encrypted", "true")...)
	c.refused("UnsupportedOperation", c.member, "CreateVolume", append(size, "Iops", "16000")...)
	for _, name := range []string{"st1", "luks"} {
		_, err := volumes.TypeCreate.Propose(t.Context(), c.Core, &volumes.TypeRequest{
			ID: structs.VolumeTypeID(nomadlike.NewUUID()), Changes: volumes.TypeChanges{Name: name}})
		require.NoError(t, err)
	}
	_, err := volumes.TypeEncrypt.Propose(t.Context(), c.Core, &volumes.EncryptionRequest{
		ID: volumes.FindType(c.Core.Stale(), "luks").ID, Encryption: &volumes.Encryption{ID: "key", Provider: "luks"}})
	require.NoError(t, err)
	r := c.ok(c.member, "CreateVolume", append(size, "Encrypted", "true", "VolumeType", "gp3")...)
	require.Equal(t, []string{"true", "gp3"}, []string{r.first("encrypted"), r.first("volumeType")})
	c.refused("UnsupportedOperation", c.member, "CreateVolume", append(size, "Encrypted", "true", "VolumeType",
		"st1")...)

	vol := c.availableVolume("Size", "1")
	for _, name := range []string{"gp3", "st1", "gp2"} {
		c.ok(c.member, "ModifyVolume", "VolumeId", vol, "VolumeType", name)
		c.work()
		require.Equal(t, name, c.ok(c.member, "DescribeVolumes", "VolumeId.1", vol).first("volumeType"))
		require.Equal(t, "completed", c.ok(c.member, "DescribeVolumesModifications").first("modificationState"))
	}
}

func TestMultiattach(t *testing.T) {
	c := newMachines(t)
	wish := []string{"AvailabilityZone", "nova", "Size", "1", "MultiAttachEnabled", "true"}
	c.refused("UnsupportedOperation", c.member, "CreateVolume", wish...)
	_, err := volumes.TypeCreate.Propose(t.Context(), c.Core, &volumes.TypeRequest{
		ID: structs.VolumeTypeID(nomadlike.NewUUID()), Changes: volumes.TypeChanges{Name: "shared",
			ExtraSpecs: volumes.MapEdit{Set: map[string]string{volumes.SpecMultiattach: "<is> True"}}}})
	require.NoError(t, err)
	vol, ids := c.availableVolume(wish[2:]...), []string{c.running(), c.running(), c.running()}
	for _, id := range ids {
		c.ok(c.member, "AttachVolume", "VolumeId", vol, "InstanceId", id, "Device", "/dev/sdf")
		c.work()
		c.ok(c.member, "ModifyInstanceAttribute", "InstanceId", id, "BlockDeviceMapping.1.DeviceName", "/dev/sdf",
			"BlockDeviceMapping.1.Ebs.DeleteOnTermination", "true")
	}
	c.refused("VolumeInUse", c.member, "AttachVolume", "VolumeId", vol, "InstanceId", ids[0], "Device", "/dev/sdg")
	c.refused("MissingParameter", c.member, "DetachVolume", "VolumeId", vol)
	c.ok(c.member, "DetachVolume", "VolumeId", vol, "InstanceId", ids[0])
	c.ok(c.member, "TerminateInstances", "InstanceId.1", ids[1])
	c.work()
	require.Equal(t, ids[2:], c.ok(c.member, "DescribeVolumes", "VolumeId.1", vol).all("instanceId"))
	c.ok(c.member, "TerminateInstances", "InstanceId.1", ids[0], "InstanceId.2", ids[2])
	c.work()
	c.wantNoRecords()
}
