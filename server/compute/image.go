package compute

import (
	"context"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// activeImage returns an image that the caller may use for an instance, that has its data, and whose
// signature the instance accepts.
func (s *Service) activeImage(ctx context.Context, caller policy.Caller, id string,
	ins *instances.Instance) (*images.Image, error) {
	img, err := s.Images.Use(ctx, caller, id)
	switch {
	case structs.IsKind(err, structs.KindNotFound):
		return nil, invalid("Can not find requested image")
	case err != nil:
		return nil, err
	case img.Status != images.ImageActive:
		return nil, invalid("Image %s is not active.", img.ID)
	}
	return img, s.signatures.Verify(ctx, ins.ProjectID, img, ins.TrustedCerts)
}

// errTrustedVolume is Nova's error for trusted certificates of an instance that boots from a volume.
var errTrustedVolume = invalid("Image certificate validation is not supported when booting from volume")

// bootableImage is activeImage for an image to boot from. The caller must also be allowed to use the
// kernel and ramdisk that it names.
func (s *Service) bootableImage(ctx context.Context, caller policy.Caller, id string,
	ins *instances.Instance) (*images.Image, error) {
	img, err := s.activeImage(ctx, caller, id, ins)
	if err != nil {
		return nil, err
	}
	boot := instances.BootImagesOf(img.Properties)
	for _, part := range []structs.ImageID{boot.Kernel, boot.Ramdisk} {
		if part == "" {
			continue
		}
		file, err := s.activeImage(ctx, caller, string(part), ins)
		if err == nil && file.Encrypted {
			err = invalid("It is an encrypted disk.")
		}
		if structs.IsKind(err, structs.KindInvalid) {
			return nil, invalid("Image %s needs image %s as its kernel or ramdisk: %v", img.ID, part, err)
		}
		if err != nil {
			return nil, err
		}
	}
	return img, nil
}

// resolveBoot sets the image and the local disks of a new instance, and returns its volumes. The
// instance's flavor has to be set.
func (s *Service) resolveBoot(ctx context.Context, caller policy.Caller, rd state.Reader, spec *CreateSpec,
	ins *instances.Instance) (disks []volumes.DiskSpec, err error) {
	var img *images.Image
	if spec.ImageID != "" {
		if img, err = s.bootableImage(ctx, caller, spec.ImageID, ins); err != nil {
			return nil, err
		}
		if spec.Devices, err = s.withImageDevices(ctx, caller, spec.Devices, img); err != nil {
			return nil, err
		}
	}
	spec.Devices = slices.DeleteFunc(slices.Clone(spec.Devices), suppressed)
	if err := checkDevices(spec.Devices, spec.ImageID); err != nil { // again, for those of the image
		return nil, err
	}
	if ins.Scratch, err = scratchDisks(spec.Devices, &ins.Flavor); err != nil {
		return nil, err
	}
	disks, root, err := s.resolveDisks(ctx, caller, spec)
	switch {
	case err != nil:
		return nil, err
	case root != nil && len(ins.TrustedCerts) > 0:
		return nil, errTrustedVolume
	case root != nil:
		if img != nil && img.Properties[mappingProperty] != "" { // an image of an instance has its settings
			root.Properties = imageOnVolume(img.Properties).Properties
			root.MinMemoryMiB = img.MinMemoryMiB
		}
		if spec.backup != nil {
			root = imageOnVolume(spec.backup.ImageProperties)
		}
		img, ins.Flavor.RootOnVolume = root, true
	case img == nil:
		return nil, invalid("Missing imageRef attribute")
	case img.Size == 0 && img.Properties[mappingProperty] != "":
		return nil, invalid(badMapping+"image %s has no data, and needs the root volume that it lists.", img.ID)
	}
	return disks, takeImage(caller, spec, ins, img)
}

// takeImage sets the image of a new instance and what follows from its properties.
func takeImage(caller policy.Caller, spec *CreateSpec, ins *instances.Instance, img *images.Image) (err error) {
	if err := checkFit(caller, img, &ins.Flavor); err != nil {
		return err
	}
	if img.Encrypted && !ins.Flavor.HardwareInput(img.Properties).Encrypted() {
		return invalid("Image %s is encrypted, and the disks of the instance would not be (want a flavor with "+
			"hw:ephemeral_encryption=true, or one without that key and hw_ephemeral_encryption=true on the image).",
			img.ID)
	}
	if ins.DiskConfig, err = diskConfig(img, spec.DiskConfig); err != nil {
		return err
	}
	switch drive := img.Properties["img_config_drive"]; drive {
	case "mandatory":
		ins.ConfigDrive = true
	case "", "optional":
		ins.ConfigDrive = spec.ConfigDrive
	default:
		return invalid("Invalid image metadata. Error: Field value %s is invalid", drive)
	}
	ins.ImageID, ins.ImageSHA512, ins.ImageProps, ins.ImageMinDisk = img.ID, img.SHA512, img.Properties, img.MinDiskGiB
	ins.ImageMinMemory = img.MinMemoryMiB
	return nil
}

// minMemory returns the memory in MiB that the system of an instance needs. Instances from before
// fsm.FormatOwners have no copy of that value.
func minMemory(rd state.Reader, ins *instances.Instance) int64 {
	img, root := images.GetImage(rd, ins.ImageID), volumes.RootDisk(rd, ins.ID)
	switch {
	case ins.ImageMinMemory != 0:
		return ins.ImageMinMemory
	case root != nil:
		return imageOnVolume(root.Volume(rd).ImageMetadata).MinMemoryMiB
	case img != nil:
		return img.MinMemoryMiB
	}
	return 0
}

const gibibyte = int64(1) << 30

// checkFit returns an error if a flavor is too small for an image.
func checkFit(caller policy.Caller, img *images.Image, f *instances.Flavor) error {
	if img.MinMemoryMiB > f.MemoryMiB {
		return invalid("Flavor's memory is too small for requested image.")
	}
	if f.RootOnVolume {
		return nil
	}
	disk := f.RootGiB * gibibyte
	if disk == 0 { // the disk gets the image's size, which has no limit
		if !caller.IsAdmin() {
			return forbidden("Only volume-backed servers are allowed for flavors with zero disk.")
		}
		return nil
	}
	if size := max(img.Size, img.VirtualSize); size > disk {
		return invalid("Flavor's disk is too small for requested image. Flavor disk is %d bytes, image "+
			"is %d bytes.", disk, size)
	}
	if least := img.MinDiskGiB * gibibyte; least > disk {
		return diskTooSmall(disk, least)
	}
	return nil
}

func diskTooSmall(disk, least int64) error {
	return invalid("Flavor's disk is smaller than the minimum size specified in image metadata. "+
		"Flavor disk is %d bytes, minimum size is %d bytes.", disk, least)
}

// diskConfig returns AUTO or MANUAL: the requested value, or else the image's, or else MANUAL.
func diskConfig(img *images.Image, requested string) (string, error) {
	property := img.Properties["hw_auto_disk_config"]
	if property == "" {
		property = img.Properties["auto_disk_config"]
	}
	if strings.EqualFold(property, "disabled") && requested == "AUTO" {
		return "", invalid("Requested image %s has automatic disk resize disabled.", img.ID)
	}
	if requested != "" {
		return requested, nil
	}
	if auto, _ := oslo.ParseBool(property); auto {
		return "AUTO", nil
	}
	return "MANUAL", nil
}
