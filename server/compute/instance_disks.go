package compute

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// instanceDisks has the methods of Attachments and Disks that only need the state, whichever service
// has the volumes.
type instanceDisks struct {
	absentService
	core nomadlike.Core
}

// CreateAssistedSnapshot implements Attachments.
func (c *instanceDisks) CreateAssistedSnapshot(ctx context.Context, _ policy.Caller, s AssistedSnapshot) error {
	return c.refuseAssistance(ctx, s.VolumeID)
}

// DeleteAssistedSnapshot implements Attachments.
func (c *instanceDisks) DeleteAssistedSnapshot(ctx context.Context, _ policy.Caller, volumeID, _ string,
	_ json.RawMessage) error {
	return c.refuseAssistance(ctx, volumeID)
}

func (c *instanceDisks) refuseAssistance(ctx context.Context, volumeID string) error {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return err
	}
	for a := range volumes.VolumeAttachments(rd, structs.VolumeID(volumeID)) {
		if a.Disk != nil {
			return invalid("Hypervisors do not assist with snapshots. The storage of volume %s has to take them by "+
				"itself.", volumeID)
		}
	}
	return NoAttachment(volumeID)
}

func attachmentOf(rd state.Reader, a *volumes.Attachment) Attachment {
	out := Attachment{VolumeID: string(a.VolumeID), ID: string(a.ID), Device: a.Device, Tag: a.Disk.Tag,
		DeviceID:            uuids.Derive(uuids.OID, string(a.ID)),
		DeleteOnTermination: a.Disk.DeleteOnTermination, Root: a.Disk.BootIndex == 0, External: a.External}
	// Cinder lets a user delete an attachment in use unless Compute shows its id.
	if d := volumes.GetExternalDisk(rd, a.ID); d != nil {
		out.ID = cmp.Or(d.AttachmentID(), out.ID)
	}
	return out
}

func (c *instanceDisks) Attachments(ctx context.Context, _ policy.Caller,
	ins *instances.Instance) (list []Attachment, err error) {
	rd, err := c.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	for a := range volumes.InstanceDisks(rd, ins.ID) {
		list = append(list, attachmentOf(rd, a))
	}
	return list, nil
}

func volumeRequest(caller policy.Caller, ins *instances.Instance) instances.VolumeRequest {
	return instances.VolumeRequest{InstanceID: ins.ID, Admin: caller.IsAdmin(), Now: structs.TimeOf(time.Now()),
		By: volumes.Pending{UserID: caller.UserID, RequestID: caller.RequestID}}
}

func diskSpecOf(spec AttachmentSpec) volumes.DiskSpec {
	return volumes.DiskSpec{AttachmentID: structs.AttachmentID(nomadlike.NewUUID()),
		VolumeID: structs.VolumeID(spec.VolumeID),
		Disk:     volumes.Disk{Tag: spec.Tag, BootIndex: -1, DeleteOnTermination: spec.DeleteOnTermination}}
}

// attach gives an instance a disk that the caller may use.
func (c *instanceDisks) attach(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	disk volumes.DiskSpec) (*Attachment, error) {
	a, err := commands.InstanceVolumeAttach.Propose(ctx, c.core, &instances.VolumeAttachRequest{
		VolumeRequest: volumeRequest(caller, ins), Spec: disk})
	if err != nil {
		return nil, err
	}
	return new(attachmentOf(c.core.Stale(), a)), nil
}

func (c *instanceDisks) DetachVolume(ctx context.Context, caller policy.Caller, ins *instances.Instance,
	volumeID string) error {
	_, err := commands.InstanceVolumeDetach.Propose(ctx, c.core, &instances.VolumeDetachRequest{
		VolumeRequest: volumeRequest(caller, ins), VolumeID: structs.VolumeID(volumeID)})
	return err
}

func (c *instanceDisks) SetDeleteOnTermination(ctx context.Context, _ policy.Caller, ins *instances.Instance,
	volumeID string, deleteOnTermination bool) error {
	_, err := commands.InstanceVolumeUpdate.Propose(ctx, c.core, &instances.VolumeUpdateRequest{InstanceID: ins.ID,
		VolumeID: structs.VolumeID(volumeID), DeleteOnTermination: deleteOnTermination,
		Now: structs.TimeOf(time.Now())})
	return err
}

func (c *instanceDisks) Content(ctx context.Context, _ policy.Caller, o volumes.Origin) (volumes.Attributes, error) {
	rd, err := c.core.Read(ctx) // it has the record of an external image now
	if err != nil {
		return volumes.Attributes{}, err
	}
	return volumes.Content(rd, o)
}
