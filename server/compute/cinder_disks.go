package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/external/cinder"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (c *cinderVolumes) ExistingVolume(ctx context.Context, caller policy.Caller, id string) (*volumes.Volume, error) {
	v, err := c.as(caller).Volume(ctx, structs.VolumeID(id))
	if err != nil {
		return nil, err
	}
	return &volumes.Volume{Layout: volumes.Layout{ID: v.ID}, Multiattach: v.Multiattach,
		Attributes: volumes.Attributes{Bootable: v.Bootable, ImageMetadata: v.ImageMetadata}}, nil
}

// NewVolume leaves the checks of type, size and quota to Cinder, which Reserve asks.
func (c *cinderVolumes) NewVolume(ctx context.Context, caller policy.Caller, d *BlockDevice) (*volumes.Spec, error) {
	spec := &volumes.Spec{Attributes: volumes.Attributes{Name: new(d.VolumeName)}, SizeGiB: d.Size, Origin: d.origin(),
		TypeID: structs.VolumeTypeID(d.VolumeType)}
	if d.SourceType == sourceSnapshot && d.Size == 0 {
		s, err := c.as(caller).Snapshot(ctx, d.UUID)
		if err != nil {
			return nil, err
		}
		spec.SizeGiB = s.SizeGiB
	}
	return spec, nil
}

// Content takes the attributes of a snapshot from its volume, as Nova does.
func (c *cinderVolumes) Content(ctx context.Context, caller policy.Caller,
	o volumes.Origin) (volumes.Attributes, error) {
	if o.ImageID != "" {
		if _, err := c.images.Use(ctx, caller, string(o.ImageID)); err != nil {
			return volumes.Attributes{}, err
		}
		return c.instanceDisks.Content(ctx, caller, o)
	}
	s, err := c.as(caller).Snapshot(ctx, string(o.SnapshotID))
	if err != nil {
		return volumes.Attributes{}, err
	}
	v, err := c.ExistingVolume(ctx, caller, string(s.VolumeID))
	if err != nil {
		return volumes.Attributes{}, err
	}
	return v.Attributes, nil
}

func (c *cinderVolumes) SnapshotProject(ctx context.Context, caller policy.Caller,
	id string) (structs.ProjectID, error) {
	s, err := c.as(caller).Snapshot(ctx, id)
	if structs.IsKind(err, structs.KindNotFound) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	return s.ProjectID, nil
}

func (c *cinderVolumes) Reserve(ctx context.Context, caller policy.Caller, req *instances.InstanceCreateRequest,
	commit func() error) error {
	var disks []cinder.Disk
	for i, specs := range req.Disks {
		for j := range specs {
			disks = append(disks, cinder.Disk{InstanceID: req.Instances[i].ID, Spec: &specs[j]})
		}
	}
	if len(disks) == 0 {
		return commit()
	}
	return c.as(caller).Reserve(ctx, c.core, caller.ProjectID, disks, commit)
}

// snapshotExternal is snapshotVolumes for external volumes. It asks for their snapshots in the name of
// the caller, and tries to delete them if it makes no image.
func (s *Service) snapshotExternal(ctx context.Context, caller policy.Caller, rd state.Reader,
	req *instances.VolumesSnapshotRequest, img *images.Image) (err error) {
	if ins := instances.GetInstance(rd, req.Action.InstanceID); ins.MustQuiesce() && ins.VM == instances.VMActive {
		return conflict("Instance %s has os_require_quiesce, but cannot be frozen for snapshots in an external Block "+
			"Storage service. Stop it first.", ins.ID)
	}
	var mapped []BlockDevice
	defer func() {
		if err == nil || structs.IsKind(err, structs.KindUnavailable) || structs.IsKind(err, structs.KindTimeout) {
			return // after a timeout the image may exist
		}
		for _, m := range mapped {
			_ = s.Snapshots.DeleteSnapshot(ctx, caller, m.UUID) // the user can delete what is left
		}
	}()
	for a := range volumes.InstanceDisks(rd, req.Action.InstanceID) {
		made, err := s.Snapshots.CreateSnapshot(ctx, caller, string(a.VolumeID), new("snapshot for "+img.Name),
			nil, true)
		if err != nil {
			return err
		}
		mapped = append(mapped, mappingOf(a, made.ID, made.SizeGiB))
	}
	img.Properties["root_device_name"] = volumes.RootDisk(rd, req.Action.InstanceID).Device
	return s.proposeVolumesImage(ctx, caller, req, img, mapped)
}
