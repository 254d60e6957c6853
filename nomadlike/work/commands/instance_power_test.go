package commands_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// What others did to the power of an instance is recorded once, with its action; applied again, or
// while something goes on, it changes nothing.
func TestInstancePower(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t, 1), context.Background()
	ids, err := w.create(1)
	require.NoError(t, err)
	update := func(action string, on, changes bool, vm instances.VMState, power instances.PowerState) {
		t.Helper()
		changed, err := commands.InstancePower.Propose(ctx, w, &instances.InstancePowerRequest{
			ID: ids[0], On: on, Now: 5,
			Action: instances.Operation{ID: structs.OperationID(action), InstanceID: ids[0], Kind: instances.OpStop}})
		require.NoError(t, err)
		ins := instances.GetInstance(w.Store.Snapshot(), ids[0])
		require.Equal(t, []any{changes, vm, power}, []any{changed, ins.VM, ins.Power})
	}
	update("early", false, false, instances.VMBuilding, instances.PowerNoState)
	w.settle()
	update("on", true, false, instances.VMActive, instances.PowerRunning)
	update("off", false, true, instances.VMStopped, instances.PowerShutdown)
	update("off again", false, false, instances.VMStopped, instances.PowerShutdown)
	update("on again", true, true, instances.VMActive, instances.PowerRunning)
	// the command of before, by somebody who did not learn that it was applied
	update("off", false, true, instances.VMActive, instances.PowerRunning)
	_, err = w.start(ids[0], instances.OpPause)
	require.NoError(t, err)
	update("busy", false, false, instances.VMActive, instances.PowerRunning)
	w.settle()
	r := w.Store.Snapshot()
	require.Nil(t, instances.GetOperation(r, "busy"))
	require.Nil(t, instances.GetOperation(r, "off again"))
	require.Equal(t, instances.OpSucceeded, instances.GetOperation(r, "off").Status)
	_, err = commands.InstancePower.Propose(ctx, w, &instances.InstancePowerRequest{
		ID: "nobody", Action: instances.Operation{ID: "x"}})
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
	require.True(t, fsm.Repeatable(commands.InstancePower.Type))
	require.Equal(t, w.Bytes(t), w.Replay(t))
}

// The password that a guest reported is kept, in snapshots too, until it is cleared.
func TestInstancePassword(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t, 1), context.Background()
	ids, err := w.create(1)
	require.NoError(t, err)
	w.settle()
	set := func(password string) {
		t.Helper()
		_, err := commands.InstancePassword.Propose(ctx, w, &instances.InstancePasswordRequest{
			ID: ids[0], Password: password, Now: 5})
		require.NoError(t, err)
		require.Equal(t, password, instances.GetInstance(w.Store.Snapshot(), ids[0]).Password)
	}
	set("secret")
	require.Contains(t, string(w.Bytes(t)), "secret")
	require.Equal(t, w.Bytes(t), w.Replay(t))
	set("")
	require.NotContains(t, string(w.Bytes(t)), "secret")
	_, err = w.start(ids[0], instances.OpDelete)
	require.NoError(t, err)
	w.settle()
	_, err = commands.InstancePassword.Propose(ctx, w, &instances.InstancePasswordRequest{ID: ids[0], Password: "x"})
	require.True(t, structs.IsKind(err, structs.KindNotFound), "%v", err)
}

func TestInstanceFollowsItsGuest(t *testing.T) {
	t.Parallel()
	states := map[instances.PowerState]instances.VMState{instances.PowerRunning: instances.VMActive,
		instances.PowerPaused: instances.VMPaused, instances.PowerSuspended: instances.VMSuspended,
		instances.PowerShutdown: instances.VMStopped, instances.PowerCrashed: instances.VMStopped}
	w, id := activeInstance(t)
	for first := range states {
		for second := range states {
			for _, power := range []instances.PowerState{first, second} {
				commit(w, commands.InstanceSync, &instances.InstanceSyncRequest{HostID: firstHost, Epoch: 1,
					Syncs: []instances.InstanceSync{{InstanceID: id, Generation: 1, Power: power}}})
				require.Equal(t, states[power], instances.GetInstance(w.Store.Snapshot(), id).VM)
			}
		}
	}
}

func TestInstanceKeepsWhatItsDriverSays(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	report := func(m *instances.Machine) *instances.Instance {
		commit(w, commands.InstanceSync, &instances.InstanceSyncRequest{HostID: firstHost, Epoch: 1,
			Syncs: []instances.InstanceSync{{InstanceID: id, Power: instances.PowerPaused, Reason: "disk full",
				Machine: m}}})
		return instances.GetInstance(w.Store.Snapshot(), id)
	}
	require.Equal(t, "instance-00000001", report(&instances.Machine{Name: "\x1b[2J"}).HypervisorName())
	ins := report(&instances.Machine{Name: "other", Type: "pc-q35-7.2"})
	require.Equal(t, "other", ins.HypervisorName())
	require.Equal(t, "disk full", ins.PowerReason)
	w.run(id, instances.OpUnpause)
	require.Empty(t, instances.GetInstance(w.Store.Snapshot(), id).PowerReason)
}
