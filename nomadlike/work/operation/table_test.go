package operation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
)

// allowed has the states in which each operation may begin, copied from the decorators in Nova's
// nova/compute/api.py. It repeats the tables on purpose, to find accidental changes.
var allowed = map[instances.OperationKind]struct{ vm, tasks string }{
	instances.OpDelete:     {"any", "any"},
	instances.OpSoftDelete: {"any", "any"},
	instances.OpRestore:    {"soft-delete", ""},
	instances.OpStart:      {"stopped", ""},
	instances.OpStop:       {"active error", ""},
	instances.OpSoftReboot: {"active", ""},
	instances.OpHardReboot: {"active stopped paused suspended error",
		"rebooting reboot_pending reboot_started rebooting_hard resuming unpausing pausing suspending"},
	instances.OpPause:       {"active", ""},
	instances.OpUnpause:     {"paused", ""},
	instances.OpSuspend:     {"active", ""},
	instances.OpResume:      {"suspended", ""},
	instances.OpRescue:      {"active stopped error", ""},
	instances.OpUnrescue:    {"rescued", ""},
	instances.OpSetPassword: {"active", ""},
	instances.OpCrashDump:   {"active paused rescued resized error", ""},
	instances.OpRebuild:     {"active stopped error", ""},
	instances.OpSnapshot:    {"active stopped paused suspended", ""},
	instances.OpBackup:      {"active stopped paused suspended", ""},

	instances.OpSaveBackup:    {"active stopped paused suspended", ""},
	instances.OpRestoreBackup: {"stopped", ""},
	instances.OpExportDisks:   {"active stopped paused suspended", ""},
	instances.OpImportDisks:   {"stopped", ""},

	instances.OpShelve:        {"active stopped paused suspended", ""},
	instances.OpShelveOffload: {"shelved", ""},
	instances.OpUnshelve:      {"shelved_offloaded", ""},
	instances.OpUnshelveHere:  {"shelved", ""},

	instances.OpAttachInterface: {"active paused stopped", ""},
	instances.OpDetachInterface: {"active paused stopped", ""},
	instances.OpAttachVolume:    {"active paused stopped resized soft-delete shelved shelved_offloaded", ""},
	instances.OpDetachVolume:    {"active paused stopped resized soft-delete shelved shelved_offloaded", ""},
	instances.OpSwapVolume:      {"active paused stopped resized error", ""},
	instances.OpExtendVolume:    {"active paused stopped resized", ""},

	instances.OpResize:        {"active stopped", ""},
	instances.OpMigrate:       {"active stopped", ""},
	instances.OpConfirmResize: {"resized", ""},
	instances.OpRevertResize:  {"resized", ""},
	instances.OpLiveMigrate:   {"active paused", ""},
	instances.OpEvacuate:      {"active stopped error", "any"},
}

var vmStates = strings.Fields("building active paused suspended stopped rescued resized soft-delete error shelved " +
	"shelved_offloaded")

var taskStates = strings.Fields("scheduling networking block_device_mapping spawning image_snapshot " +
	"updating_password resize_prep rebooting reboot_pending " +
	"reboot_started rebooting_hard reboot_pending_hard reboot_started_hard pausing unpausing suspending resuming " +
	"powering-off powering-on rescuing unrescuing " +
	"rebuilding rebuild_block_device_mapping rebuild_spawning migrating deleting soft-deleting restoring shelving " +
	"unshelving")

// TestStates checks every operation in every state. It must be allowed, or refused with
// Nova's message.
func TestStates(t *testing.T) {
	t.Parallel()
	for _, k := range Kinds() {
		if k == instances.OpBuild {
			continue
		}
		want, ok := allowed[k]
		require.True(t, ok, "no entry for %s in allowed", k)
		for _, vm := range vmStates {
			for _, task := range append([]string{""}, taskStates...) {
				ins := &instances.Instance{ID: "i", VM: instances.VMState(vm), Task: instances.TaskState(task),
					LaunchedAt: 1}
				err := Of(k).Check(ins)
				vmOK := want.vm == "any" || slices.Contains(strings.Fields(want.vm), vm)
				taskOK := task == "" || want.tasks == "any" || slices.Contains(strings.Fields(want.tasks), task)
				if vmOK && taskOK {
					require.NoError(t, err, "%s in %s/%s", k, vm, task)
					continue
				}
				require.True(t, structs.IsKind(err, structs.KindConflict), "%s in %s/%s", k, vm, task)
				what := "vm_state " + vm
				if vmOK {
					what = "task_state " + task
				}
				require.EqualError(t, err, "Cannot '"+Of(k).Action+"' instance i while it is in "+what)
			}
		}
	}
}

// TestTablesAreComplete checks the properties on which the engine, the client and the API rely.
func TestTablesAreComplete(t *testing.T) {
	t.Parallel()
	seen := map[instances.OperationKind]bool{}
	for _, k := range Kinds() {
		require.False(t, seen[k], "%s has two tables", k)
		seen[k] = true
		table := Of(k)
		require.NotEmpty(t, table.Action, k)
		require.NotEmpty(t, table.Event, k)
		require.NotEmpty(t, table.Steps, k)
		require.NotNil(t, table.Breaks, k)
		require.True(t, table.Done != nil || table.Deletes, k)
		if table.Breaks(&instances.Operation{Kind: k,
			Progress: steps.Progress{Step: table.Steps[len(table.Steps)-1].Name}},
			instances.Outcome{}) {
			require.NotEmpty(t, table.Advice, "%s can leave an instance in the state error, but has no advice for "+
				"the user", k)
		}
		names := map[instances.StepName]bool{}
		for _, s := range table.Steps {
			require.False(t, names[s.Name], "%s has the step %s twice, so an outcome would be ambiguous", k, s.Name)
			names[s.Name] = true
			require.Positive(t, s.Deadline, "%s/%s has no deadline", k, s.Name)
			if s.Needs != "OpenDisks" { // its host ends a transfer that makes no progress
				require.LessOrEqual(t, s.Deadline, time.Hour)
			}
			if s.Undo != "" {
				require.Contains(t, undoSteps, s.Undo)
			}
		}
	}
	require.Nil(t, Of("nonsense"))
	require.Nil(t, Steps("nonsense"))
	require.Equal(t, instances.OpBuild, Kinds()[0])
}

// TestSecretIsRemovedAtEnd: the record of an ended operation has no secret, however it ended.
func TestSecretIsRemovedAtEnd(t *testing.T) {
	t.Parallel()
	begin := func() *instances.Operation {
		op, err := Begin(instances.Operation{Kind: instances.OpSetPassword, Args: instances.OperationArgs{
			Secret: "s3cret", SealedSecret: []byte("sealed")}}, "h", 1, 1)
		require.NoError(t, err)
		return &op
	}
	end := func(o instances.Outcome) *instances.Operation {
		op := begin()
		o.Step, o.Attempt, o.Generation = op.Step, op.Attempt, op.Generation
		op, _ = Next(op, o, 2)
		return op
	}
	for _, op := range []*instances.Operation{end(instances.Outcome{}), end(instances.Outcome{Error: "no"}),
		end(instances.Outcome{HostLost: true, Error: "lost"}), Cancel(begin(), "why", 2)} {
		require.True(t, op.Status.Final())
		require.Empty(t, op.Args.Secret)
		require.Empty(t, op.Args.SealedSecret)
	}
	require.NotEmpty(t, begin().Args.Secret)
}
