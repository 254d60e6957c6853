package commands_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

const firstHost, secondHost structs.HostID = "id-host-0", "id-host-1"

// activeInstance returns a world of two hosts that do not fence themselves, with an instance on the
// first one.
func activeInstance(t *testing.T) (*world, structs.InstanceID) {
	w := worldOfOldHosts(t, 2, fsm.FormatCurrent)
	ids, err := w.create(1)
	require.NoError(t, err)
	w.settle()
	return w, ids[0]
}

func TestEvacuationNeedsCurrentProof(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	evacuate := func() error { _, err := w.start(id, instances.OpEvacuate); return err }
	host := func() *instances.Host { return instances.GetHost(w.Store.Snapshot(), firstHost) }
	record := func(since structs.Time) error {
		_, err := commands.HostFence.Propose(t.Context(), w, &instances.HostFenceRequest{
			HostID: firstHost, DownSince: since})
		return err
	}
	force := func(down bool) {
		_, err := commands.HostAdmin.Propose(t.Context(), w, &instances.HostAdminRequest{
			HostID: firstHost, ForcedDown: &down, UserID: "anna", Now: 7})
		require.NoError(t, err)
	}
	require.Error(t, record(host().StatusAt), "the host is up")
	force(true)
	require.ErrorContains(t, evacuate(), "too old to be fenced")
	force(false)
	w.lose(firstHost)
	require.ErrorContains(t, evacuate(), "may still run")

	since := host().StatusAt
	require.NoError(t, record(since))
	w.now++
	w.back("host-0")
	w.lose(firstHost)
	require.ErrorContains(t, evacuate(), "may still run", "the proof is from before the host's return")
	require.ErrorContains(t, record(since), "registered in the meantime")

	force(true)
	require.Equal(t, &instances.Fence{Method: instances.FenceForcedDown, UserID: "anna", At: 7}, host().Fence)
	require.NoError(t, evacuate())
	w.schedule()
	require.ErrorContains(t, evacuate(), "is being done", "the first destination may run the guest")
	w.settle()
	w.check()
}

func TestBuildStaysOnHostThatCannotFenceItself(t *testing.T) {
	t.Parallel()
	for f, want := range map[fsm.Format]instances.VMState{fsm.FormatFirst: instances.VMActive,
		fsm.FormatTrust: instances.VMError} {
		w := worldOfOldHosts(t, 2, f)
		ids, err := w.create(1)
		require.NoError(t, err)
		w.schedule()
		w.lose(firstHost)
		w.settle()
		w.check()
		require.Equal(t, want, instances.GetInstance(w.Store.Snapshot(), ids[0]).VM)
	}
}

func TestProofEndsWhenForcedDownHostReturns(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.lose(firstHost)
	_, err := commands.HostFence.Propose(t.Context(), w, &instances.HostFenceRequest{HostID: firstHost,
		DownSince: w.now, Fence: instances.Fence{Method: instances.FenceStatement}})
	require.NoError(t, err)
	w.forceDown(t, firstHost, true)
	w.back("host-0")
	w.lose(firstHost)
	w.forceDown(t, firstHost, false)
	_, err = w.start(id, instances.OpEvacuate)
	require.ErrorContains(t, err, "may still run")
}

func TestSourceStaysOffIfDestinationCannotRemoveGuest(t *testing.T) {
	t.Parallel()
	for _, late := range []instances.StepName{instances.StepImport, instances.StepBoot} {
		w, id := activeInstance(t)
		w.fail = func(_ *instances.Operation, step instances.StepName) *instances.Outcome {
			require.NotEqual(t, instances.StepReturn, step)
			if step == late || step == instances.StepDiscard {
				return &instances.Outcome{Error: "no answer", ErrorKind: structs.KindTimeout}
			}
			return nil
		}
		w.run(id, instances.OpMigrate)
		require.Contains(t, instances.GetInstance(w.Store.Snapshot(), id).Fault.Message, "may still run")
		w.check()
	}
}

func TestGuestIsKeptIfBothHostsOfLiveMigrationAreLost(t *testing.T) {
	t.Parallel()
	const dest structs.HostID = "id-host-1"
	w, id := activeInstance(t)
	op, err := w.start(id, instances.OpLiveMigrate)
	require.NoError(t, err)
	w.schedule()
	for instances.GetOperation(w.Store.Snapshot(), op).Step != instances.StepMigrate {
		require.True(t, w.work())
	}
	w.lose(firstHost)
	w.lose(dest)
	require.NotNil(t, instances.AsOrphan(w.Store.Snapshot(), dest, instances.Guest{InstanceID: id, Generation: 2}))
	w.forceDown(t, firstHost, true)
	_, err = w.start(id, instances.OpEvacuate)
	require.ErrorContains(t, err, "orphaned guest")
	_, err = commands.OrphanAdopt.Propose(t.Context(), w, &instances.OrphanAdoptRequest{
		OrphanRequest: instances.OrphanRequest{HostID: dest, InstanceID: id}})
	require.ErrorContains(t, err, "has not reported")
}

func TestEvacuationFailsIfSourceIsLostWithoutProof(t *testing.T) {
	t.Parallel()
	for stillForced, want := range map[bool]instances.OperationStatus{true: instances.OpSucceeded,
		false: instances.OpFailed} {
		w, id := activeInstance(t)
		h := instances.GetHost(w.Store.Snapshot(), firstHost).Copy()
		h.SelfFences = true
		_, err := commands.HostRegister.Propose(t.Context(), w, &instances.HostRegisterRequest{Host: *h})
		require.NoError(t, err)
		w.forceDown(t, firstHost, true)
		op, err := w.start(id, instances.OpEvacuate)
		require.NoError(t, err)
		w.schedule()
		w.forceDown(t, firstHost, stillForced)
		w.lose(firstHost)
		w.settle()
		w.check()
		require.Equal(t, want, instances.GetOperation(w.Store.Snapshot(), op).Status)
	}
}

// The deletion may have cut off a move, and has yet to remove the guest from its destination.
func TestEvacuationDoesNotCancelDeletion(t *testing.T) {
	t.Parallel()
	w, id := activeInstance(t)
	w.forceDown(t, firstHost, true)
	_, err := w.start(id, instances.OpDelete)
	require.NoError(t, err)
	_, err = w.start(id, instances.OpEvacuate)
	require.ErrorContains(t, err, "while its delete is being done")
}
