package ec2

import (
	"cmp"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// launchData has the parameters that RunInstances shares with launch templates.
type launchData struct {
	ImageID, InstanceType, KeyName, UserData string
	DisableAPITermination, DisableAPIStop    bool
	BlockDeviceMapping                       []mappingInput
	TagSpecification                         tagSpecifications
	MetadataOptions                          metadataOptionsInput
	Placement                                struct {
		AvailabilityZone, AvailabilityZoneID, GroupName, GroupID string
		Tenancy                                                  string `only:"default|" lacks:"dedicated|host"`
	}
	Monitoring struct{ Enabled bool }
	CPUOptions struct{ CoreCount, ThreadsPerCore int }
	networkInput

	InstanceInitiatedShutdownBehavior string `only:"stop|" lacks:"terminate"`
	KernelID, RamdiskID               string `only:""`
	EbsOptimized                      bool   `only:"false"`
	EnclaveOptions                    enclaveOptions
	HibernationOptions                struct {
		Configured bool `only:"false"`
	}
	IamInstanceProfile struct {
		Arn, Name string `only:""`
	}
	CreditSpecification struct {
		CpuCredits string `only:"standard|unlimited" lacks:""` // no type is burstable, so they are the same
	}
	MaintenanceOptions struct {
		AutoRecovery string `only:"default" lacks:"disabled"`
	}
	CapacityReservationSpecification struct {
		CapacityReservationPreference string `only:"open|none" lacks:"capacity-reservations-only"`
	}
}

type runInput struct {
	MinCount, MaxCount int64 `form:",required"`
	LaunchTemplate     *struct {
		templateRef
		Version string
	}
	launchData
}

// maxRun is the most instances of one request, which is one entry of the log.
const maxRun = 100

func decodeUserData(text string) ([]byte, error) {
	data, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, refuse("InvalidUserData.Malformed", "Invalid BASE64 encoding of user data.")
	}
	return data, nil
}

// launch is a request for instances with its references resolved.
type launch struct {
	*launchData
	spec    compute.CreateSpec
	image   *images.Image
	volumes []ec2s.Disk       // in the order of their devices
	ownTags map[string]string // with the prefix aws:
}

// resolve sets all of the spec but for the counts and the networks.
func (l *launch) resolve(c *call) (err error) {
	if l.ImageID == "" {
		return missing("ImageId")
	}
	id := l.ImageID
	if name, ok := strings.CutPrefix(id, resolveSSM); ok {
		img := parameterImage(c, name)
		if img == nil {
			return noParameter("SsmInvalidParameter", name)
		}
		id = amis.id(img)
	}
	if l.image, err = availableImage(c, id); err != nil {
		return err
	}
	flavor, err := flavorByName(c, cmp.Or(l.InstanceType, "m1.small"))
	if err != nil {
		return err
	}
	if cmp.Or(l.CPUOptions.CoreCount, flavor.VCPUs) != flavor.VCPUs || cmp.Or(l.CPUOptions.ThreadsPerCore, 1) != 1 {
		return unsupported("CpuOptions must be those of the instance type: %d cores with one thread.", flavor.VCPUs)
	}
	s := &l.spec
	s.Name = cmp.Or(resourceName(l.TagSpecification.name("instance")), "ec2-"+nomadlike.NewHexID()[:8])
	s.ImageID, s.FlavorID, s.KeyName, s.Multiattach = string(l.image.ID), string(flavor.ID), l.KeyName, true
	s.Zone, err = namedZone(l.Placement.AvailabilityZone, l.Placement.AvailabilityZoneID)
	if err != nil {
		return err
	}
	if err := checkZone(c, s.Zone); s.Zone != "" && err != nil { // Compute would also take the name of a host
		return err
	}
	if l.KeyName != "" {
		if _, err := keypairByName(c, l.KeyName); err != nil {
			return err
		}
	}
	if l.Placement.GroupName != "" || l.Placement.GroupID != "" {
		g, err := findPlacementGroup(c, l.Placement.GroupName, l.Placement.GroupID)
		if err != nil {
			return err
		}
		s.Hints = map[string]any{"group": string(g.ID)}
	}
	if s.UserData, err = decodeUserData(l.UserData); err != nil {
		return err
	}
	s.MetadataOptions = &instances.MetadataOptions{HopLimit: 1, NoIPv6: true}
	return cmp.Or(l.MetadataOptions.apply(s.MetadataOptions), l.resolveVolumes(c, flavor))
}

func (l *launch) resolveVolumes(c *call, flavor *instances.Flavor) (err error) {
	root := imageDisks(c, l.image)[0]
	if l.volumes, err = applyMappings(c, imageDisks(c, l.image), l.BlockDeviceMapping); err != nil {
		return err
	}
	local := bootsLocally(l.image)
	switch {
	case l.volumes[0].SnapshotID != root.SnapshotID:
		return badMapping("snapshotId cannot be modified on root device")
	case local && l.volumes[0] != root:
		return badMapping("The image has an instance-store root device, which takes no mapping.")
	}
	for i, d := range l.volumes {
		b := blockDevice(d, i)
		if i == 0 && d.SnapshotID == "" {
			b.SourceType, b.UUID = "image", l.spec.ImageID
			b.Size = cmp.Or(b.Size, max(imageGiB(l.image), flavor.RootGiB))
		}
		b.VolumeName = resourceName(l.TagSpecification.name("volume"))
		from := volumes.GetSnapshot(c.state(), d.SnapshotID)
		if b.VolumeType, err = chooseVolumeType(c, d.Type, d.Encrypted, false, from); err != nil {
			return err
		}
		l.spec.Devices = append(l.spec.Devices, b)
	}
	if local {
		l.volumes, l.spec.Devices = l.volumes[1:], l.spec.Devices[1:]
	}
	listed, err := compute.ImageDevices(l.image)
	for _, d := range listed {
		if mapsToDisk(d) && d.BootIndex != 0 { // it is among the volumes, unless the request has removed it
			l.spec.Devices = append(l.spec.Devices, compute.BlockDevice{Name: d.Name, BootIndex: -1, Suppressed: true})
		}
	}
	return err
}

// record stores what only EC2 knows of a new instance and its volumes.
func (l *launch) record(c *call, id structs.InstanceID) error {
	// First, because it has the request made again if the quota allows fewer instances at the commit.
	_, err := ec2s.LaunchSet.Propose(c.ctx, c.Core, &ec2s.Launch{ID: id, ImageID: l.image.ID, ClientToken: c.token,
		Monitoring: l.Monitoring.Enabled})
	if err != nil {
		return err
	}
	rules := instances.LeavesNothing
	if l.DisableAPITermination {
		rules |= instances.NoDelete
	}
	if l.DisableAPIStop {
		rules |= instances.NoStop
	}
	if err := c.Compute.SetLifecycle(c.ctx, c.caller, id, 0, rules); err != nil {
		return err
	}
	attached := slices.DeleteFunc(instanceDisks(c, id), func(a *volumes.Attachment) bool {
		return a.Disk.CDROM || a.Disk.BootIndex == 0 && bootsLocally(l.image) // Compute has added it for the image
	})
	for i, d := range l.volumes {
		_, err := ec2s.DeviceSet.Propose(c.ctx, c.Core, &ec2s.Device{ID: attached[i].ID, Name: d.Device})
		if err != nil {
			return err
		}
		if _, err := volumeCreated(c, attached[i].Volume(c.state()), d.Type, l.TagSpecification, "instance",
			"network-interface"); err != nil {
			return err
		}
	}
	ins := instances.GetInstance(c.state(), id)
	if _, err = vms.created(c, ins, l.TagSpecification, "volume", "network-interface"); err == nil && l.ownTags != nil {
		_, err = ec2s.Tag.Propose(c.ctx, c.Core, &ec2s.TagRequest{Resource: vms.resource(ins), ProjectID: c.project,
			Set: l.ownTags})
	}
	return err
}

// runInstances returns UUIDs, because the ids of instances are not known before the commit.
func runInstances(c *call, in *runInput) (uuids []string, err error) {
	switch {
	case in.MinCount < 1 || in.MaxCount < in.MinCount:
		return nil, invalid("Invalid MinCount %d and MaxCount %d (want 1 <= MinCount <= MaxCount).", in.MinCount,
			in.MaxCount)
	case in.MinCount > maxRun:
		return nil, refuse("ResourceCountExceeded", "One request can launch %d instances.", maxRun)
	}
	l := &launch{launchData: &in.launchData, spec: compute.CreateSpec{MinCount: in.MinCount,
		MaxCount: max(in.MinCount, min(in.MaxCount, maxRun, int64(c.Compute.MaxPerRequest)))}}
	if in.LaunchTemplate != nil {
		if l.launchData, l.ownTags, err = in.withTemplate(c); err != nil {
			return nil, err
		}
	}
	if err := l.resolve(c); err != nil {
		return nil, err
	}
	network, err := l.connect(c, &l.spec)
	if err != nil {
		return nil, err
	}
	created, err := c.Compute.Create(c.ctx, c.caller, l.spec)
	if structs.IsKind(err, structs.KindQuota) && strings.HasPrefix(err.Error(), "Volume") { // Cinder's exceptions
		return nil, refuse("VolumeLimitExceeded", "%v", err)
	} else if err != nil {
		return nil, err
	}
	for _, id := range created.IDs {
		if err := l.record(c, id); err != nil {
			return nil, err
		}
		uuids = append(uuids, string(id))
	}
	return uuids, network.finish(c, created.IDs, l.TagSpecification)
}

func showReservation(c *call, _ *runInput, uuids []string) (reservationView, error) {
	var views []instanceView
	for _, id := range uuids {
		if ins := instances.GetInstance(c.state(), structs.InstanceID(id)); ins != nil {
			views = append(views, viewInstance(c, ins))
		}
	}
	if len(views) == 0 {
		return reservationView{}, refuse("IdempotentInstanceTerminated", "The instances of the client token are gone.")
	}
	return reservations(views)[0], nil
}

func init() {
	create("RunInstances", compute.RuleCreate, runInstances, showReservation).
		on(structs.KindQuota, "InstanceLimitExceeded").
		differs("At most 100 instances, whose user data and tags must fit into 1 MiB together. " +
			"Without a size, the root volume is as large as the flavor's disk. " +
			"`/dev/sda1`, `/dev/xvda` and `/dev/vda` all name the root device.")
}
