//go:build aws

package ec2

import (
	"fmt"
	"strings"
	"testing"

	awsec2 "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func (c machines) sdkInstance(e *awsec2.Client, id *string) types.Instance {
	c.t.Helper()
	return must(c.t, e.DescribeInstances, &awsec2.DescribeInstancesInput{InstanceIds: []string{*id}}).
		Reservations[0].Instances[0]
}

func spaced(values ...any) string { return strings.TrimSpace(fmt.Sprintln(values...)) }

func TestSDKInstances(t *testing.T) {
	c := newMachines(t)
	e := c.client(c.member)
	c.key("mine")
	run := must(t, e.RunInstances, &awsec2.RunInstancesInput{ImageId: &c.ami, MinCount: new(int32(1)),
		MaxCount: new(int32(1)), KeyName: new("mine"), UserData: new("ZGF0YQ=="), EbsOptimized: new(false),
		Monitoring:        &types.RunInstancesMonitoringEnabled{Enabled: new(false)},
		TagSpecifications: tagsFor("volume", "k", "v"),
		BlockDeviceMappings: []types.BlockDeviceMapping{{DeviceName: new("/dev/sda1"),
			Ebs: &types.EbsBlockDevice{VolumeSize: new(int32(7)), VolumeType: "gp3"}}}})
	id := run.Instances[0].InstanceId
	ids := []string{*id}
	require.EqualValues(t, "pending", run.Instances[0].State.Name)
	require.Empty(t, must(t, e.DescribeInstanceStatus, nil).InstanceStatuses)
	c.work()
	ins := c.sdkInstance(e, id)
	require.Equal(t, "running mine nova ebs /dev/sda1 attached "+c.ami, spaced(ins.State.Name, *ins.KeyName,
		*ins.Placement.AvailabilityZone, ins.RootDeviceType, *ins.BlockDeviceMappings[0].DeviceName,
		ins.BlockDeviceMappings[0].Ebs.Status, *ins.ImageId))
	root := must(t, e.DescribeVolumes, &awsec2.DescribeVolumesInput{Filters: filterBy("tag:k", "v")}).Volumes[0]
	require.Equal(t, []any{int32(7), types.VolumeTypeGp3}, []any{*root.Size, root.VolumeType})
	status := must(t, e.DescribeInstanceStatus, nil).InstanceStatuses[0]
	require.Equal(t, "ok passed", spaced(status.InstanceStatus.Status, status.SystemStatus.Details[0].Status))

	attribute := func(name types.InstanceAttributeName) *awsec2.DescribeInstanceAttributeOutput {
		return must(t, e.DescribeInstanceAttribute, &awsec2.DescribeInstanceAttributeInput{InstanceId: id,
			Attribute: name})
	}
	require.Equal(t, "ZGF0YQ==", *attribute("userData").UserData.Value)
	require.Equal(t, "stop", *attribute("instanceInitiatedShutdownBehavior").InstanceInitiatedShutdownBehavior.Value)
	require.False(t, *attribute("disableApiStop").DisableApiStop.Value)
	must(t, e.ModifyInstanceAttribute, &awsec2.ModifyInstanceAttributeInput{InstanceId: id,
		BlockDeviceMappings: []types.InstanceBlockDeviceMappingSpecification{{DeviceName: new("/dev/sda1"),
			Ebs: &types.EbsInstanceBlockDeviceSpecification{DeleteOnTermination: new(false)}}}})
	require.False(t, *attribute("blockDeviceMapping").BlockDeviceMappings[0].Ebs.DeleteOnTermination)
	options := must(t, e.ModifyInstanceMetadataOptions, &awsec2.ModifyInstanceMetadataOptionsInput{InstanceId: id,
		HttpTokens: "required", InstanceMetadataTags: "enabled"}).InstanceMetadataOptions
	require.Equal(t, options, c.sdkInstance(e, id).MetadataOptions)
	require.Equal(t, "required enabled 1", spaced(options.HttpTokens, options.InstanceMetadataTags,
		*options.HttpPutResponseHopLimit))

	c.Core.Console = func(*instances.Instance, int) ([]byte, error) { return []byte("login:"), nil }
	require.Equal(t, "bG9naW46", *must(t, e.GetConsoleOutput, &awsec2.GetConsoleOutputInput{InstanceId: id}).Output)
	_, err := commands.InstancePassword.Propose(t.Context(), c.Core,
		&instances.InstancePasswordRequest{ID: c.stored(*id).ID, Password: "c2VhbGVk"})
	require.NoError(t, err)
	require.Equal(t, "c2VhbGVk", *must(t, e.GetPasswordData, &awsec2.GetPasswordDataInput{InstanceId: id}).PasswordData)
	require.Empty(t, must(t, e.DescribeIamInstanceProfileAssociations,
		&awsec2.DescribeIamInstanceProfileAssociationsInput{
			Filters: filterBy("instance-id", *id)}).IamInstanceProfileAssociations)
	require.Equal(t, "standard", *must(t, e.DescribeInstanceCreditSpecifications,
		&awsec2.DescribeInstanceCreditSpecificationsInput{InstanceIds: ids}).InstanceCreditSpecifications[0].CpuCredits)

	must(t, e.RebootInstances, &awsec2.RebootInstancesInput{InstanceIds: ids})
	c.work()
	change := must(t, e.StopInstances, &awsec2.StopInstancesInput{InstanceIds: ids}).StoppingInstances[0]
	require.Equal(t, []int32{16, 64}, []int32{*change.PreviousState.Code, *change.CurrentState.Code})
	c.work()
	c.workWhile(func() {
		must(t, e.ModifyInstanceAttribute, &awsec2.ModifyInstanceAttributeInput{InstanceId: id,
			InstanceType: &types.AttributeValue{Value: new("m1.large")}})
	})
	require.Len(t, must(t, e.StartInstances, &awsec2.StartInstancesInput{InstanceIds: ids}).StartingInstances, 1)
	require.EqualValues(t, "m1.large", c.sdkInstance(e, id).InstanceType)
	ended := must(t, e.TerminateInstances, &awsec2.TerminateInstancesInput{InstanceIds: ids})
	require.Len(t, ended.TerminatingInstances, 1)
	c.work()
	require.Equal(t, "Client.UserInitiatedShutdown", *c.sdkInstance(e, id).StateReason.Code)
}

func TestSDKInstanceTypes(t *testing.T) {
	c := newMachines(t)
	e := c.client(c.member)
	found := must(t, e.DescribeInstanceTypes, &awsec2.DescribeInstanceTypesInput{
		Filters: filterBy("vcpu-info.default-vcpus", "2")}).InstanceTypes
	require.Equal(t, "m1.large 1024 [x86_64]", spaced(found[0].InstanceType, *found[0].MemoryInfo.SizeInMiB,
		found[0].ProcessorInfo.SupportedArchitectures))
	fails(t, "InvalidInstanceType", e.DescribeInstanceTypes, &awsec2.DescribeInstanceTypesInput{
		InstanceTypes: []types.InstanceType{"t2.micro"}})
	require.Len(t, must(t, e.DescribeInstanceTypeOfferings, &awsec2.DescribeInstanceTypeOfferingsInput{
		LocationType: "availability-zone", Filters: filterBy("location", "nova")}).InstanceTypeOfferings, 2)
}

func TestSDKVolumes(t *testing.T) {
	c := newMachines(t)
	e, id := c.client(c.member), c.running()
	made := must(t, e.CreateVolume, &awsec2.CreateVolumeInput{AvailabilityZone: new("nova"), Size: new(int32(2)),
		VolumeType: "gp3", TagSpecifications: tagsFor("volume", "Name", "data")})
	require.Equal(t, "creating 3000 data", spaced(made.State, *made.Iops, *made.Tags[0].Value))
	vol := []string{*made.VolumeId}
	c.work()
	require.EqualValues(t, "attaching", must(t, e.AttachVolume, &awsec2.AttachVolumeInput{VolumeId: &vol[0],
		InstanceId: &id, Device: new("/dev/sdf")}).State)
	c.work()
	modifications := &awsec2.DescribeVolumesModificationsInput{VolumeIds: vol}
	fails(t, "InvalidVolumeModification.NotFound", e.DescribeVolumesModifications, modifications)
	grow := &awsec2.ModifyVolumeInput{VolumeId: &vol[0], Size: new(int32(4))}
	require.EqualValues(t, "modifying", must(t, e.ModifyVolume, grow).VolumeModification.ModificationState)
	fails(t, "IncorrectModificationState", e.ModifyVolume, grow)
	c.work()
	require.EqualValues(t, "completed",
		must(t, e.DescribeVolumesModifications, modifications).VolumesModifications[0].ModificationState)
	v := must(t, e.DescribeVolumes, &awsec2.DescribeVolumesInput{VolumeIds: vol}).Volumes[0]
	require.Equal(t, "in-use 4 attached "+id, spaced(v.State, *v.Size, v.Attachments[0].State,
		*v.Attachments[0].InstanceId))

	snap := must(t, e.CreateSnapshot, &awsec2.CreateSnapshotInput{VolumeId: &vol[0], Description: new("nightly")})
	require.EqualValues(t, "pending", snap.State)
	c.work()
	s := must(t, e.DescribeSnapshots, &awsec2.DescribeSnapshotsInput{OwnerIds: []string{"self"}}).Snapshots[0]
	require.Equal(t, "completed nightly 4", spaced(s.State, *s.Description, *s.VolumeSize))
	others := &awsec2.DescribeSnapshotsInput{OwnerIds: []string{"amazon"}}
	require.Empty(t, must(t, e.DescribeSnapshots, others).Snapshots)
	require.EqualValues(t, "detaching", must(t, e.DetachVolume, &awsec2.DetachVolumeInput{VolumeId: &vol[0]}).State)
	c.work()
	must(t, e.DeleteSnapshot, &awsec2.DeleteSnapshotInput{SnapshotId: snap.SnapshotId})
	must(t, e.DeleteVolume, &awsec2.DeleteVolumeInput{VolumeId: &vol[0]})
	c.work()
	fails(t, "InvalidVolume.NotFound", e.DescribeVolumes, &awsec2.DescribeVolumesInput{VolumeIds: vol})
}

func TestSDKImages(t *testing.T) {
	c := newMachines(t)
	e, id := c.client(c.member), c.running()
	ami := must(t, e.CreateImage, &awsec2.CreateImageInput{InstanceId: &id, Name: new("golden"),
		Description:       new("one"),
		TagSpecifications: append(tagsFor("image", "k", "v"), tagsFor("snapshot", "of", "golden")...)}).ImageId
	c.work()
	img := must(t, e.DescribeImages, &awsec2.DescribeImagesInput{Owners: []string{"self"},
		Filters: filterBy("tag:k", "v")}).Images[0]
	root := img.BlockDeviceMappings[0]
	require.Equal(t, "available ebs one 5 "+*img.RootDeviceName, spaced(img.State, img.RootDeviceType,
		*img.Description, *root.Ebs.VolumeSize, *root.DeviceName))
	require.Equal(t, root.Ebs.SnapshotId, must(t, e.DescribeSnapshots, &awsec2.DescribeSnapshotsInput{
		Filters: filterBy("tag:of", "golden")}).Snapshots[0].SnapshotId)
	must(t, e.ModifyImageAttribute, &awsec2.ModifyImageAttributeInput{ImageId: ami,
		Description: &types.AttributeValue{Value: new("two")}})
	require.Equal(t, "two", *must(t, e.DescribeImageAttribute, &awsec2.DescribeImageAttributeInput{ImageId: ami,
		Attribute: "description"}).Description.Value)
	require.EqualValues(t, "all", must(t, c.client(c.admin).DescribeImageAttribute,
		&awsec2.DescribeImageAttributeInput{ImageId: &c.ami, Attribute: "launchPermission"}).LaunchPermissions[0].Group)

	copied := must(t, e.CopyImage, &awsec2.CopyImageInput{SourceImageId: ami, SourceRegion: new("us-east-1"),
		Name: new("copy"), CopyImageTags: new(true)}).ImageId
	registered := must(t, e.RegisterImage, &awsec2.RegisterImageInput{Name: new("again"), Architecture: "arm64",
		BootMode: "uefi", RootDeviceName: root.DeviceName, BlockDeviceMappings: img.BlockDeviceMappings}).ImageId
	c.work()
	require.Equal(t, copied, must(t, e.DescribeImages, &awsec2.DescribeImagesInput{
		Filters: append(filterBy("tag:k", "v"), filterBy("source-image-id", *ami)...)}).Images[0].ImageId)
	require.Equal(t, registered, must(t, e.DescribeImages, &awsec2.DescribeImagesInput{
		Filters: append(filterBy("architecture", "arm64"), filterBy("boot-mode", "uefi")...)}).Images[0].ImageId)
	for i, image := range []*string{ami, registered, copied} {
		require.EqualValues(t, []string{"skipped", "success", "success"}[i], must(t, e.DeregisterImage,
			&awsec2.DeregisterImageInput{ImageId: image, DeleteAssociatedSnapshots: new(true)}).
			DeleteSnapshotResults[0].ReturnCode)
	}
}

func TestSDKPlacementGroups(t *testing.T) {
	c := newMachines(t)
	e := c.client(c.member)
	g := must(t, e.CreatePlacementGroup, &awsec2.CreatePlacementGroupInput{GroupName: new("near"), Strategy: "cluster",
		TagSpecifications: tagsFor("placement-group", "k", "v")}).PlacementGroup
	require.Equal(t, []types.PlacementGroup{*g}, must(t, e.DescribePlacementGroups,
		&awsec2.DescribePlacementGroupsInput{Filters: filterBy("strategy", "cluster")}).PlacementGroups)
	require.Equal(t, "near available v", spaced(*g.GroupName, g.State, *g.Tags[0].Value))
	must(t, e.DeletePlacementGroup, &awsec2.DeletePlacementGroupInput{GroupName: g.GroupName})
}

func TestSDKLaunchTemplates(t *testing.T) {
	c := newMachines(t)
	e := c.client(c.member)
	id := must(t, e.CreateLaunchTemplate, &awsec2.CreateLaunchTemplateInput{LaunchTemplateName: new("web"),
		TagSpecifications: tagsFor("launch-template", "k", "v"),
		LaunchTemplateData: &types.RequestLaunchTemplateData{ImageId: &c.ami,
			SecurityGroupIds: []string{"sg-1", "sg-2"},
			DisableApiStop:   new(true), Placement: &types.LaunchTemplatePlacementRequest{GroupName: new("later")},
			BlockDeviceMappings: []types.LaunchTemplateBlockDeviceMappingRequest{{DeviceName: new("sdf"),
				NoDevice: new("")}},
			NetworkInterfaces: []types.LaunchTemplateInstanceNetworkInterfaceSpecificationRequest{
				{Groups: []string{"sg-3"}}},
			TagSpecifications: []types.LaunchTemplateTagSpecificationRequest{{ResourceType: "volume",
				Tags: []types.Tag{{Key: new("a"), Value: new("<b>")}}}}}}).LaunchTemplate.LaunchTemplateId
	second := must(t, e.CreateLaunchTemplateVersion, &awsec2.CreateLaunchTemplateVersionInput{LaunchTemplateId: id,
		SourceVersion:      new("$Latest"),
		LaunchTemplateData: &types.RequestLaunchTemplateData{SecurityGroupIds: []string{"sg-4"}}}).LaunchTemplateVersion
	d := second.LaunchTemplateData
	require.Equal(t, []any{c.ami, []string{"sg-4"}, true, "later", "", []string{"sg-3"}, "<b>"},
		[]any{*d.ImageId, d.SecurityGroupIds, *d.DisableApiStop, *d.Placement.GroupName,
			*d.BlockDeviceMappings[0].NoDevice,
			d.NetworkInterfaces[0].Groups, *d.TagSpecifications[0].Tags[0].Value})
	versions := must(t, e.DescribeLaunchTemplateVersions,
		&awsec2.DescribeLaunchTemplateVersionsInput{LaunchTemplateId: id})
	require.Equal(t, *second, versions.LaunchTemplateVersions[0])
	require.True(t, *versions.LaunchTemplateVersions[1].DefaultVersion)

	must(t, e.ModifyLaunchTemplate, &awsec2.ModifyLaunchTemplateInput{LaunchTemplateId: id, DefaultVersion: new("2")})
	deleted := must(t, e.DeleteLaunchTemplateVersions, &awsec2.DeleteLaunchTemplateVersionsInput{LaunchTemplateId: id,
		Versions: []string{"1", "2", "3"}})
	require.Equal(t, []int{1, 2}, []int{len(deleted.SuccessfullyDeletedLaunchTemplateVersions),
		len(deleted.UnsuccessfullyDeletedLaunchTemplateVersions)})
	found := must(t, e.DescribeLaunchTemplates, &awsec2.DescribeLaunchTemplatesInput{Filters: filterBy("tag:k", "v")})
	require.Equal(t, []int64{2, 2}, []int64{*found.LaunchTemplates[0].DefaultVersionNumber,
		*found.LaunchTemplates[0].LatestVersionNumber})
	must(t, e.DeleteLaunchTemplate, &awsec2.DeleteLaunchTemplateInput{LaunchTemplateName: new("web")})
	fails(t, "InvalidLaunchTemplateName.NotFoundException", e.DescribeLaunchTemplates,
		&awsec2.DescribeLaunchTemplatesInput{LaunchTemplateNames: []string{"web"}})
}
