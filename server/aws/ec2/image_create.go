package ec2

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// newImageInput has the parameters of every action that makes an image.
type newImageInput struct {
	Name, Description string
	TagSpecification  tagSpecifications
}

var imageNameForm = lazyregexp.New(`^[\w()\[\] ./'@-]{3,128}$`)

func (in *newImageInput) check() error {
	switch {
	case in.Name == "":
		return missing("Name")
	case !imageNameForm.MatchString(in.Name) || strings.TrimSpace(in.Name) != in.Name:
		return refuse("InvalidAMIName.Malformed", "AMI names must be between 3 and 128 characters long, and may "+
			"contain letters, numbers, spaces and ()[]./-'@_")
	}
	return checkDescription(in.Description)
}

// created stores the record of a new image, and tags the image and the snapshots that were made for it.
func (in *newImageInput) created(c *call, record ec2s.Image, made []structs.SnapshotID) ([]string, error) {
	img := images.GetImage(c.state(), record.ID)
	record.Listed = img.Properties[listedProperty]
	if _, err := ec2s.ImageSet.Propose(c.ctx, c.Core, &record); err != nil {
		return nil, err
	}
	for _, id := range made {
		s := volumes.GetSnapshot(c.state(), id)
		if _, err := snapshots.created(c, s, in.TagSpecification, "image"); err != nil {
			return nil, err
		}
	}
	return amis.created(c, img, in.TagSpecification, "snapshot")
}

type imageMade struct {
	ID string `xml:"imageId"`
}

func showImageID[In any](_ *call, _ *In, ids []string) (imageMade, error) {
	return imageMade{ids[0]}, nil
}

type createImageInput struct {
	newImageInput
	InstanceID         string `form:",required"`
	SnapshotLocation   string `only:"regional" lacks:"local"`
	NoReboot           bool
	BlockDeviceMapping []mappingInput
}

func createImage(c *call, in *createImageInput) ([]string, error) {
	ins, err := liveInstance(c, in.InstanceID)
	if err := cmp.Or(in.check(), err); err != nil {
		return nil, err
	}
	id, err := c.Compute.Snapshot(c.ctx, c.caller, ins.ID, compute.SnapshotSpec{Name: in.Name, Reboot: !in.NoReboot,
		Metadata: map[string]string{"description": in.Description}})
	if err != nil {
		return nil, err
	}
	all := imageDisks(c, images.GetImage(c.state(), id))
	var made []structs.SnapshotID
	for i, d := range all {
		if s := volumes.GetSnapshot(c.state(), d.SnapshotID); s != nil {
			all[i].Device = ec2s.DeviceName(c.state(), volumes.DiskOf(c.state(), ins.ID, s.VolumeID))
			all[i].Type, made = volumeTypeName(c, volumes.GetVolume(c.state(), s.VolumeID)), append(made, s.ID)
		}
	}
	if all, err = applyMappings(c, all, in.BlockDeviceMapping); err != nil {
		return nil, err
	}
	for _, id := range made {
		if !slices.ContainsFunc(all, func(d ec2s.Disk) bool { return d.SnapshotID == id }) {
			return nil, unsupported("The image has all volumes of the instance. Detach the others first.")
		}
	}
	return in.created(c, ec2s.Image{ID: id, Disks: all, SourceInstance: in.InstanceID}, made)
}

// listDisks makes an image without data list its disks for the OpenStack APIs.
func listDisks(img *images.Image, all []ec2s.Disk) {
	var devices []compute.BlockDevice
	for i, d := range all {
		devices = append(devices, blockDevice(d, i))
		devices[i].Name = d.Device
	}
	compute.SetImageDevices(img, devices)
	img.Properties["root_device_name"] = all[0].Device
}

type registerImageInput struct {
	newImageInput
	ImageLocation, RootDeviceName, BootMode string
	Architecture                            string `lacks:"x86_64_mac|arm64_mac"`
	TpmSupport, ImdsSupport                 string `only:"" lacks:"v2.0"`
	BlockDeviceMapping                      []mappingInput
	EnaSupport                              bool
	SriovNetSupport                         string `only:"simple|" lacks:""`
	VirtualizationType                      string `only:"hvm" lacks:"paravirtual"`
	KernelID, RamdiskID                     string `only:""`
}

// imageArchitectures has the names that images have for those of EC2.
var imageArchitectures = map[string]string{"": "", "x86_64": "x86_64", "i386": "i686", "arm64": "aarch64"}

// properties returns those of the new image.
func (in *registerImageInput) properties() (map[string]string, error) {
	arch, knownArch := imageArchitectures[in.Architecture]
	firmware, knownMode := map[string]string{"": "", "legacy-bios": "bios", "uefi": "uefi",
		"uefi-preferred": "uefi"}[in.BootMode]
	if !knownArch || !knownMode {
		return nil, invalid("Invalid Architecture %q or BootMode %q (want x86_64, i386 or arm64, and legacy-bios, "+
			"uefi or uefi-preferred).", in.Architecture, in.BootMode)
	}
	properties := map[string]string{"description": in.Description, "hw_architecture": arch,
		"hw_firmware_type": firmware}
	maps.DeleteFunc(properties, func(_, value string) bool { return value == "" })
	return properties, nil
}

func registerImage(c *call, in *registerImageInput) ([]string, error) {
	properties, err := in.properties()
	err = cmp.Or(err, in.TagSpecification.check("image")) // it makes no snapshot
	if err == nil && in.ImageLocation != "" {
		return registerBundle(c, in, properties)
	}
	if err := cmp.Or(err, in.check()); err != nil {
		return nil, err
	}
	if in.RootDeviceName == "" {
		return nil, missing("RootDeviceName")
	}
	all, err := applyMappings(c, []ec2s.Disk{{Device: in.RootDeviceName, DeleteOnTermination: true}},
		in.BlockDeviceMapping)
	if err != nil {
		return nil, err
	}
	if all[0].SnapshotID == "" {
		return nil, badMapping("The root device '%s' needs a mapping with a SnapshotId.", in.RootDeviceName)
	}
	img := &images.Image{Name: in.Name, ContainerFormat: "bare", DiskFormat: "qcow2", Properties: properties}
	listDisks(img, all)
	if err := c.Image.Register(c.ctx, c.caller, img, ""); err != nil {
		return nil, err
	}
	return in.created(c, ec2s.Image{ID: img.ID, Disks: all, ENA: in.EnaSupport, SRIOV: in.SriovNetSupport}, nil)
}

type copyImageInput struct {
	newImageInput
	SourceImageID, SourceRegion string `form:",required"` // any region is this one
	CopyImageTags               bool
	Encrypted                   bool   `only:"false"`
	KmsKeyID                    string `only:""`
}

func copyImage(c *call, in *copyImageInput) ([]string, error) {
	from, err := availableImage(c, in.SourceImageID)
	if err := cmp.Or(in.check(), err); err != nil {
		return nil, err
	}
	img := &images.Image{Name: in.Name, ContainerFormat: from.ContainerFormat, DiskFormat: from.DiskFormat,
		MinDiskGiB: from.MinDiskGiB, MinMemoryMiB: from.MinMemoryMiB, Properties: map[string]string{}}
	maps.Copy(img.Properties, from.Properties)
	img.Properties["description"] = in.Description
	all := imageDisks(c, from)
	var made []structs.SnapshotID
	for i, d := range all {
		if d.SnapshotID == "" {
			continue
		}
		if all[i].SnapshotID, err = c.Volume.CopySnapshot(c.ctx, c.caller, d.SnapshotID,
			"snapshot for "+in.Name); err != nil {
			return nil, err
		}
		made = append(made, all[i].SnapshotID)
		img.Properties[listedProperty] = strings.ReplaceAll(img.Properties[listedProperty], string(d.SnapshotID),
			string(all[i].SnapshotID))
	}
	if err := c.Image.Register(c.ctx, c.caller, img, from.ID); err != nil {
		return nil, err
	}
	if tags := ec2s.TagsOf(c.state(), amis.resource(from), c.project); in.CopyImageTags && len(tags) > 0 {
		if _, err := ec2s.Tag.Propose(c.ctx, c.Core, &ec2s.TagRequest{Resource: amis.resource(img),
			ProjectID: c.project, Set: tags}); err != nil {
			return nil, err
		}
	}
	known := ec2s.GetImage(c.state(), from.ID)
	return in.created(c, ec2s.Image{ID: img.ID, Disks: all, SourceImage: from.ID, ENA: known.ENA, SRIOV: known.SRIOV},
		made)
}

func init() {
	create("CreateImage", compute.RuleCreateImage, createImage, showImageID).
		on(structs.KindConflict, "IncorrectInstanceState").
		differs("With `NoReboot`, the file systems are consistent only if the instance has a guest agent. Only the " +
			"project can use an image that has snapshots.")
	create("RegisterImage", ruleWrite, registerImage, showImageID).on(structs.KindTooLarge, "ResourceLimitExceeded").
		differs("`ImageLocation` takes the bundle of a whole disk, not of a kernel or a ramdisk.")
	create("CopyImage", ruleWrite, copyImage, showImageID).on(structs.KindTooLarge, "ResourceLimitExceeded").
		differs("The copy of a snapshot also takes a volume of the quota.")
}
