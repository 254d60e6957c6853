package ec2

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// machines is a cloud with the flavors m1.small and m1.large, and a public image.
type machines struct {
	*cloud
	ami string
}

func newMachines(t *testing.T) machines {
	c := machines{cloud: newCloud(t)}
	for name, size := range map[string]int64{"m1.small": 1, "m1.large": 2} {
		_, err := c.o.Compute.CreateFlavor(t.Context(), c.admin.Caller, instances.Flavor{ID: structs.FlavorID(name),
			Name: name, VCPUs: int(size), MemoryMiB: 512 * size, RootGiB: 5 * size, Public: true})
		require.NoError(t, err)
	}
	c.ami = c.putImage(func(img *images.Image) { img.Name, img.Visibility = "base", "public" })
	return c
}

// putImage stores an image with data of the administrator's project, and returns its id.
func (c machines) putImage(change func(*images.Image)) string {
	img := images.Image{ID: structs.ImageID(nomadlike.NewUUID()), ProjectID: c.admin.Project, Visibility: "private",
		Status: images.ImageActive, DiskFormat: "qcow2", ContainerFormat: "bare", Size: 1 << 20, VirtualSize: 2 << 30,
		SHA512: strings.Repeat("a", 128), CreatedAt: structs.TimeOf(c.Now())}
	change(&img)
	_, err := images.ImageCreate.Propose(c.t.Context(), c.Core, &images.ImageCreateRequest{Image: img})
	require.NoError(c.t, err)
	return shortID("ami", img.ID)
}

// work does all that the hosts have to do.
func (c machines) work() {
	for range 2 {
		c.Core.Drive(nil)
		require.NoError(c.t, c.stores().Finish())
	}
}

// workWhile does the work of the hosts while a request waits for it.
func (c machines) workWhile(request func()) {
	ctx, stop := context.WithCancel(c.t.Context())
	var hosts sync.WaitGroup
	defer hosts.Wait()
	defer stop()
	hosts.Go(func() {
		for {
			watch := state.NewWatchSet()
			busy := len(slices.Collect(instances.ActiveOperations(c.Core.Stale().Watching(watch)))) > 0
			if c.Core.Drive(nil); !busy && watch.Wait(ctx) != nil {
				return
			}
		}
	})
	request()
}

func (c machines) runPairs(more ...string) []string {
	return append([]string{"ImageId", c.ami, "MinCount", "1", "MaxCount", "1"}, more...)
}

// running returns the id of a new instance of the member.
func (c machines) running(more ...string) string {
	c.t.Helper()
	id := c.ok(c.member, "RunInstances", c.runPairs(more...)...).first("instanceId")
	c.work()
	return id
}

func (c machines) stored(id string) *instances.Instance {
	num, err := strconv.ParseInt(strings.TrimPrefix(id, "i-"), 16, 64)
	require.NoError(c.t, err)
	return instances.InstanceByNum(c.Core.Stale(), num)
}

func (c machines) wantState(want, id string) {
	c.t.Helper()
	require.Contains(c.t, c.ok(c.member, "DescribeInstances", "InstanceId.1", id).body,
		"<name>"+want+"</name></instanceState>")
}

// wantNoRecords requires that the tables of instances, volumes and images have no record of EC2.
func (c machines) wantNoRecords() {
	c.t.Helper()
	r := c.Core.Stale()
	require.Empty(c.t, slices.Collect(volumes.Volumes(r)))
	require.Empty(c.t, slices.Collect(state.From[ec2s.Volume](r, "ec2_volumes", "")))
	require.Empty(c.t, slices.Collect(state.From[ec2s.Device](r, "ec2_devices", "")))
	require.Empty(c.t, slices.Collect(state.From[ec2s.Image](r, "ec2_images", "")))
}

func tagPairs(resourceType, key, value string) []string {
	return []string{"TagSpecification.1.ResourceType", resourceType, "TagSpecification.1.Tag.1.Key", key,
		"TagSpecification.1.Tag.1.Value", value}
}

func TestInstanceStates(t *testing.T) {
	c := newMachines(t)
	id := c.ok(c.member, "RunInstances", c.runPairs(tagPairs("instance", "Name", "web")...)...).first("instanceId")
	c.wantState("pending", id)
	c.refused("IncorrectInstanceState", c.member, "StopInstances", "InstanceId.1", id)
	c.work()
	ins := c.stored(id)
	require.Equal(t, []any{"web", true}, []any{ins.Name, ins.Flavor.RootOnVolume})
	for _, step := range [][3]string{{"StopInstances", "stopping", "stopped"}, {"StopInstances", "stopped", "stopped"},
		{"StartInstances", "pending", "running"}, {"RebootInstances", "running", "running"}} {
		c.ok(c.member, step[0], "InstanceId.1", id)
		c.wantState(step[1], id)
		c.work()
		c.wantState(step[2], id)
	}
	for _, halt := range []func(context.Context, policy.Caller, structs.InstanceID) error{c.o.Compute.Pause,
		c.o.Compute.Suspend, c.o.Compute.Shelve} {
		require.NoError(t, halt(t.Context(), c.member.Caller, ins.ID))
		c.work()
		c.wantState("stopped", id)
		c.ok(c.member, "StartInstances", "InstanceId.1", id)
		c.wantState("pending", id)
		c.work()
		c.wantState("running", id)
	}
	c.refused("InvalidInstanceID.NotFound", c.member, "TerminateInstances", "InstanceId.1", id, "InstanceId.2",
		"i-00000fff")
	c.o.Compute.ReclaimAfter = time.Hour
	c.ok(c.member, "TerminateInstances", "InstanceId.1", id)
	c.wantState("shutting-down", id)
	c.work()
	c.wantState("terminated", id)
	c.ok(c.member, "TerminateInstances", "InstanceId.1", id)
	c.refused("IncorrectInstanceState", c.member, "StartInstances", "InstanceId.1", id)
	c.wantNoRecords()

	c.Pass(c.stored(id).DeletedAt.Time().Sub(c.Now()) + terminatedFor)
	c.refused("InvalidInstanceID.NotFound", c.member, "DescribeInstances", "InstanceId.1", id)
	require.Empty(t, c.ok(c.member, "DescribeTags").all("key"))
	_, err := commands.Reap.Propose(t.Context(), c.Core,
		&instances.ReapRequest{Instances: []structs.InstanceID{ins.ID}})
	require.NoError(t, err)
	require.Empty(t, ec2s.GetLaunch(c.Core.Stale(), ins.ID).ImageID)
}

func TestReservationsAndTokens(t *testing.T) {
	c := newMachines(t)
	pairs := []string{"ImageId", c.ami, "MinCount", "2", "MaxCount", "3", "ClientToken", "t"}
	c.refused("DryRunOperation", c.member, "RunInstances", append(pairs, "DryRun", "true")...)
	ids := c.ok(c.member, "RunInstances", pairs...).all("instanceId")
	require.Len(t, ids, 3)
	require.Equal(t, ids, c.ok(c.member, "RunInstances", pairs...).all("instanceId"))
	c.running()
	require.Len(t, c.ok(c.member, "DescribeInstances").all("reservationId"), 2)
	require.Equal(t, []string{"0", "1", "2"}, c.ok(c.member, "DescribeInstances", "Filter.1.Name", "client-token",
		"Filter.1.Value.1", "t").all("amiLaunchIndex"))
	c.refused("InstanceLimitExceeded", c.member, "RunInstances", "ImageId", c.ami, "MinCount", "7", "MaxCount", "7")
}

func TestConcurrentRunsShareTheQuota(t *testing.T) {
	c := newMachines(t)
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			r := c.send(c.signed(c.member, "ec2", "RunInstances", append(tagPairs("instance", "k", "v"), "ImageId",
				c.ami,
				"MinCount", "1", "MaxCount", "3")...))
			assert.Equal(t, http.StatusOK, r.status, r.body)
		})
	}
	all.Wait()
	require.Len(t, c.ok(c.member, "DescribeTags").all("resourceId"), 10)
}

func TestInstanceOnAHostThatIsDown(t *testing.T) {
	c := newMachines(t)
	id := c.running()
	h := instances.GetHost(c.Core.Stale(), c.stored(id).HostID)
	require.NoError(t, c.Core.FenceHost(t.Context(), h, structs.TimeOf(c.Now())))
	require.Contains(t, c.ok(c.member, "DescribeInstanceStatus").all("status"), "impaired")
	require.NotContains(t, c.refused("IncorrectInstanceState", c.member, "StopInstances", "InstanceId.1", id).body,
		h.Name)
}

func TestBadRuns(t *testing.T) {
	c := newMachines(t)
	const mapping = "BlockDeviceMapping.1."
	for _, bad := range [][]string{
		{"InvalidParameterValue", "InstanceType", "t9.none"},
		{"InvalidParameterValue", "Placement.AvailabilityZone", "nova:host-a"},
		{"InvalidParameterValue", "MetadataOptions.HttpTokens", "maybe"},
		{"InvalidParameterValue", "MetadataOptions.HttpPutResponseHopLimit", "0"},
		{"InvalidParameterValue", "TagSpecification.1.ResourceType", "image"},
		{"InvalidKeyPair.NotFound", "KeyName", "none"},
		{"InvalidUserData.Malformed", "UserData", "!"},
		{"InvalidPlacementGroup.Unknown", "Placement.GroupName", "none"},
		{"UnsupportedOperation", "Placement.Tenancy", "dedicated"},
		{"UnsupportedOperation", "InstanceInitiatedShutdownBehavior", "terminate"},
		{"UnsupportedOperation", "IamInstanceProfile.Name", "role"},
		{"UnsupportedOperation", mapping + "DeviceName", "/dev/sda1", mapping + "Ebs.Encrypted", "true"},
		{"UnsupportedOperation", mapping + "DeviceName", "/dev/sda1", mapping + "Ebs.VolumeType", "io2"},
		{"InvalidParameterValue", mapping + "DeviceName", "/dev/sda1", mapping + "Ebs.VolumeSize", "1"},
		{"InvalidBlockDeviceMapping", mapping + "DeviceName", "/dev/vda", mapping + "NoDevice", ""},
		{"InvalidBlockDeviceMapping", mapping + "DeviceName", "/dev/sdf", mapping + "Ebs.VolumeType", "gp2"},
		{"VolumeLimitExceeded", mapping + "DeviceName", "/dev/sda1", mapping + "Ebs.VolumeSize", "5000"},
		{"UnknownParameter", "InstanceMarketOptions.MarketType", "spot"},
	} {
		c.refused(bad[0], c.member, "RunInstances", c.runPairs(bad[1:]...)...)
	}
	c.refused("InvalidParameterValue", c.member, "RunInstances", "ImageId", c.ami, "MinCount", "2", "MaxCount", "1")
	c.refused("MissingParameter", c.member, "RunInstances", "MinCount", "1", "MaxCount", "1")
}

func TestFailedBuildIsTerminated(t *testing.T) {
	c := newMachines(t)
	id := c.ok(c.member, "RunInstances", c.runPairs("DisableApiTermination", "true")...).first("instanceId")
	c.Core.Drive(func(op *instances.Operation) string {
		if op.Step == instances.StepSpawn {
			return "host-a has no /dev/kvm"
		}
		return ""
	})
	c.work()
	c.wantState("terminated", id)
	r := c.ok(c.member, "DescribeInstances")
	require.Regexp(t, `^Server\.\w+: .`, r.first("message"))
	require.NotContains(t, r.body, "host-a")
	c.wantNoRecords()
	require.Zero(t, instances.GetQuotaUsage(c.Core.Stale(), c.member.Project).Instances)
}

func TestProtectionHoldsInEveryAPI(t *testing.T) {
	c := newMachines(t)
	id := c.running("DisableApiTermination", "true")
	uuid, nova := c.stored(id).ID, c.o.Compute
	type operation = func(context.Context, policy.Caller, structs.InstanceID) error
	refuses := func(all ...operation) {
		for _, op := range all {
			require.True(t, instances.IsProtected(op(t.Context(), c.admin.Caller, uuid)))
		}
	}
	c.refused("OperationNotPermitted", c.member, "TerminateInstances", "InstanceId.1", id)
	refuses(nova.Delete, nova.ForceDelete)
	nova.ReclaimAfter = time.Hour
	refuses(nova.Delete)

	c.ok(c.member, "ModifyInstanceAttribute", "InstanceId", id, "DisableApiTermination.Value", "false")
	c.ok(c.member, "ModifyInstanceAttribute", "InstanceId", id, "Attribute", "disableApiStop", "Value", "true")
	c.refused("OperationNotPermitted", c.member, "StopInstances", "InstanceId.1", id)
	refuses(nova.Stop, nova.Pause, nova.Suspend, nova.Shelve, nova.Delete)

	require.NoError(t, nova.Lock(t.Context(), c.admin.Caller, uuid, nil))
	c.refused("IncorrectInstanceState", c.member, "ModifyInstanceAttribute", "InstanceId", id, "DisableApiStop.Value",
		"false")
	require.NoError(t, nova.Unlock(t.Context(), c.admin.Caller, uuid))
	c.ok(c.member, "ModifyInstanceAttribute", "InstanceId", id, "DisableApiStop.Value", "false")
	require.NoError(t, nova.ForceDelete(t.Context(), c.member.Caller, uuid))
	c.work()
	c.wantState("terminated", id)
	c.wantNoRecords()
}

func TestChangesOfAStoppedInstance(t *testing.T) {
	c := newMachines(t)
	id, withDrive := c.running(), c.running("MetadataOptions.HttpTokens", "required")
	larger := []string{"InstanceId", id, "InstanceType.Value", "m1.large"}
	data := []string{"InstanceId", id, "UserData.Value", "bmV3"}
	c.refused("IncorrectInstanceState", c.member, "ModifyInstanceAttribute", larger...)
	c.refused("IncorrectInstanceState", c.member, "ModifyInstanceAttribute", data...)
	c.ok(c.member, "StopInstances", "InstanceId.1", id, "InstanceId.2", withDrive)
	c.work()
	c.refused("InvalidParameterCombination", c.member, "ModifyInstanceAttribute", append(larger, data[2:]...)...)
	c.refused("UnsupportedOperation", c.member, "ModifyInstanceAttribute", "InstanceId", withDrive, data[2], data[3])
	c.ok(c.member, "ModifyInstanceAttribute", data...)
	c.workWhile(func() { c.ok(c.member, "ModifyInstanceAttribute", larger...) })
	ins := c.stored(id)
	require.Equal(t, []any{"m1.large", instances.VMStopped, structs.MigrationID(""), "new"},
		[]any{ins.Flavor.Name, ins.VM, ins.MigrationID, string(ins.UserData)})
	c.refused("UnauthorizedOperation", c.User("reader", c.member.Project), "DescribeInstanceAttribute", "InstanceId",
		id, "Attribute", "userData")

	require.NoError(t, c.o.Compute.ResizeStopped(t.Context(), c.member.Caller, ins.ID, "m1.small"))
	c.wantState("stopped", id)
	c.workWhile(func() { c.ok(c.member, "StartInstances", "InstanceId.1", id) })
	c.work()
	c.wantState("running", id)
}

func TestTypeThatNoHostTakes(t *testing.T) {
	c := newMachines(t)
	id := c.running()
	c.ok(c.member, "StopInstances", "InstanceId.1", id)
	c.work()
	for h := range instances.Hosts(c.Core.Stale()) {
		if h.ID != c.stored(id).HostID {
			require.NoError(t, c.Core.FenceHost(t.Context(), h, structs.TimeOf(c.Now())))
		}
	}
	c.workWhile(func() {
		r := c.send(c.signed(c.member, "ec2", "ModifyInstanceAttribute", "InstanceId", id,
			"InstanceType.Value", "m1.large"))
		require.Equal(t, "InsufficientInstanceCapacity", r.first("Code"), r.body)
	})
	c.wantState("stopped", id)
}

func TestInstancesOfCompute(t *testing.T) {
	c := newMachines(t)
	img := slices.Collect(images.Images(c.Core.Stale()))[0]
	_, err := c.o.Compute.Create(t.Context(), c.member.Caller, compute.CreateSpec{Name: "nova", FlavorID: "m1.small",
		ImageID: string(img.ID), NetworkChoice: compute.NetworksOnly})
	require.NoError(t, err)
	c.work()
	r := c.ok(c.member, "DescribeInstances")
	require.Equal(t, []string{c.ami, "instance-store", ""}, []string{r.first("imageId"), r.first("rootDeviceType"),
		r.first("vpcId")})
	id := r.first("instanceId")
	c.ok(c.member, "CreateTags", "ResourceId.1", id, "Tag.1.Key", "Name", "Tag.1.Value", " a\tname ")
	require.Equal(t, "a name", c.stored(id).Name)
	ami := c.ok(c.member, "CreateImage", "InstanceId", id, "Name", "local").first("imageId")
	require.Equal(t, "pending", c.ok(c.member, "DescribeImages", "ImageId.1", ami).first("imageState"))

	require.NoError(t, c.o.Compute.DeleteFlavor(t.Context(), c.admin.Caller, "m1.small"))
	require.Equal(t, "512", c.ok(c.member, "DescribeInstanceTypes", "InstanceType.1", "m1.small").first("sizeInMiB"))
}

// TestOtherProjectsGetNoMachines uses an administrator, whom the services would allow everything.
func TestOtherProjectsGetNoMachines(t *testing.T) {
	c := newMachines(t)
	c.ok(c.member, "CreatePlacementGroup", "GroupName", "group", "Strategy", "spread")
	template := c.ok(c.member, "CreateLaunchTemplate", "LaunchTemplateName", "web").first("launchTemplateId")
	id := c.running()
	vol := c.ok(c.member, "DescribeVolumes").first("volumeId")
	ami := c.ok(c.member, "CreateImage", "InstanceId", id, "Name", "mine").first("imageId")
	c.work()
	snap := c.ok(c.member, "DescribeSnapshots").first("snapshotId")
	for code, requests := range map[string][]string{
		"InvalidInstanceID.NotFound": {"DescribeInstances InstanceId.1 $", "TerminateInstances InstanceId.1 $",
			"StopInstances InstanceId.1 $", "StartInstances InstanceId.1 $", "RebootInstances InstanceId.1 $",
			"GetConsoleOutput InstanceId $", "GetPasswordData InstanceId $", "DescribeInstanceStatus InstanceId.1 $",
			"DescribeInstanceAttribute InstanceId $ Attribute userData", "CreateImage InstanceId $ Name copy",
			"ModifyInstanceAttribute InstanceId $ DisableApiStop.Value true",
			"ModifyInstanceMetadataOptions InstanceId $ HttpTokens required",
			"DescribeInstanceCreditSpecifications InstanceId.1 $", "CreateTags ResourceId.1 $ Tag.1.Key k"},
		"InvalidVolume.NotFound": {"DescribeVolumes VolumeId.1 $", "DeleteVolume VolumeId $", "DetachVolume VolumeId $",
			"AttachVolume VolumeId $ Device sdf InstanceId " + id, "CreateSnapshot VolumeId $",
			"ModifyVolume VolumeId $ Size 9", "DescribeVolumesModifications VolumeId.1 $"},
		"InvalidSnapshot.NotFound": {"DescribeSnapshots SnapshotId.1 $", "DeleteSnapshot SnapshotId $",
			"CreateVolume SnapshotId $ AvailabilityZone nova", "RegisterImage Name copy RootDeviceName sda " +
				"BlockDeviceMapping.1.DeviceName sda BlockDeviceMapping.1.Ebs.SnapshotId $"},
		"InvalidAMIID.NotFound": {"DescribeImages ImageId.1 $", "DeregisterImage ImageId $",
			"RunInstances ImageId $ MinCount 1 MaxCount 1", "CopyImage SourceImageId $ SourceRegion r Name copy",
			"DescribeImageAttribute ImageId $ Attribute description",
			"ModifyImageAttribute ImageId $ Description.Value x"},
		"InvalidLaunchTemplateId.NotFound": {"DescribeLaunchTemplateVersions LaunchTemplateId $",
			"DeleteLaunchTemplate LaunchTemplateId $", "ModifyLaunchTemplate LaunchTemplateId $",
			"CreateLaunchTemplateVersion LaunchTemplateId $",
			"DeleteLaunchTemplateVersions LaunchTemplateId $ LaunchTemplateVersion.1 1",
			"RunInstances MinCount 1 MaxCount 1 LaunchTemplate.LaunchTemplateId $"},
		"InvalidPlacementGroup.Unknown": {"DeletePlacementGroup GroupName $", "DescribePlacementGroups GroupName.1 $"},
	} {
		own := map[byte]string{'I': id, 'V': vol, 'S': snap, 'A': ami, 'L': template,
			'P': "group"}[code[len("Invalid")]]
		for _, request := range requests {
			words := strings.Fields(strings.ReplaceAll(request, "$", own))
			c.refused(code, c.admin, words[0], words[1:]...)
		}
	}
	for _, list := range []string{"Instances", "InstanceStatus", "Volumes", "Snapshots", "PlacementGroups",
		"LaunchTemplates"} {
		require.NotContains(t, c.ok(c.admin, "Describe"+list).body, "<item>", list)
	}
	require.Equal(t, []string{c.ami}, c.ok(c.admin, "DescribeImages").all("imageId"))
}

func TestAttributeWithoutAValueLiftsNoRestriction(t *testing.T) {
	c := newMachines(t)
	id := c.running("DisableApiTermination", "true", "DisableApiStop", "true")
	for _, name := range []string{"DisableApiTermination", "DisableApiStop", "SourceDestCheck"} {
		c.refused("MissingParameter", c.member, "ModifyInstanceAttribute", "InstanceId", id, name, "")
	}
}

func TestDeviceNamesOfAnImageWithAKernelAndARootVolume(t *testing.T) {
	c := newMachines(t)
	var kernel structs.ImageID
	c.putImage(func(img *images.Image) { img.Visibility, img.DiskFormat, kernel = "public", "aki", img.ID })
	c.ami = c.putImage(func(img *images.Image) {
		img.Visibility, img.Properties = "public", map[string]string{"kernel_id": string(kernel)}
		compute.SetImageDevices(img, []compute.BlockDevice{{SourceType: "blank", DestinationType: "volume", Size: 1}})
	})
	c.running("BlockDeviceMapping.1.DeviceName", "/dev/sdf", "BlockDeviceMapping.1.Ebs.VolumeSize", "3")
	r := c.ok(c.member, "DescribeVolumes", "Filter.1.Name", "attachment.device", "Filter.1.Value.1", "/dev/sdf")
	require.Equal(t, []string{"3"}, r.all("size"))
}
