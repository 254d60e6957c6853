package cluster

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/backup/restore"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// A cluster takes over the state of another one through a follower, but not from a damaged file.
func TestRestore(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	source := coretest.New()
	unlimited(t, source)
	req := createRequest(1)
	req.Instances[0].UserData = make([]byte, 2*restore.PartBytes)
	_, err := commands.InstanceCreate.Propose(ctx, source, req)
	require.NoError(t, err)
	var file bytes.Buffer
	require.NoError(t, source.Stale().Persist(&file))

	c := newTestCluster(t, 3)
	c.leader()
	f := c.follower()
	_, before, err := instances.FlavorCreate.ProposeIndex(ctx, f, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "replaced", Name: "replaced"}})
	require.NoError(t, err)

	_, err = f.Restore(ctx, file.Bytes()[:file.Len()/2])
	requireKind(t, err, structs.KindInvalid, "cannot decode")
	r, err := f.Read(ctx)
	require.NoError(t, err)
	require.NotNil(t, instances.GetFlavor(r, "replaced"))

	led := c.leader().established()
	index, err := f.Restore(ctx, file.Bytes())
	for structs.IsKind(err, structs.KindUnavailable) && pause(ctx, 0) { // an election on a slow machine
		index, err = f.Restore(ctx, file.Bytes())
	}
	require.NoError(t, err)
	require.True(t, led == nil || led.ctx.Err() != nil, "the duties must stop")
	require.Greater(t, index, before)
	r, err = f.Read(ctx)
	require.NoError(t, err)
	require.Nil(t, instances.GetFlavor(r, "replaced"))
	require.GreaterOrEqual(t, instances.GetInstance(r, req.Instances[0].ID).ModifyIndex, index)
	c.requireEqualStates()
}

// A client that has restarted since the backup can register with its newer epoch, and then excludes
// other sessions again.
func TestHostRegistersAfterRestore(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	l := newTestCluster(t, 1).leader()
	register := func(session string, epoch uint64) (*instances.Host, error) {
		return commands.HostRegister.Propose(ctx, l, &instances.HostRegisterRequest{Now: now(),
			Host: instances.Host{ID: "h", Name: "h", Session: session, Epoch: epoch}})
	}
	first, err := register("first", 0)
	require.NoError(t, err)
	var file bytes.Buffer
	require.NoError(t, l.Stale().Persist(&file))
	second, err := register("second", 0)
	require.NoError(t, err)
	_, err = l.Restore(ctx, file.Bytes())
	require.NoError(t, err)
	again, err := register("second", second.Epoch)
	require.NoError(t, err)
	require.Greater(t, again.Epoch, second.Epoch)
	_, err = register("first", first.Epoch)
	requireKind(t, err, structs.KindConflict, "newer session")
}

// savedState returns the current state in the form that Restore takes.
func savedState(t *testing.T, m *member) []byte {
	t.Helper()
	r, err := m.Read(testContext(t))
	require.NoError(t, err)
	var file bytes.Buffer
	require.NoError(t, r.Persist(&file))
	return file.Bytes()
}

// The restored state does not know the first attempt, so a repetition would start a second guest.
func TestCreateIsNotRepeatedAfterARestore(t *testing.T) {
	t.Parallel()
	o := options{net: newFaultNet(t), memory: true}
	c := newClusterWith(t, 3, o)
	l, f := c.leader(), c.follower()
	ctx, req := testContext(t), createRequest(1)
	file := savedState(t, f)

	o.net.set(string(l.id), string(f.id), held)
	answer := make(chan error, 1)
	go func() {
		_, err := commands.InstanceCreate.Propose(ctx, f, req)
		answer <- err
	}()
	require.Eventually(t, func() bool { return instances.GetInstance(l.Stale(), req.Instances[0].ID) != nil },
		testwait.Timeout, time.Millisecond)
	_, err := l.Restore(ctx, file)
	require.NoError(t, err)
	o.net.set(string(l.id), string(f.id), refused) // the answer is lost
	o.net.set(string(l.id), string(f.id), passing)

	require.Error(t, testwait.Receive(t, answer))
	r, err := l.Read(ctx)
	require.NoError(t, err)
	require.Nil(t, instances.GetInstance(r, req.Instances[0].ID))
}

// The repetitions have passed the follower's check, and reach the leader all through the restore.
func TestLeaderRefusesRepetitionsFromBeforeARestore(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newTestCluster(t, 3)
	l, f := c.leader(), c.follower()
	ctx, create := testContext(t), createRequest(1)
	file := savedState(t, f)
	body, err := structs.Encode(create)
	require.NoError(t, err)
	req := structs.ProposeRequest{Type: uint16(commands.InstanceCreate.Type), Body: body, Repeat: true}
	_, _, err = f.proposeOnce(ctx, req)
	require.NoError(t, err)

	refusals := make(chan error, 16)
	for range cap(refusals) {
		go func() {
			var err error
			for err == nil {
				_, _, err = f.proposeOnce(ctx, req)
			}
			refusals <- err
		}()
	}
	_, err = l.Restore(ctx, file)
	require.NoError(t, err)
	for range cap(refusals) {
		requireKind(t, testwait.Receive(t, refusals), structs.KindUnavailable, "was restored")
	}
	r, err := l.Read(ctx)
	require.NoError(t, err)
	require.Nil(t, instances.GetInstance(r, create.Instances[0].ID))
}

// A first attempt is delayed until after its repetition and a restore.
func TestLeaderRefusesFirstAttemptFromBeforeARestore(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	c := newTestCluster(t, 3)
	l, f := c.leader(), c.follower()
	ctx, create := testContext(t), createRequest(1)
	body, err := structs.Encode(create)
	require.NoError(t, err)
	_, err = l.Restore(ctx, savedState(t, f))
	require.NoError(t, err)

	_, _, err = c.follower().proposeOnce(ctx, structs.ProposeRequest{Type: uint16(commands.InstanceCreate.Type),
		Body: body})
	requireKind(t, err, structs.KindNotLeader, "was restored")
	require.Nil(t, instances.GetInstance(l.Stale(), create.Instances[0].ID))
	_, err = commands.InstanceCreate.Propose(ctx, f, create)
	require.NoError(t, err)
}

func TestInterruptedRestoreIsRemoved(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	l := c.leader()
	require.NoError(t, restore.Stage(testContext(t), l, "r", []byte("first part")))
	l.stop()
	l.startWith(options{}, nil)
	require.Empty(t, restore.Staged(c.leader().Stale()))
}
