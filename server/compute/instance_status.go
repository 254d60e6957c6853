package compute

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// statuses maps vm_state and task_state to the API's status, like _STATE_MAP in
// nova/api/openstack/common.py. The empty task state is the default for a vm_state.
var statuses = map[instances.VMState]map[instances.TaskState]string{
	instances.VMActive: {"": "ACTIVE",
		"rebooting": "REBOOT", "reboot_pending": "REBOOT", "reboot_started": "REBOOT",
		"rebooting_hard": "HARD_REBOOT", "reboot_pending_hard": "HARD_REBOOT", "reboot_started_hard": "HARD_REBOOT",
		"updating_password": "PASSWORD", "migrating": "MIGRATING",
		"rebuilding": "REBUILD", "rebuild_block_device_mapping": "REBUILD", "rebuild_spawning": "REBUILD",
		"resize_prep": "RESIZE", "resize_migrating": "RESIZE", "resize_migrated": "RESIZE", "resize_finish": "RESIZE"},
	instances.VMBuilding: {"": "BUILD"},
	instances.VMStopped: {"": "SHUTOFF",
		"resize_prep": "RESIZE", "resize_migrating": "RESIZE", "resize_migrated": "RESIZE", "resize_finish": "RESIZE",
		"rebuilding": "REBUILD", "rebuild_block_device_mapping": "REBUILD", "rebuild_spawning": "REBUILD"},
	instances.VMResized:   {"": "VERIFY_RESIZE", "resize_reverting": "REVERT_RESIZE"},
	instances.VMPaused:    {"": "PAUSED", "migrating": "MIGRATING"},
	instances.VMSuspended: {"": "SUSPENDED"},
	instances.VMRescued:   {"": "RESCUE"},
	instances.VMError: {"": "ERROR",
		"rebuilding": "REBUILD", "rebuild_block_device_mapping": "REBUILD", "rebuild_spawning": "REBUILD"},
	instances.VMDeleted:          {"": "DELETED"},
	instances.VMSoftDeleted:      {"": "SOFT_DELETED"},
	instances.VMShelved:          {"": "SHELVED"},
	instances.VMShelvedOffloaded: {"": "SHELVED_OFFLOADED"},
}

// StatusOf returns the API's status of an instance.
func StatusOf(vm instances.VMState, task instances.TaskState) string {
	byTask, ok := statuses[vm]
	if !ok {
		return "UNKNOWN"
	}
	if s, ok := byTask[task]; ok {
		return s
	}
	return byTask[""]
}

// StatesOf returns all states with one of the statuses, ignoring case. byDefault reports that the
// default of a vm_state is among them, so that a filter must not compare task states.
func StatesOf(names []string) (vms []instances.VMState, tasks []instances.TaskState, byDefault bool) {
	for vm, byTask := range statuses {
		for task, status := range byTask {
			if !slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, status) }) {
				continue
			}
			if !slices.Contains(vms, vm) {
				vms = append(vms, vm)
			}
			if task == "" {
				byDefault = true
			} else if !slices.Contains(tasks, task) {
				tasks = append(tasks, task)
			}
		}
	}
	return vms, tasks, byDefault
}

// ShowsProgress reports whether the API shows an instance's progress together with a status.
func ShowsProgress(status string) bool {
	switch status {
	case "ACTIVE", "BUILD", "REBUILD", "RESIZE", "VERIFY_RESIZE", "MIGRATING":
		return true
	}
	return false
}

// ShowsFault reports whether the API shows an instance's fault together with a status.
func ShowsFault(status string) bool { return status == "ERROR" || status == "DELETED" }
