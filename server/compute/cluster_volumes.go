package compute

import (
	"cmp"
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// clusterVolumes gives instances the volumes of this cluster. It implements the interfaces Volumes,
// Snapshots, Attachments and Disks. It refuses swaps and assisted snapshots: the stores move
// volumes and take snapshots without the hypervisor.
type clusterVolumes struct {
	instanceDisks
	storage *volume.Service
}

// ClusterVolumes adds the volumes of this cluster to the other services.
func ClusterVolumes(core nomadlike.Core, storage *volume.Service, others Services) Services {
	c := &clusterVolumes{instanceDisks: instanceDisks{core: core}, storage: storage}
	others.Volumes, others.Snapshots, others.Attachments, others.Disks = c, c, c, c
	return others
}

func volumeOf(rd state.Reader, v *volumes.Volume) Volume {
	out := Volume{ID: string(v.ID), Status: string(v.Status), Zone: v.Zone, SizeGiB: v.SizeGiB, CreatedAt: v.CreatedAt,
		Name: v.Name, Description: v.Description, SnapshotID: string(v.Origin.SnapshotID), Metadata: v.Metadata,
		Multiattach: v.Multiattach, Migrating: v.Migration == volumes.MigrationRunning}
	if t := volumes.GetType(rd, v.TypeID); t != nil {
		out.Type = t.Name
	}
	for a := range volumes.VolumeAttachments(rd, v.ID) {
		if a.Status == volumes.AttachmentAttached && out.AttachedTo == "" {
			out.AttachedTo, out.Device = a.InstanceID, a.Device
		}
	}
	return out
}

func (c *clusterVolumes) Volumes(ctx context.Context, caller policy.Caller) (list []Volume, err error) {
	rd, all, err := c.storage.ListVolumes(ctx, caller, volume.Scope{})
	for _, v := range all {
		list = append(list, volumeOf(rd, v))
	}
	return list, err
}

func (c *clusterVolumes) Volume(ctx context.Context, caller policy.Caller, id string) (*Volume, error) {
	rd, v, err := c.storage.ShowVolume(ctx, caller, structs.VolumeID(id))
	if err != nil {
		return nil, err
	}
	return new(volumeOf(rd, v)), nil
}

func (c *clusterVolumes) CreateVolume(ctx context.Context, caller policy.Caller, spec VolumeSpec) (*Volume, error) {
	v, err := c.storage.Create(ctx, caller, volume.Spec{Name: spec.Name, Description: spec.Description,
		SizeGiB: spec.SizeGiB, Type: spec.Type, Zone: spec.Zone, Metadata: spec.Metadata,
		Origin: volumes.Origin{SnapshotID: structs.SnapshotID(spec.SnapshotID)}})
	if err != nil {
		return nil, err
	}
	return new(volumeOf(c.core.Stale(), v)), nil
}

func (c *clusterVolumes) DeleteVolume(ctx context.Context, caller policy.Caller, id string) error {
	return c.storage.Delete(ctx, caller, structs.VolumeID(id), volume.DeleteOptions{})
}

func snapshotOf(s *volumes.Snapshot, err error) (*Snapshot, error) {
	if err != nil {
		return nil, err
	}
	return &Snapshot{ID: string(s.ID), VolumeID: string(s.VolumeID), Status: string(s.Status), SizeGiB: s.SizeGiB,
		CreatedAt: s.CreatedAt, Name: s.Name, Description: s.Description}, nil
}

func (c *clusterVolumes) Snapshots(ctx context.Context, caller policy.Caller) (list []Snapshot, err error) {
	all, err := c.storage.Snapshots(ctx, caller)
	for _, s := range all {
		converted, _ := snapshotOf(s, nil)
		list = append(list, *converted)
	}
	return list, err
}

func (c *clusterVolumes) Snapshot(ctx context.Context, caller policy.Caller, id string) (*Snapshot, error) {
	return snapshotOf(c.storage.Snapshot(ctx, caller, structs.SnapshotID(id)))
}

func (c *clusterVolumes) CreateSnapshot(ctx context.Context, caller policy.Caller, volumeID string, name,
	description *string, force bool) (*Snapshot, error) {
	return snapshotOf(c.storage.CreateSnapshot(ctx, caller, volume.SnapshotSpec{VolumeID: structs.VolumeID(volumeID),
		Name: name, Description: description, InUse: force}))
}

func (c *clusterVolumes) DeleteSnapshot(ctx context.Context, caller policy.Caller, id string) error {
	return c.storage.DeleteSnapshot(ctx, caller, structs.SnapshotID(id))
}

func (c *clusterVolumes) AttachVolume(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	spec AttachmentSpec) (*Attachment, error) {
	if _, err := c.storage.Attachable(ctx, caller, structs.VolumeID(spec.VolumeID)); err != nil {
		return nil, err
	}
	if err := checkHostCan(ctx, c.core, ins, instances.AbilityVolumes); err != nil {
		return nil, err
	}
	rd, err := c.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if ins.HostID != "" && !volumes.HasStore(rd, ins.HostID) {
		return nil, invalid("Invalid volume: The instance's host cannot reach the store of volume %s: it has no "+
			"volume store, and attaches only volumes of an external Block Storage service.", spec.VolumeID)
	}
	return c.attach(ctx, caller, ins, diskSpecOf(spec))
}

// SwapVolume is reached only while a volume migrates, because Nova refuses a swap at any other time.
func (c *clusterVolumes) SwapVolume(_ context.Context, _ policy.Caller, _ *instances.Instance, id, _ string) error {
	return conflict("Volume %s needs no swap: its store copies it while the guest runs, and it keeps its id.", id)
}

func (c *clusterVolumes) ExistingVolume(ctx context.Context, caller policy.Caller, id string) (*volumes.Volume, error) {
	return c.storage.Attachable(ctx, caller, structs.VolumeID(id))
}

func (c *clusterVolumes) NewVolume(ctx context.Context, caller policy.Caller, d *BlockDevice) (*volumes.Spec, error) {
	return c.storage.Prepare(ctx, caller, volume.Spec{Name: new(d.VolumeName), SizeGiB: d.Size, Type: d.VolumeType,
		Origin: d.origin()})
}

func (c *clusterVolumes) SnapshotProject(ctx context.Context, _ policy.Caller, id string) (structs.ProjectID, error) {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return "", err
	}
	return cmp.Or(volumes.GetSnapshot(rd, structs.SnapshotID(id)), &volumes.Snapshot{}).ProjectID, nil
}

func (c *clusterVolumes) MaySnapshot(ctx context.Context, caller policy.Caller, id structs.VolumeID) error {
	return c.storage.MaySnapshot(ctx, caller, id)
}
