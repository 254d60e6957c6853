package compute

import (
	"context"
	"maps"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// SnapshotSpec describes an image to make from an instance.
type SnapshotSpec struct {
	Name     string
	Metadata map[string]string // properties of the image
	// LimitMetadata applies the quota of metadata items, as Nova does up to microversion 2.38.
	LimitMetadata bool
	// Reboot makes Snapshot shut a running guest down while its disks are copied, so that they are consistent.
	Reboot bool
}

// BackupSpec describes a backup.
type BackupSpec struct {
	SnapshotSpec
	Type     string // any word, such as daily; the rotation counts the backups of a type
	Rotation int64  // how many backups of the type to keep, including the new one
}

// Snapshot begins to make an image from an instance's root disk, and returns the image's id.
func (s *Service) Snapshot(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	spec SnapshotSpec) (structs.ImageID, error) {
	rd, ins, err := s.Instance(ctx, caller, RuleCreateImage, id)
	if err == nil && ins.Flavor.RootOnVolume && ins.Occupied(rd) { // the image lists its volumes
		if err = s.inTurn(ctx, id, func() error { return s.requireSettledDevices(ctx, id) }); err == nil {
			rd, ins, err = s.Instance(ctx, caller, RuleCreateImage, id)
		}
	}
	if err != nil {
		return "", err
	}
	if err := spec.check(rd, ins); err != nil {
		return "", err
	}
	img, op := s.newImage(rd, ins, spec.Name, spec.Metadata), newOperation(caller, ins, instances.OpSnapshot)
	if spec.Reboot && ins.VM == instances.VMActive {
		if err := mayRebootForSnapshot(rd, caller, ins); err != nil {
			return "", err
		}
		op.Args.Reboot = true
	}
	if ins.Flavor.RootOnVolume {
		return img.ID, s.snapshotVolumes(ctx, caller, rd, ins, op, img)
	}
	return img.ID, s.makeImage(ctx, caller, rd, ins, op, img)
}

func mayRebootForSnapshot(rd state.Reader, caller policy.Caller, ins *instances.Instance) error {
	if err := caller.Authorize(RuleReboot, owner(ins)); err != nil {
		return err
	}
	const refusal = "Instance %s cannot be rebooted for an image, because %s. Stop it first, or set NoReboot."
	host, root := instances.GetHost(rd, ins.HostID), volumes.RootDisk(rd, ins.ID)
	switch {
	case ins.Locked && !caller.IsAdmin():
		return conflict(refusal, ins.ID, "it is locked")
	case root != nil && root.External:
		return conflict(refusal, ins.ID, "its volumes are in an external Block Storage service")
	case !settings.Reached(rd, fsm.FormatKeeping) || (host != nil && host.Format < fsm.FormatKeeping):
		return conflict(refusal, ins.ID, "its host or a server is not upgraded yet")
	}
	return nil
}

// Backup is Snapshot that also deletes the oldest backups of the type, as the rotation says.
func (s *Service) Backup(ctx context.Context, caller policy.Caller, id structs.InstanceID,
	spec BackupSpec) (structs.ImageID, error) {
	rd, ins, err := s.Instance(ctx, caller, RuleCreateBackup, id)
	if err != nil {
		return "", err
	}
	if err := spec.check(rd, ins); err != nil {
		return "", err
	}
	if ins.Flavor.RootOnVolume {
		return "", invalid("Backup is not supported for volume-backed instances.")
	}
	img, op := s.newImage(rd, ins, spec.Name, spec.Metadata), newOperation(caller, ins, instances.OpBackup)
	img.Properties["image_type"], img.Properties["backup_type"] = "backup", spec.Type
	op.Args.BackupType, op.Args.Rotation = spec.Type, spec.Rotation
	return img.ID, s.makeImage(ctx, caller, rd, ins, op, img)
}

func (spec *SnapshotSpec) check(rd state.Reader, ins *instances.Instance) error {
	if !spec.LimitMetadata {
		return nil
	}
	return checkMetadata(instances.UserQuotaLimits(rd, ins.ProjectID, ""), spec.Metadata)
}

// makeImage starts an operation that makes an image. One log entry adds both, so neither exists
// without the other.
func (s *Service) makeImage(ctx context.Context, caller policy.Caller, rd state.Reader, ins *instances.Instance,
	op instances.Operation, img *images.Image) error {
	key, err := s.imageKey(ins)
	if err != nil {
		return err
	}
	undo, err := s.Images.Create(ctx, caller, img)
	if err != nil {
		return err
	}
	op.Args.NewImageID = img.ID
	err = s.propose(ctx, caller, &instances.OperationCreateRequest{Operation: op, Image: img, ImageKey: key,
		ImageLimits: images.GetImageLimits(rd, img.ProjectID, s.ImageLimits)})
	// After a timeout the operation may have started, and then it needs the image.
	if err != nil && !structs.IsKind(err, structs.KindUnavailable) && !structs.IsKind(err, structs.KindTimeout) {
		undo()
	}
	return imageLimitError(err, img)
}

// imageKey returns a new key for an image of an instance's root disk, or nil if that disk is not encrypted. It is
// not the instance's key, because other projects may get the image.
func (s *Service) imageKey(ins *instances.Instance) ([]byte, error) {
	switch {
	case !ins.Encrypted():
		return nil, nil
	case s.Images.Endpoint() != "": // its users could replace or delete the image, and the key would not follow
		return nil, conflict("The root disk of instance %s is encrypted, and an image of it is not available with an "+
			"external Image service.", ins.ID)
	}
	return newKey(), nil
}

// newKey returns a random passphrase for LUKS.
func newKey() []byte { return []byte(nomadlike.NewHexID() + nomadlike.NewHexID()) }

// imageLimitError gives the refusal by a limit of the Image service the words of Nova.
func imageLimitError(err error, img *images.Image) error {
	if structs.IsKind(err, structs.KindTooLarge) {
		return forbidden("Quota exceeded or out of space for image %s in the image service.", img.ID)
	}
	return err
}

// notInherited are properties that describe the data of one image, like
// [DEFAULT]non_inheritable_image_properties of Nova.
var notInherited = []string{"cache_in_nova", "bittorrent", "img_signature_hash_method", "img_signature",
	"img_signature_key_type", "img_signature_certificate_uuid", "backup_type", mappingProperty, "bdm_v2"}

// newImage returns the record of an image for an instance's root disk. It has the properties of the
// image that the instance was built from, so that new instances boot in the same way.
func (s *Service) newImage(rd state.Reader, ins *instances.Instance, name string,
	metadata map[string]string) *images.Image {
	properties := map[string]string{}
	maps.Copy(properties, ins.ImageProps)
	for _, name := range notInherited {
		delete(properties, name)
	}
	properties["image_type"] = "snapshot"
	if ins.Encrypted() && !ins.Flavor.RootOnVolume { // so that the flavor need not ask for it
		properties["hw_ephemeral_encryption"] = "true"
	}
	maps.Copy(properties, metadata)
	properties["instance_uuid"], properties["user_id"] = string(ins.ID), string(ins.UserID)
	properties["base_image_ref"] = string(ins.ImageID)
	now := s.Time()
	img := &images.Image{ID: structs.ImageID(nomadlike.NewUUID()), Name: strings.TrimSpace(name),
		ProjectID: ins.ProjectID, Visibility: "private", Status: images.ImageQueued, ContainerFormat: "bare",
		DiskFormat: "qcow2", MinDiskGiB: ins.Flavor.RootGiB, Properties: properties, CreatedAt: now, UpdatedAt: now}
	img.MinMemoryMiB = minMemory(rd, ins)
	return img
}
