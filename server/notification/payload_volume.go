package notification

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
)

// volumePayload adds the volume that the operation attaches or detaches.
func volumePayload(c *translation, ins *instances.Instance, op *instances.Operation,
	fault map[string]any) map[string]any {
	return object("InstanceActionVolumePayload", "1.7",
		c.actionData(ins, op, fault, map[string]any{"volume_id": string(op.Args.VolumeID)}))
}

// swapPayload adds the volume that the operation swaps, and its target.
func swapPayload(c *translation, ins *instances.Instance, op *instances.Operation,
	fault map[string]any) map[string]any {
	ids := map[string]any{"old_volume_id": string(op.Args.VolumeID), "new_volume_id": ""}
	if a := volumes.DiskOf(c.reader, ins.ID, op.Args.VolumeID); a != nil && a.External {
		if swap := volumes.GetExternalDisk(c.reader, a.ID).Swap; swap != nil {
			ids["new_volume_id"] = string(swap.Target)
		}
	} else if a != nil { // it keeps its id in the other store
		ids["new_volume_id"] = string(a.VolumeID)
	}
	return object("InstanceActionVolumeSwapPayload", "1.9", c.actionData(ins, op, fault, ids))
}

// blockDevices returns a BlockDevicePayload for each volume of an instance.
func (c *translation) blockDevices(ins *instances.Instance) []any {
	all := []any{}
	for _, a := range c.disks(ins) {
		var bootIndex any
		if a.Disk.BootIndex >= 0 {
			bootIndex = a.Disk.BootIndex
		}
		all = append(all, object("BlockDevicePayload", "1.0", map[string]any{"volume_id": string(a.VolumeID),
			"device_name": a.Device, "boot_index": bootIndex, "tag": orNil(a.Disk.Tag),
			"delete_on_termination": a.Disk.DeleteOnTermination}))
	}
	return all
}

// disks returns the attachments of an instance. If the commit ends its deletion, only the commit has
// them.
func (c *translation) disks(ins *instances.Instance) []*volumes.Attachment {
	disks := slices.Collect(volumes.InstanceDisks(c.reader, ins.ID))
	if len(disks) > 0 || ins.Task != instances.TaskDeleting {
		return disks
	}
	for i := range c.commit {
		if a, ok := c.commit[i].Entity.(*volumes.Attachment); ok && c.commit[i].Deleted && a.InstanceID == ins.ID &&
			a.Disk != nil {
			disks = append(disks, a)
		}
	}
	return disks
}

const volumeUsageEvent = "volume.usage"

// trafficMeasured reports the totals of a volume.
func trafficMeasured(c *translation, e *event.Event) {
	t, ok := e.Entity.(*volumes.Traffic)
	if !ok || e.Deleted {
		return
	}
	ins := instances.GetInstance(c.reader, t.InstanceID)
	if ins == nil {
		return
	}
	c.emit(draft{event: volumeUsageEvent, publisher: publisher(binaryCompute, c.hostName(t.HostID)), when: t.At,
		project: ins.ProjectID, user: ins.UserID, payload: object("VolumeUsagePayload", "1.0", map[string]any{
			"volume_id": string(t.VolumeID), "instance_uuid": string(ins.ID), "project_id": string(ins.ProjectID),
			"user_id": string(ins.UserID), "availability_zone": orNil(ins.Zone), "last_refreshed": payloadTime(t.At),
			"reads": t.Total.Reads, "read_bytes": t.Total.ReadBytes, "writes": t.Total.Writes,
			"write_bytes": t.Total.WriteBytes})})
}
