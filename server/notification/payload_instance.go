package notification

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// powerNames maps power states to Nova's names.
var powerNames = map[instances.PowerState]string{instances.PowerNoState: "pending", instances.PowerRunning: "running",
	instances.PowerPaused:   "paused",
	instances.PowerShutdown: "shutdown", instances.PowerCrashed: "crashed", instances.PowerSuspended: "suspended"}

// instanceData returns the fields of InstancePayload 1.9. Instances have no shares.
func (c *translation) instanceData(ins *instances.Instance, op *instances.Operation) map[string]any {
	data := map[string]any{
		"uuid": string(ins.ID), "tenant_id": string(ins.ProjectID), "user_id": string(ins.UserID),
		"display_name": ins.Name, "display_description": orNull(ins.Description), "host_name": ins.Hostname,
		"reservation_id": ins.ReservationID, "key_name": orNil(ins.KeyName), "metadata": stringMap(ins.Metadata),
		"state": string(ins.VM), "task_state": orNil(ins.Task), "power_state": powerNames[ins.Power],
		"progress": ins.Progress,
		"host":     orNil(ins.Host), "node": nil, "availability_zone": orNil(ins.Zone),
		"flavor": flavorPayload(&ins.Flavor, nil), "image_uuid": orNil(ins.ImageID),
		"auto_disk_config": orNil(ins.DiskConfig),
		"architecture":     firstOf(ins.ImageProps, "hw_architecture", "architecture"),
		"os_type":          firstOf(ins.ImageProps, "os_type"),
		"kernel_id":        ins.ImageProps["kernel_id"], "ramdisk_id": ins.ImageProps["ramdisk_id"],
		"locked": ins.Locked, "locked_reason": orNull(ins.LockedReason),
		"created_at": payloadTime(ins.CreatedAt), "updated_at": payloadTime(ins.UpdatedAt),
		"launched_at":   payloadTime(ins.LaunchedAt),
		"terminated_at": payloadTime(ins.TerminatedAt), "deleted_at": payloadTime(ins.DeletedAt),
		"block_devices": c.blockDevices(ins), "ip_addresses": c.addresses(ins, op), "shares": []any{},
		"request_id": nil, "action_initiator_user": nil, "action_initiator_project": nil,
	}
	if h := c.host(ins.HostID); h != nil {
		data["node"] = orNil(h.HypervisorHostname)
	}
	if op != nil {
		data["request_id"], data["action_initiator_user"], data["action_initiator_project"] = orNil(op.RequestID),
			orNil(op.UserID), orNil(op.ProjectID)
	}
	return data
}

func stringMap(m map[string]string) map[string]any {
	out := map[string]any{}
	for k, v := range m {
		out[k] = v
	}
	return out
}

func stringList[T ~string](l []T) []any {
	out := make([]any, len(l))
	for i, s := range l {
		out[i] = string(s)
	}
	return out
}

// firstOf returns the first named property that is set, or nil.
func firstOf(props map[string]string, names ...string) any {
	for _, n := range names {
		if v := props[n]; v != "" {
			return v
		}
	}
	return nil
}

// actionData returns the fields of InstanceActionPayload: those of InstancePayload, the fault, and
// extra.
func (c *translation) actionData(ins *instances.Instance, op *instances.Operation, fault map[string]any,
	extra map[string]any) map[string]any {
	data := c.instanceData(ins, op)
	data["fault"] = nil
	if fault != nil {
		data["fault"] = fault
	}
	maps.Copy(data, extra)
	return data
}

func actionPayload(c *translation, ins *instances.Instance, op *instances.Operation,
	fault map[string]any) map[string]any {
	return object("InstanceActionPayload", "1.9", c.actionData(ins, op, fault, nil))
}

func createPayload(c *translation, ins *instances.Instance, op *instances.Operation,
	fault map[string]any) map[string]any {
	keys := []any{}
	if k := instances.GetKeypair(c.reader, ins.UserID, ins.KeyName); ins.KeyName != "" && k != nil {
		keys = append(keys, keypairPayload(k))
	}
	return object("InstanceCreatePayload", "1.13", c.actionData(ins, op, fault, map[string]any{
		"keypairs": keys, "tags": stringList(ins.Tags), "instance_name": ins.HypervisorName(),
		"trusted_image_certificates": certificates(ins)}))
}

func certificates(ins *instances.Instance) any {
	if len(ins.TrustedCerts) == 0 {
		return nil
	}
	return stringList(ins.TrustedCerts)
}

func rebuildPayload(c *translation, ins *instances.Instance, op *instances.Operation,
	fault map[string]any) map[string]any {
	return object("InstanceActionRebuildPayload", "1.10",
		c.actionData(ins, op, fault, map[string]any{"trusted_image_certificates": certificates(ins)}))
}

// resizePrepPayload adds the new flavor; for a migration it is the current one.
func resizePrepPayload(c *translation, ins *instances.Instance, op *instances.Operation,
	fault map[string]any) map[string]any {
	flavor := op.Args.NewFlavor
	if flavor == nil {
		flavor = &ins.Flavor
	}
	return object("InstanceActionResizePrepPayload", "1.4",
		c.actionData(ins, op, fault, map[string]any{"new_flavor": flavorPayload(flavor, nil)}))
}

func rescuePayload(c *translation, ins *instances.Instance, op *instances.Operation,
	fault map[string]any) map[string]any {
	image := op.Args.ImageID
	if image == "" {
		image = ins.ImageID
	}
	return object("InstanceActionRescuePayload", "1.4",
		c.actionData(ins, op, fault, map[string]any{"rescue_image_ref": orNil(image)}))
}

func snapshotPayload(c *translation, ins *instances.Instance, op *instances.Operation,
	fault map[string]any) map[string]any {
	return object("InstanceActionSnapshotPayload", "1.10",
		c.actionData(ins, op, fault, map[string]any{"snapshot_image_id": orNil(op.Args.NewImageID)}))
}

// stateUpdate describes the old and new states of an instance.
func stateUpdate(oldVM, newVM instances.VMState, oldTask, newTask instances.TaskState) map[string]any {
	return object("InstanceStateUpdatePayload", "1.0", map[string]any{"old_state": orNil(oldVM), "state": orNil(newVM),
		"old_task_state": orNil(oldTask), "new_task_state": orNil(newTask)})
}

// exceptionData are the fields of ExceptionPayload.
type exceptionData struct{ Name, Message, Function, Trace string }

func exception(e exceptionData) map[string]any {
	return object("ExceptionPayload", "1.1", map[string]any{"exception": e.Name, "exception_message": e.Message,
		"module_name":   "kilonova.operation",
		"function_name": e.Function, "traceback": e.Trace})
}

// exceptionNames maps error kinds to the names of Nova's exceptions.
var exceptionNames = map[structs.Kind]string{
	structs.KindNoCapacity: "NoValidHost", structs.KindTimeout: "MessagingTimeout", structs.KindInvalid: "Invalid",
	structs.KindNotSupported: "NotSupported", structs.KindNotFound: "NotFound",
	structs.KindUnavailable: "ComputeServiceUnavailable", structs.KindConflict: "Conflict"}

// exceptionName returns Nova's exception for a kind of error, by default NovaException.
func exceptionName(kind structs.Kind) string {
	if name := exceptionNames[kind]; name != "" {
		return name
	}
	return "NovaException"
}

// operationFault describes why an operation failed. function_name is the failed step, traceback
// lists the failed attempts.
func operationFault(op *instances.Operation) map[string]any {
	step, trace := op.Step, strings.Builder{}
	for _, r := range op.History {
		if r.Error != "" {
			fmt.Fprintf(&trace, "step %s, attempt %d: %s\n", r.Step, r.Attempt, r.Error)
		}
	}
	for _, r := range slices.Backward(op.History) {
		if r.Error != "" && !r.Undo {
			step = r.Step
			break
		}
	}
	return exception(exceptionData{Name: exceptionName(op.ErrorKind), Message: op.Error, Function: string(step),
		Trace: trace.String()})
}

// attemptFault describes a failed attempt at a step on one host. traceback lists this attempt and
// the earlier ones at the same step. The kind of error is known only for the attempt that ended the
// step.
func attemptFault(op *instances.Operation, at int) map[string]any {
	failed, kind, trace := op.History[at], structs.Kind(0), strings.Builder{}
	if op.Error == failed.Error {
		kind = op.ErrorKind
	}
	for _, r := range op.History[:at+1] {
		if r.Error != "" && r.Step == failed.Step && r.Undo == failed.Undo && r.HostID == failed.HostID {
			fmt.Fprintf(&trace, "step %s, attempt %d: %s\n", r.Step, r.Attempt, r.Error)
		}
	}
	return exception(exceptionData{Name: exceptionName(kind), Message: failed.Error, Function: string(failed.Step),
		Trace: trace.String()})
}
