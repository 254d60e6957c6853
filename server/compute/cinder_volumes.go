package compute

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/external/cinder"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// cinderVolumes gives instances the volumes of an external Cinder. It implements the interfaces Volumes,
// Snapshots, Attachments and Disks.
type cinderVolumes struct {
	instanceDisks
	client *cinder.Client
	images Images
}

// CinderVolumes adds the volumes of an external Cinder to the other services.
func CinderVolumes(core nomadlike.Core, client *cinder.Client, images Images, others Services) Services {
	c := &cinderVolumes{instanceDisks: instanceDisks{core: core}, client: client, images: images}
	others.Volumes, others.Snapshots, others.Attachments, others.Disks = c, c, c, c
	return others
}

func (c *cinderVolumes) as(caller policy.Caller) *cinder.API {
	return c.client.As(caller.Token.Reveal())
}

func cinderVolume(v *cinder.Volume, err error) (*Volume, error) {
	if err != nil {
		return nil, err
	}
	out := &Volume{ID: string(v.ID), Status: string(v.Status), Zone: v.Zone, SizeGiB: v.SizeGiB,
		CreatedAt: structs.Time(v.CreatedAt), Name: v.Name, Description: v.Description, Type: v.Type,
		SnapshotID: v.SnapshotID, Metadata: v.Metadata, Multiattach: v.Multiattach, Migrating: v.Migrating()}
	if len(v.Attachments) > 0 {
		out.AttachedTo, out.Device = v.Attachments[0].InstanceID, v.Attachments[0].Device
	}
	return out, nil
}

func (c *cinderVolumes) Volumes(ctx context.Context, caller policy.Caller) (list []Volume, err error) {
	all, err := c.as(caller).Volumes(ctx)
	for i := range all {
		converted, _ := cinderVolume(&all[i], nil)
		list = append(list, *converted)
	}
	return list, err
}

func (c *cinderVolumes) Volume(ctx context.Context, caller policy.Caller, id string) (*Volume, error) {
	return cinderVolume(c.as(caller).Volume(ctx, structs.VolumeID(id)))
}

func (c *cinderVolumes) CreateVolume(ctx context.Context, caller policy.Caller, spec VolumeSpec) (*Volume, error) {
	return cinderVolume(c.as(caller).CreateVolume(ctx, cinder.VolumeSpec{SizeGiB: spec.SizeGiB, Name: spec.Name,
		Description: spec.Description, Type: spec.Type, Zone: spec.Zone, Metadata: spec.Metadata,
		Origin: volumes.Origin{SnapshotID: structs.SnapshotID(spec.SnapshotID)}}))
}

func (c *cinderVolumes) DeleteVolume(ctx context.Context, caller policy.Caller, id string) error {
	return c.as(caller).DeleteVolume(ctx, structs.VolumeID(id))
}

func cinderSnapshot(s *cinder.Snapshot, err error) (*Snapshot, error) {
	if err != nil {
		return nil, err
	}
	return &Snapshot{ID: s.ID, VolumeID: string(s.VolumeID), Status: s.Status, SizeGiB: s.SizeGiB,
		CreatedAt: structs.Time(s.CreatedAt), Name: s.Name, Description: s.Description}, nil
}

func (c *cinderVolumes) Snapshots(ctx context.Context, caller policy.Caller) (list []Snapshot, err error) {
	all, err := c.as(caller).Snapshots(ctx)
	for i := range all {
		converted, _ := cinderSnapshot(&all[i], nil)
		list = append(list, *converted)
	}
	return list, err
}

func (c *cinderVolumes) Snapshot(ctx context.Context, caller policy.Caller, id string) (*Snapshot, error) {
	return cinderSnapshot(c.as(caller).Snapshot(ctx, id))
}

func (c *cinderVolumes) CreateSnapshot(ctx context.Context, caller policy.Caller, volumeID string, name,
	description *string, force bool) (*Snapshot, error) {
	return cinderSnapshot(c.as(caller).CreateSnapshot(ctx, structs.VolumeID(volumeID), name, description, force))
}

func (c *cinderVolumes) DeleteSnapshot(ctx context.Context, caller policy.Caller, id string) error {
	return c.as(caller).DeleteSnapshot(ctx, id)
}
