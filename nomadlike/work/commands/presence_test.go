package commands_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup/restore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// guestModel is a world with one instance whose hosts know the state of each guest, and execute
// steps in every way that a real host can: late, ahead of the cluster, halfway, or unreported.
type guestModel struct {
	*world
	id     structs.InstanceID
	guests map[structs.HostID]*modelGuest
	// incoming has the hosts that wait for a live migration.
	incoming map[structs.HostID]bool
	// excused is set once the only guest may go: a deletion has destroyed it.
	excused bool
}

type modelGuest struct {
	generation uint64
	runs       bool
}

var modelHosts = []structs.HostID{"id-host-0", "id-host-1", "id-host-2"}

func newGuestModel(t require.TestingT, f fsm.Format, verify bool) *guestModel {
	w := emptyWorld(t, f)
	w.verify = verify
	ids, err := w.withHosts(len(modelHosts)).create(1)
	require.NoError(t, err)
	w.settle()
	return &guestModel{world: w, id: ids[0], incoming: map[structs.HostID]bool{},
		guests: map[structs.HostID]*modelGuest{firstHost: {generation: 1, runs: true}}}
}

func (m *guestModel) instance() *instances.Instance {
	return instances.GetInstance(m.Store.Snapshot(), m.id)
}

func (m *guestModel) running() *instances.Operation {
	return instances.GetOperation(m.Store.Snapshot(), m.instance().OperationID)
}

// execute does a step on the operation's host, and returns its outcome.
func (m *guestModel) execute(op *instances.Operation, step instances.StepName) instances.Outcome {
	o := instances.Outcome{OperationID: op.ID, Step: step, Attempt: 1, Undo: op.Status == instances.OpUndoing,
		Generation: op.Generation, Power: instances.PowerRunning}
	if step == op.Step {
		o.Attempt = op.Attempt
	}
	host, g := op.HostID, m.guests[op.HostID]
	switch step {
	case instances.StepImport, instances.StepCheckDestination:
		if g != nil && g.generation != op.Generation {
			o.Error = "the instance is on this host already"
		} else if g == nil && step == instances.StepImport {
			m.guests[host] = &modelGuest{generation: op.Generation}
		}
	case instances.StepDestroy, instances.StepDiscard, instances.StepForget:
		m.excused = m.excused || op.Kind == instances.OpDelete && m.guests[op.SourceID] == nil
		delete(m.guests, host)
	case instances.StepPrepare:
		m.incoming[host] = true
	case instances.StepMigrate:
		if g != nil && (!g.runs || !m.incoming[op.DestID]) {
			o.Error = "the guest cannot move"
		} else if g != nil {
			delete(m.guests, host)
			m.guests[op.DestID] = &modelGuest{generation: op.Generation, runs: true}
		}
	case instances.StepHalt:
		o.Done = g == nil
	case instances.StepRollback:
		o.Done, m.incoming[host] = g != nil, false
	default:
		if g == nil {
			o.Error, o.ErrorKind = "the guest is not here", structs.KindNotFound
			break
		}
		g.generation = op.Generation
		g.runs = slices.Contains(startsGuest, step) || g.runs && step != instances.StepPowerOff
	}
	return o
}

var startsGuest = []instances.StepName{instances.StepBoot, instances.StepReturn, instances.StepReboot,
	instances.StepStart}

// step lets the host of the running operation work.
func (m *guestModel) step(t *rapid.T) {
	op := m.running()
	if m.schedule() || op == nil || m.hosts[op.HostID].lost {
		return
	}
	failure := instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: op.Attempt, Generation: op.Generation,
		Undo: op.Status == instances.OpUndoing, Error: "it broke", ErrorKind: structs.KindInternal}
	switch rapid.SampledFrom([]string{"works", "works", "works", "fails", "fails late", "unreported"}).Draw(t, "how") {
	case "works":
		m.report(op.HostID, m.execute(op, op.Step))
	case "fails":
		m.repeat(op, func() {}, failure)
	case "fails late":
		failure.ErrorKind = structs.KindTimeout
		m.repeat(op, func() { m.execute(op, op.Step) }, failure)
	case "unreported":
		for _, s := range operation.Run(op) {
			if m.execute(op, s.Name).Error != "" {
				break
			}
		}
	}
}

// repeat fails every remaining attempt at the present step.
func (m *guestModel) repeat(op *instances.Operation, effect func(), failure instances.Outcome) {
	for now := op; now != nil && now.ID == op.ID && now.Step == op.Step; now = m.running() {
		effect()
		failure.Attempt = now.Attempt
		m.report(op.HostID, failure)
	}
}

// lose ends a host's lease. The host stops a guest that the cluster has not confirmed.
func (m *guestModel) lose(host structs.HostID) {
	if op, g := m.running(), m.guests[host]; op != nil && g != nil && op.HostID == host && operation.Tentative(op) {
		g.runs = false
	}
	m.world.lose(host)
}

// reconcile does what Host.Reconcile and the client do.
func (m *guestModel) reconcile(host structs.HostID) {
	r, ins, g := m.Store.Snapshot(), m.instance(), m.guests[host]
	if g == nil {
		m.reportGuests(host)
		return
	}
	guest := instances.Guest{InstanceID: m.id, Generation: g.generation, Power: instances.PowerShutdown}
	if g.runs {
		guest.Power = instances.PowerRunning
	}
	o := instances.AsOrphan(r, host, guest)
	if o != nil && o.Remove || o == nil && !belongs(r, ins, host) {
		delete(m.guests, host)
		m.reportGuests(host)
		return
	}
	m.reportGuests(host, guest)
}

func (m *guestModel) actions() map[string]func(*rapid.T) {
	host := func(t *rapid.T) structs.HostID { return rapid.SampledFrom(modelHosts).Draw(t, "host") }
	kinds := []instances.OperationKind{instances.OpMigrate, instances.OpMigrate, instances.OpLiveMigrate,
		instances.OpConfirmResize, instances.OpRevertResize, instances.OpRevertResize, instances.OpSoftDelete,
		instances.OpRestore, instances.OpHardReboot}
	begin := func(t *rapid.T) { _, _ = m.start(m.id, rapid.SampledFrom(kinds).Draw(t, "kind")) }
	steps := func(t *rapid.T) {
		for range rapid.IntRange(1, 6).Draw(t, "steps") {
			m.step(t)
			m.checkGuests(t)
		}
	}
	return map[string]func(*rapid.T){
		"":      m.checkGuests,
		"begin": begin, "step": steps, "begin and step": func(t *rapid.T) { begin(t); steps(t) },
		"cut off": func(t *rapid.T) {
			switch op := m.running(); rapid.IntRange(0, 3).Draw(t, "by") {
			case 0:
				_ = m.resetToError(m.id)
			case 1: // a deletion that does not succeed
				if h := m.instance().HostID; !m.hosts[h].lost {
					deletion, _ := m.start(m.id, instances.OpDelete)
					if rapid.Bool().Draw(t, "destroys") {
						m.execute(m.running(), instances.StepDestroy)
					}
					require.NoError(t, m.cancel(deletion))
				}
			case 2:
				if op != nil {
					_ = m.cancel(op.ID)
				}
			case 3:
				_ = m.signal(m.id, instances.SignalAbort)
			}
		},
		"host": func(t *rapid.T) {
			switch h := host(t); {
			case m.hosts[h].lost:
				m.addHost(strings.TrimPrefix(string(h), "id-"))
				m.reconcile(h)
			case rapid.Bool().Draw(t, "lose"):
				m.lose(h)
			default:
				m.reconcile(h)
			}
		},
	}
}

func (m *guestModel) checkGuests(t *rapid.T) {
	running := 0
	for _, g := range m.guests {
		if g.runs {
			running++
		}
	}
	if running > 1 {
		t.Fatalf("%d guests run: %v", running, m.story(m.id))
	}
	if len(m.guests) == 0 && !m.excused {
		t.Fatalf("the only guest was destroyed: %v", m.story(m.id))
	}
	if ins := m.instance(); ins.OperationID == "" && ins.VM != instances.VMResized && ins.MigrationID != "" {
		t.Fatalf("the instance is %s with an open migration: %v", ins.VM, m.story(m.id))
	}
}

// However moves fail or are cut off, the instance keeps a guest, and at most one runs.
func TestNoGuestIsDestroyedWithoutSuccessor(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		for range 10 {
			t.Repeat(newGuestModel(t, fsm.FormatCurrent, rapid.Bool().Draw(t, "verify")).actions())
		}
	})
}

// resized returns a model whose instance has moved from the first host to the second, and waits for
// the confirmation.
func resized(t *testing.T) *guestModel {
	m := newGuestModel(t, fsm.FormatCurrent, true)
	m.finish(instances.OpMigrate)
	require.Equal(t, instances.VMResized, m.instance().VM)
	return m
}

func TestResetKeepsOldGuestIfNewHostIsDown(t *testing.T) {
	t.Parallel()
	m := resized(t)
	m.lose(secondHost)
	require.NoError(t, m.resetToError(m.id))
	m.reconcile(firstHost)
	require.Contains(t, m.guests, firstHost)

	adopt := &instances.OrphanAdoptRequest{OrphanRequest: instances.OrphanRequest{HostID: firstHost, InstanceID: m.id}}
	require.ErrorContains(t, fsmtest.Propose(m, commands.OrphanAdopt, adopt), "may still run on host host-1")
	m.confirmOff(secondHost)
	require.NoError(t, fsmtest.Propose(m, commands.OrphanAdopt, adopt))
	m.finish(instances.OpStart)
	require.True(t, m.guests[firstHost].runs)
}

func TestEndOfResizeVerifiesTheRemainingGuest(t *testing.T) {
	t.Parallel()
	for gone, ends := range map[structs.HostID][]instances.OperationKind{
		firstHost:  {instances.OpRevertResize, instances.OpConfirmResize},
		secondHost: {instances.OpConfirmResize, instances.OpRevertResize},
	} {
		m := resized(t)
		delete(m.guests, gone) // the cluster has not heard of it
		m.finish(ends[0])
		require.Len(t, m.guests, 1)
		require.Equal(t, instances.VMResized, m.instance().VM)
		m.finish(ends[1])
		require.Len(t, m.guests, 1)
		require.Equal(t, instances.VMActive, m.instance().VM)
	}
}

func TestFailedRevertIsRememberedAfterItsRecordIsReaped(t *testing.T) {
	t.Parallel()
	w, op := atStep(t, instances.OpRevertResize, 0)
	w.report(op.HostID, instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: 1, Generation: op.Generation,
		Error: "half of it is removed"})
	commit(w, commands.Reap, &instances.ReapRequest{Operations: []structs.OperationID{op.ID}})
	_, err := w.start(op.InstanceID, instances.OpConfirmResize)
	require.ErrorContains(t, err, "only guest")
}

func TestDeletionRemovesTheGuestsThatMovesHaveLeft(t *testing.T) {
	t.Parallel()
	m := resized(t)
	deletion, err := m.start(m.id, instances.OpDelete)
	require.NoError(t, err)
	require.NoError(t, m.cancel(deletion))
	require.Empty(t, m.instance().MigrationID)
	m.reconcile(firstHost)
	require.Len(t, m.guests, 2)
	m.finish(instances.OpDelete)
	m.reconcile(firstHost)
	require.Empty(t, m.guests)
	require.Empty(t, collect(instances.Orphans(m.Store.Snapshot())))
}

// until begins an operation, and lets it work until it has reached a step.
func (m *guestModel) until(k instances.OperationKind, s instances.StepName) *instances.Operation {
	_, err := m.start(m.id, k)
	require.NoError(m.t, err)
	m.workUntil(s)
	return m.running()
}

// workUntil lets the running operation work until it has reached a step, or has ended.
func (m *guestModel) workUntil(s instances.StepName) {
	for op := m.running(); op != nil && op.Step != s; op = m.running() {
		if !m.schedule() {
			m.report(op.HostID, m.execute(op, op.Step))
		}
	}
}

// finish runs an operation to its end.
func (m *guestModel) finish(k instances.OperationKind) { m.until(k, "") }

// failStep fails the present step for good, after it has taken effect.
func (m *guestModel) failStep() {
	op := m.running()
	m.repeat(op, func() { m.execute(op, op.Step) }, instances.Outcome{OperationID: op.ID, Step: op.Step,
		Generation: op.Generation, Undo: op.Status == instances.OpUndoing, Error: "it broke"})
}

func (w *world) upgrade() {
	commit(w, settings.FormatRaise, &settings.FormatRaiseRequest{Format: fsm.FormatCurrent})
}

func TestUpgradeRemembersFailedRevert(t *testing.T) {
	t.Parallel()
	m := newGuestModel(t, fsm.FormatTrust, false)
	m.finish(instances.OpMigrate)
	m.until(instances.OpRevertResize, instances.StepDiscard)
	m.failStep()
	m.upgrade()
	_, err := m.start(m.id, instances.OpConfirmResize)
	require.ErrorContains(t, err, "only guest")
}

func TestUpgradeRemembersRunningMove(t *testing.T) {
	t.Parallel()
	m := newGuestModel(t, fsm.FormatTrust, false)
	m.until(instances.OpMigrate, instances.StepBoot)
	m.upgrade()
	require.NoError(t, m.resetToError(m.id))
	m.reconcile(firstHost)
	_, err := m.start(m.id, instances.OpHardReboot)
	require.ErrorContains(t, err, "until another host has removed")

	m.lose(secondHost)
	m.confirmOff(secondHost)
	m.finish(instances.OpHardReboot)
}

func TestUpgradeRemembersFailedOffload(t *testing.T) {
	t.Parallel()
	m := newGuestModel(t, fsm.FormatTrust, false)
	m.until(instances.OpShelve, instances.StepDestroy)
	m.failStep()
	m.upgrade()
	require.Equal(t, instances.Uncertain, instances.GetClaim(m.Store.Snapshot(), m.id, firstHost).Presence)
}

func TestFailedVerificationCountsUntilOneSucceeds(t *testing.T) {
	t.Parallel()
	for _, repeated := range []bool{false, true} {
		m := resized(t)
		m.until(instances.OpConfirmResize, instances.StepVerify)
		m.failStep()
		if repeated {
			m.finish(instances.OpConfirmResize)
		}
		require.NoError(t, m.resetToError(m.id))
		m.reconcile(firstHost)
		require.Equal(t, !repeated, m.guests[firstHost] != nil)
	}
}

func TestCopyIsKeptWhileSourceIsDown(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*guestModel){
		"boot fails": (*guestModel).failStep,
		"destination is lost": func(m *guestModel) {
			m.lose(secondHost)
			m.addHost("host-1")
		},
	} {
		m := newGuestModel(t, fsm.FormatCurrent, true)
		m.until(instances.OpMigrate, instances.StepBoot)
		m.lose(firstHost)
		fail(m)
		m.workUntil("")
		m.reconcile(secondHost)
		require.Contains(t, m.guests, secondHost, name)

		m.confirmOff(firstHost)
		adopt := &instances.OrphanAdoptRequest{
			OrphanRequest: instances.OrphanRequest{HostID: secondHost, InstanceID: m.id}}
		m.forceDown(t, secondHost, true)
		require.ErrorContains(t, fsmtest.Propose(m, commands.OrphanAdopt, adopt), "Wait until it is back", name)
		m.forceDown(t, secondHost, false)
		require.NoError(t, fsmtest.Propose(m, commands.OrphanAdopt, adopt), name)
	}
}

func TestShelveDoesNotOffloadWithoutItsImage(t *testing.T) {
	t.Parallel()
	w, op := reach(t, instances.OpShelve, 2)
	w.Write(func(tx *state.Txn) { images.DropImage(tx, op.Args.NewImageID) })
	w.settle()
	require.Equal(t, instances.VMShelved, instances.GetInstance(w.Store.Snapshot(), op.InstanceID).VM)
}

// The new host has lost its disk, and its lease has not ended yet.
func TestResetWaitsForReportOfTheSuccessor(t *testing.T) {
	t.Parallel()
	for _, lost := range []bool{false, true} {
		m := resized(t)
		if lost {
			delete(m.guests, secondHost)
		}
		require.NoError(t, m.resetToError(m.id))
		for _, host := range []structs.HostID{firstHost, secondHost, firstHost} {
			m.reconcile(host)
		}
		require.Len(t, m.guests, 1)
		require.Equal(t, lost, m.guests[firstHost] != nil)
	}
}

func TestAdoptionWaitsForReportOfTheSuccessor(t *testing.T) {
	t.Parallel()
	m := resized(t)
	require.NoError(t, m.resetToError(m.id))
	m.finish(instances.OpStop)
	m.reconcile(firstHost)
	delete(m.guests, firstHost)
	commit(m.world, commands.OrphanAdopt, &instances.OrphanAdoptRequest{
		OrphanRequest: instances.OrphanRequest{HostID: firstHost, InstanceID: m.id}})
	m.reconcile(firstHost)
	m.reconcile(secondHost)
	require.Contains(t, m.guests, secondHost)
}

func TestRestoredInstanceIsNotOffloadedWhileItHasAGuest(t *testing.T) {
	t.Parallel()
	m := newGuestModel(t, fsm.FormatCurrent, true)
	m.until(instances.OpShelve, instances.StepDestroy)
	m.failStep()
	m.restore(t)
	require.Equal(t, instances.Unverified, instances.GetClaim(m.Store.Snapshot(), m.id, firstHost).Presence)
	for _, host := range modelHosts {
		m.reconcile(host)
	}
	_, err := m.start(m.id, instances.OpShelveOffload)
	require.ErrorContains(t, err, "may be newer than the image")
	m.lose(firstHost)
	m.confirmOff(firstHost)
	_, err = m.start(m.id, instances.OpShelveOffload)
	require.ErrorContains(t, err, "may be newer than the image")
	m.addHost("host-0")
	commit(m.world, commands.InstanceSync, &instances.InstanceSyncRequest{HostID: firstHost,
		Epoch: instances.GetHost(m.Store.Snapshot(), firstHost).Epoch,
		Syncs: []instances.InstanceSync{{InstanceID: m.id, Missing: true}}})
	m.finish(instances.OpShelveOffload)
}

func TestResetLeavesOffloadedInstanceShelved(t *testing.T) {
	t.Parallel()
	m := newGuestModel(t, fsm.FormatCurrent, true)
	m.until(instances.OpShelve, instances.StepDestroy)
	require.ErrorContains(t, m.resetToError(m.id), "its disk is in an image")
	m.workUntil("")
	require.ErrorContains(t, m.resetToError(m.id), "its disk is in an image")
}

func TestRemovalIsWithdrawnIfSuccessorIsLostFirst(t *testing.T) {
	t.Parallel()
	m := resized(t)
	m.lose(firstHost)
	require.NoError(t, m.resetToError(m.id))
	m.reconcile(secondHost)
	require.True(t, instances.GetOrphan(m.Store.Snapshot(), m.id, firstHost).Remove)
	m.lose(secondHost)
	m.addHost("host-0")
	m.reconcile(firstHost)
	require.Contains(t, m.guests, firstHost)

	m.addHost("host-1")
	m.reconcile(secondHost)
	m.reconcile(firstHost)
	require.NotContains(t, m.guests, firstHost)
}

func TestAdoptedGuestIsNewerThanEarlierBackup(t *testing.T) {
	t.Parallel()
	m := resized(t)
	backup := m.Bytes(t)
	m.lose(secondHost)
	m.confirmOff(secondHost)
	require.NoError(t, m.resetToError(m.id))
	m.reconcile(firstHost)
	commit(m.world, commands.OrphanAdopt, &instances.OrphanAdoptRequest{
		OrphanRequest: instances.OrphanRequest{HostID: firstHost, InstanceID: m.id}})
	m.finish(instances.OpStart)

	require.NoError(t, restore.Stage(t.Context(), m, "r", backup))
	commit(m.world, restore.Commit, &restore.Request{ID: "r"})
	for _, host := range modelHosts {
		m.reconcile(host)
	}
	_, err := m.start(m.id, instances.OpConfirmResize)
	require.ErrorContains(t, err, "orphaned guest")
}

// The old host returns long after the confirmation.
func TestLeftoverIsKeptWhileSuccessorIsInDoubt(t *testing.T) {
	t.Parallel()
	for name, doubt := range map[string]func(*guestModel){
		"down": func(m *guestModel) { m.lose(secondHost) },
		"missing": func(m *guestModel) {
			commit(m.world, commands.InstanceSync, &instances.InstanceSyncRequest{HostID: secondHost, Epoch: 1,
				Syncs: []instances.InstanceSync{{InstanceID: m.id, Missing: true}}})
		},
		"unhealthy": func(m *guestModel) {
			h := instances.GetHost(m.Store.Snapshot(), secondHost).Copy()
			h.DriverHealthy = false
			commit(m.world, commands.HostRegister, &instances.HostRegisterRequest{Host: *h})
		},
	} {
		m := resized(t)
		m.lose(firstHost)
		m.finish(instances.OpConfirmResize)
		doubt(m)
		m.addHost("host-0")
		m.reconcile(firstHost)
		require.Contains(t, m.guests, firstHost, name)
	}
}

// A live migration that a restore has made the cluster forget can leave such a guest.
func TestRunningLeftoverIsKeptIfSuccessorIsMissing(t *testing.T) {
	t.Parallel()
	m := resized(t)
	m.lose(firstHost)
	m.finish(instances.OpConfirmResize)
	commit(m.world, commands.InstanceSync, &instances.InstanceSyncRequest{HostID: secondHost, Epoch: 1,
		Syncs: []instances.InstanceSync{{InstanceID: m.id, Missing: true}}})
	m.addHost("host-0")
	m.guests[firstHost].runs = true
	m.reconcile(firstHost)
	require.Contains(t, m.guests, firstHost)
}
