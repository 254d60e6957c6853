package notification

import (
	"maps"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
)

// Format is the form in which a sink gets notifications.
type Format string

// The formats are values of Nova's notification_format. The zero value is Versioned.
const (
	Versioned   Format = "versioned"
	Unversioned Format = "unversioned"
)

// unversionedActions has the actions on instances that have another unversioned name; "" if they have none.
var unversionedActions = map[string]string{
	"lock": "", "unlock": "", "interface_attach": "", "interface_detach": "", "volume_swap": "",
	"rebuild_scheduled": "rebuild.scheduled", "resize_prep": "resize.prep", "resize_finish": "finish_resize",
	"resize_confirm": "resize.confirm", "resize_revert": "resize.revert",
	"live_migration_pre": "live_migration.pre", "live_migration_post": "live_migration._post",
	"live_migration_post_dest": "live_migration.post.dest", "live_migration_rollback": "live_migration._rollback",
	"live_migration_rollback_dest": "live_migration.rollback.dest", "live_migration_abort": "live.migration.abort",
	"live_migration_force_complete": "live.migration.force.complete",
}

// unversionedType returns the unversioned name of an event type, or "" if it has none.
func unversionedType(event string) string {
	rest, ofInstance := strings.CutPrefix(event, "instance.")
	action, _, _ := strings.Cut(rest, ".")
	name, renamed := unversionedActions[action]
	switch {
	case event == volumeUsageEvent:
		return event
	case rest == "volume_attach.end":
		return "compute.instance.volume.attach"
	case rest == "volume_detach.end":
		return "compute.instance.volume.detach"
	case !ofInstance || renamed && name == "" || strings.HasPrefix(action, "volume_"):
		return ""
	case renamed:
		return "compute.instance." + name + rest[len(action):]
	}
	return "compute." + event
}

// in returns the notification in a format, or nil if it does not exist there.
func (n *Notification) in(f Format) *Notification {
	if f != Unversioned {
		return n
	}
	out := *n
	if out.EventType = unversionedType(n.EventType); out.EventType == "" {
		return nil
	}
	// A consumer of both formats must not take one for a duplicate of the other.
	out.MessageID = uuids.Derive(namespace, n.MessageID)
	out.PublisherID = strings.Replace(strings.TrimPrefix(n.PublisherID, "nova-"), ":", ".", 1)
	if data := dataOf(n.Payload); n.EventType == volumeUsageEvent {
		out.Payload = maps.Clone(data)
		out.Payload["tenant_id"], out.Payload["instance_id"] = data["project_id"], data["instance_uuid"]
		delete(out.Payload, "project_id")
		delete(out.Payload, "instance_uuid")
	} else {
		out.Payload = unversionedInstance(data, n.imageProps)
	}
	return &out
}

// dataOf returns the fields of a serialized object, or nil.
func dataOf(object any) map[string]any {
	m, _ := object.(map[string]any)
	data, _ := m[keyData].(map[string]any)
	return data
}

// unversionedInstance converts the fields of a payload about an instance.
func unversionedInstance(data map[string]any, imageProps map[string]string) map[string]any {
	flavor, image := dataOf(data["flavor"]), stringMap(imageProps)
	image["base_image_ref"] = text(data["image_uuid"])
	root, _ := flavor["root_gb"].(int64)
	ephemeral, _ := flavor["ephemeral_gb"].(int64)
	out := map[string]any{"instance_id": data["uuid"], "hostname": data["host_name"], "cell_name": "",
		"state_description": text(data["task_state"]), "image_meta": image,
		"instance_type": flavor["name"], "instance_flavor_id": flavor["flavorid"], "vcpus": flavor["vcpus"],
		"memory_mb": flavor["memory_mb"], "root_gb": root, "ephemeral_gb": ephemeral, "disk_gb": root + ephemeral}
	for key := range strings.FieldsSeq(`tenant_id user_id display_name reservation_id host node availability_zone
		state progress architecture os_type kernel_id ramdisk_id metadata volume_id`) {
		if v, ok := data[key]; ok {
			out[key] = v
		}
	}
	for _, key := range []string{"created_at", "launched_at", "terminated_at", "deleted_at"} {
		out[key] = text(data[key])
	}
	maps.Copy(out, dataOf(data["audit_period"]))
	maps.Copy(out, dataOf(data["state_update"]))
	if fault := dataOf(data["fault"]); fault != nil {
		out["exception"], out["message"] = fault["exception"], fault["exception_message"]
	}
	return out
}
