//go:build !quick

package compute

import (
	"strings"
	"testing"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// TestStatusTable has the entries of Nova's _STATE_MAP (nova/api/openstack/common.py) that differ
// from the default of their vm_state.
func TestStatusTable(t *testing.T) {
	t.Parallel()
	for want, pairs := range map[string][][2]string{
		"REBOOT": {{"active", "rebooting"}, {"active", "reboot_started"}}, "HARD_REBOOT": {
			{"active", "rebooting_hard"}, {"active", "reboot_pending_hard"}},
		"PASSWORD": {{"active", "updating_password"}}, "MIGRATING": {{"active", "migrating"}, {"paused", "migrating"}},
		"RESIZE": {{"active", "resize_prep"}, {"stopped",
			"resize_finish"}},
		"REBUILD":       {{"active", "rebuilding"}, {"stopped", "rebuild_spawning"}, {"error", "rebuilding"}},
		"REVERT_RESIZE": {{"resized", "resize_reverting"}},
		"ACTIVE":        {{"active", ""}, {"active", "powering-off"}}, "BUILD": {{"building", "spawning"}}, "SHUTOFF": {
			{"stopped", "powering-on"}}, "ERROR": {{"error", "deleting"}},
		"RESCUE": {{"rescued", ""}}, "SHELVED_OFFLOADED": {{"shelved_offloaded", ""}}, "SOFT_DELETED": {
			{"soft-delete", ""}}, "UNKNOWN": {{"dreaming", ""}},
		"VERIFY_RESIZE": {{"resized", ""}}} {
		for _, p := range pairs {
			if got := StatusOf(instances.VMState(p[0]), instances.TaskState(p[1])); got != want {
				t.Errorf("%s/%s is %s, want %s", p[0], p[1], got, want)
			}
		}
	}
	for vm, row := range statuses {
		for task, status := range row {
			vms, tasks, byDefault := StatesOf([]string{strings.ToLower(status)})
			found := false
			for _, v := range vms {
				found = found || v == vm
			}
			if !found || task != "" && !byDefault && len(tasks) == 0 {
				t.Errorf("%s does not lead back to %s/%s", status, vm, task)
			}
		}
	}
}
