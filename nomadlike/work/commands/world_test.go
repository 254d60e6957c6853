package commands_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/scheduler"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// world is a cluster of one state machine and a few model hosts, without a clock: now moves when
// the test says so.
type world struct {
	t require.TestingT
	*fsmtest.Machine
	now   structs.Time
	ids   int
	hosts map[structs.HostID]*modelHost
	fail  func(op *instances.Operation, step instances.StepName) *instances.Outcome // nil outcome: the step succeeds
	// every step is done and reported twice
	twice bool

	sameHost bool // resizes may stay on their host
	oldHosts bool // hosts do not fence themselves
	inherits bool // an evacuated guest gets the data of its local disks
	verify   bool // hosts that register know the step verify
}

// modelHost is a hypervisor as simple as can be: guests by instance, with the generation that made
// them.
type modelHost struct {
	guests map[structs.InstanceID]uint64
	lost   bool   // its client does not answer
	looked uint64 // Host.Leftovers when it last reconciled
	epoch  uint64
}

// newWorld returns a world like a new cluster: it has the current format, and its hosts fence
// themselves.
func newWorld(t require.TestingT, hosts int) *world {
	return emptyWorld(t, fsm.FormatCurrent).withHosts(hosts)
}

// worldOfOldHosts returns a world whose hosts do not fence themselves.
func worldOfOldHosts(t require.TestingT, hosts int, f fsm.Format) *world {
	w := emptyWorld(t, f)
	w.oldHosts = true
	return w.withHosts(hosts)
}

func emptyWorld(t require.TestingT, f fsm.Format) *world {
	w := &world{t: t, Machine: fsmtest.New(), now: structs.Time(time.Hour), hosts: map[structs.HostID]*modelHost{}}
	commit(w, settings.FormatRaise, &settings.FormatRaiseRequest{Format: f})
	return w
}

func (w *world) withHosts(n int) *world {
	for i := range n {
		w.addHost(fmt.Sprintf("host-%d", i))
	}
	return w
}

func (w *world) id(kind string) string { w.ids++; return fmt.Sprintf("%s-%04d", kind, w.ids) }

func (w *world) addHost(name string) *instances.Host {
	var format fsm.Format
	if w.verify {
		format = fsm.FormatCurrent
	}
	h, err := commands.HostRegister.Propose(context.Background(), w, &instances.HostRegisterRequest{
		Now: w.now, Host: instances.Host{ID: structs.HostID("id-" + name), SelfFences: !w.oldHosts, Format: format,
			Name: name, Zone: "nova", Session: w.id("session"), DriverHealthy: true, Total: instances.Resources{
				VCPUs: 16, MemoryMiB: 65536, DiskGiB: 1000}}})
	require.NoError(w.t, err)
	if w.hosts[h.ID] == nil {
		w.hosts[h.ID] = &modelHost{guests: map[structs.InstanceID]uint64{}}
	}
	require.Greater(w.t, h.Epoch, w.hosts[h.ID].epoch, "a session's epoch is above all that the host ever had")
	w.hosts[h.ID].lost, w.hosts[h.ID].epoch = false, h.Epoch
	return h
}

func (w *world) create(n int) ([]structs.InstanceID, error) {
	req := &instances.InstanceCreateRequest{Now: w.now, MinCount: n}
	for range n {
		id := structs.InstanceID(w.id("instance"))
		op := structs.OperationID(w.id("op"))
		req.Instances = append(req.Instances, instances.Instance{ID: id, ProjectID: "p", UserID: "u", Name: string(id),
			Flavor: instances.Flavor{ID: "1", VCPUs: 1, MemoryMiB: 512, RootGiB: 1}})
		req.Operations = append(req.Operations, instances.Operation{ID: op, InstanceID: id, ProjectID: "p",
			Kind: instances.OpBuild})
		req.Evaluations = append(req.Evaluations, instances.Evaluation{
			ID: structs.EvaluationID(w.id("eval")), InstanceID: id, OperationID: op, Status: instances.EvalPending})
	}
	return commands.InstanceCreate.Propose(context.Background(), w, req)
}

// larger is the flavor that a resize asks for.
var larger = instances.Flavor{ID: "2", VCPUs: 2, MemoryMiB: 1024, RootGiB: 1}

func (w *world) start(id structs.InstanceID, k instances.OperationKind) (structs.OperationID, error) {
	op := instances.Operation{ID: structs.OperationID(w.id("op")), InstanceID: id, ProjectID: "p", Kind: k}
	if k == instances.OpResize {
		op.Args.NewFlavor, op.Args.SameHost = &larger, w.sameHost
	}
	if k.OpensDisks() {
		w.upgradeHostOf(id)
	}
	if k == instances.OpRestoreBackup {
		op.Args.Restore = &instances.Restore{BackupID: w.backupOf(id)}
	}
	req := &instances.OperationCreateRequest{Now: w.now, Operation: op}
	if k == instances.OpShelve {
		req.Image = &images.Image{ID: structs.ImageID(w.id("image")), Status: images.ImageActive}
		req.Operation.Args.NewImageID = req.Image.ID
	}
	return commands.OperationCreate.Propose(context.Background(), w, req)
}

// upgradeHostOf registers an instance's host again, with an agent of this version.
func (w *world) upgradeHostOf(id structs.InstanceID) {
	r := w.Store.Snapshot()
	if ins := instances.GetInstance(r, id); ins != nil && ins.HostID != "" {
		w.verify = true
		w.addHost(instances.GetHost(r, ins.HostID).Name)
	}
}

// backupOf records an available backup of an instance.
func (w *world) backupOf(id structs.InstanceID) structs.InstanceBackupID {
	b := backups.Backup{ID: structs.InstanceBackupID(w.id("backup")), ProjectID: "p", Content: &backups.Content{}}
	commit(w, backups.Scan, &backups.ScanRequest{Key: backups.Key{Target: "t", SourceID: string(id)},
		Found: []backups.Backup{b}})
	return b.ID
}

// signal asks something of an instance's live migration.
func (w *world) signal(id structs.InstanceID, s instances.MigrationSignal) error {
	ins := instances.GetInstance(w.Store.Snapshot(), id)
	if ins == nil {
		return nil
	}
	_, err := commands.MigrationSignal.Propose(context.Background(), w, &instances.MigrationSignalRequest{
		InstanceID: id, MigrationID: ins.MigrationID, Signal: s, Now: w.now,
		Statuses: []instances.MigrationStatus{instances.MigrationQueued, instances.MigrationPreparing,
			instances.MigrationRunning}})
	return err
}

// schedule places what is pending on the first host that is up and not to be avoided.
func (w *world) schedule() bool {
	r := w.Store.Snapshot()
	req := &instances.PlanApplyRequest{Now: w.now}
	for e := range instances.PendingEvaluations(r) {
		op := instances.GetOperation(r, e.OperationID)
		p := instances.Placement{EvaluationID: e.ID, InstanceID: e.InstanceID, OperationID: e.OperationID,
			Explanation: &instances.Explanation{Hosts: len(w.hosts)}}
		for h := range instances.Hosts(r) {
			kept := instances.GetOrphan(r, e.InstanceID, h.ID)
			avoided := kept != nil && kept.Kept != nil
			for _, a := range op.AvoidHosts {
				avoided = avoided || a == h.ID
			}
			move := scheduler.MoveOf(r, op)
			if ok, _ := h.Schedulable(); ok && !avoided && (move == nil || scheduler.MoveRefuses(move, h) == "") {
				p.HostID = h.ID
				break
			}
		}
		req.Placements = append(req.Placements, p)
	}
	if len(req.Placements) == 0 {
		return false
	}
	_, err := commands.PlanApply.Propose(context.Background(), w, req)
	require.NoError(w.t, err)
	return true
}

// work lets every host that answers do the present run of each of its operations.
func (w *world) work() bool {
	r := w.Store.Snapshot()
	did := false
	for op := range instances.ActiveOperations(r) {
		h := w.hosts[op.HostID]
		if h == nil || h.lost {
			continue
		}
		w.now = max(w.now, op.NotBefore)
		attempt := op.Attempt
		for _, s := range operation.Run(op) {
			did = true
			o := w.do(h, op, s.Name, attempt)
			w.report(op.HostID, o)
			if w.twice {
				if o.Error == "" {
					w.do(h, op, s.Name, attempt)
				}
				w.report(op.HostID, o)
			}
			if o.Error != "" {
				break
			}
			attempt = 1
		}
	}
	return did
}

func (w *world) do(h *modelHost, op *instances.Operation, step instances.StepName, attempt int) instances.Outcome {
	undo := op.Status == instances.OpUndoing
	o := instances.Outcome{OperationID: op.ID, Step: step, Attempt: attempt, Undo: undo, Generation: op.Generation,
		Power: instances.PowerRunning}
	if w.fail != nil {
		if f := w.fail(op, step); f != nil {
			o.Error, o.ErrorKind, o.Retryable, o.Machine = f.Error, f.ErrorKind, f.Retryable, f.Machine
			if step == instances.StepSpawn || step == instances.StepImport || step == instances.StepMigrate &&
				f.ErrorKind == structs.KindUnavailable {
				w.act(h, op, step, &instances.Outcome{}) // the worst case: it failed after it had made the guest
			}
			return o
		}
	}
	w.act(h, op, step, &o)
	return o
}

// act is what a step does to the model host.
func (w *world) act(h *modelHost, op *instances.Operation, step instances.StepName, o *instances.Outcome) {
	_, here := h.guests[op.InstanceID]
	switch step {
	case instances.StepSpawn, instances.StepImport:
		h.guests[op.InstanceID] = op.Generation
		if w.inherits {
			o.Data = []byte(instances.DisksInherited)
		}
	case instances.StepDestroy:
		delete(h.guests, op.InstanceID)
	case instances.StepDiscard, instances.StepForget:
		if op.SourceID != op.DestID {
			delete(h.guests, op.InstanceID)
		}
	case instances.StepMigrate:
		if here {
			delete(h.guests, op.InstanceID)
			w.hosts[op.DestID].guests[op.InstanceID] = op.Generation
		}
	case instances.StepHalt:
		o.Done = !here
	case instances.StepRollback:
		o.Done = here
	case instances.StepArrive, instances.StepReturn, instances.StepBoot, instances.StepVerify:
		if !here {
			o.Error, o.ErrorKind = "the guest is not here", structs.KindNotFound
		}
	}
}

func (w *world) report(host structs.HostID, outcomes ...instances.Outcome) {
	h := instances.GetHost(w.Store.Snapshot(), host)
	_, err := commands.OperationReport.Propose(context.Background(), w, &instances.OperationReportRequest{
		HostID: host, Epoch: h.Epoch, Outcomes: outcomes, Now: w.now})
	require.NoError(w.t, err)
}

// lose ends a host's lease.
func (w *world) lose(id structs.HostID) {
	h := instances.GetHost(w.Store.Snapshot(), id)
	w.hosts[id].lost = true
	_, err := commands.HostStatus.Propose(context.Background(), w, &instances.HostStatusRequest{
		Now: w.now, Changes: []instances.HostStatusChange{
			{HostID: id, Epoch: h.Epoch, Status: instances.HostDown, Reason: "test"}}})
	require.NoError(w.t, err)
}

// confirmOff records the proof that the evacuation of a lost host needs.
func (w *world) confirmOff(id structs.HostID) {
	commit(w, commands.HostFence, &instances.HostFenceRequest{
		HostID: id, DownSince: instances.GetHost(w.Store.Snapshot(), id).StatusAt})
}

// deleteHost removes a host's record, which the model host outlives.
func (w *world) deleteHost(id structs.HostID, force bool) error {
	_, err := commands.HostDelete.Propose(context.Background(), w, &instances.HostDeleteRequest{
		HostID: id, Force: force})
	return err
}

// back brings a lost host back: its client registers anew and destroys what the cluster knows to be
// deleted or moved.
func (w *world) back(name string) {
	h := w.addHost(name)
	r := w.Store.Snapshot()
	var syncs []instances.InstanceSync
	for id, generation := range w.hosts[h.ID].guests {
		if ins := instances.GetInstance(r, id); ins != nil && !belongs(r, ins, h.ID) {
			require.LessOrEqual(w.t, generation, ins.Generation,
				"a client would keep the guest of %s as newer than the state", id)
			delete(w.hosts[h.ID].guests, id)
			syncs = append(syncs, instances.InstanceSync{InstanceID: ins.ID, Generation: ins.Generation,
				CleanedUp: true})
		}
	}
	slices.SortFunc(syncs, func(a, b instances.InstanceSync) int {
		return strings.Compare(string(a.InstanceID), string(b.InstanceID))
	})
	for ins := range instances.InstancesOnHost(r, h.ID) {
		if ins.Deleted() {
			syncs = append(syncs, instances.InstanceSync{InstanceID: ins.ID, Generation: ins.Generation,
				CleanedUp: true})
		}
	}
	for o := range instances.KeptOrphansOnHost(r, h.ID) {
		syncs = append(syncs, instances.InstanceSync{InstanceID: o.Guest.InstanceID, Kept: !o.Remove,
			CleanedUp: o.Remove})
	}
	_, err := commands.InstanceSync.Propose(context.Background(), w, &instances.InstanceSyncRequest{
		HostID: h.ID, Epoch: h.Epoch, Syncs: syncs, Now: w.now})
	require.NoError(w.t, err)
}

// backAll brings every lost host back.
func (w *world) backAll() {
	for _, id := range slices.Sorted(maps.Keys(w.hosts)) {
		if w.hosts[id].lost {
			w.back(string(id)[len("id-"):])
		}
	}
}

// belongs reports whether a guest of the instance may be on the host: the rule of Host.Reconcile.
func belongs(r state.Reader, ins *instances.Instance, h structs.HostID) bool {
	claimed := slices.ContainsFunc(slices.Collect(instances.Claims(r, ins.ID)), func(c *instances.Claim) bool {
		return c.HostID == h
	})
	if o := instances.GetOrphan(r, ins.ID, h); o != nil && (o.LeftByMove || o.Kept != nil) {
		return !o.Remove
	}
	return !ins.Deleted() && (ins.HostID == h || claimed)
}

// settle drives everything to its end.
func (w *world) settle() {
	for range 500 {
		w.now += structs.Time(time.Second)
		a, b := w.schedule(), w.work()
		if !a && !b {
			w.reconcile()
			return
		}
	}
	require.Fail(w.t, "operations do not come to an end")
}

// reconcile removes what does not belong on the hosts that are told to look, as their clients do.
func (w *world) reconcile() {
	r := w.Store.Snapshot()
	for id, h := range w.hosts {
		told := instances.GetHost(r, id)
		if h.lost || told == nil || told.Leftovers == h.looked {
			continue
		}
		h.looked = told.Leftovers
		for guest, generation := range h.guests {
			if ins := instances.GetInstance(r, guest); ins != nil && !belongs(r, ins, id) {
				require.LessOrEqual(w.t, generation, ins.Generation,
					"a client would keep the guest of %s as newer than the state", guest)
				delete(h.guests, guest)
			}
		}
	}
}

// check asserts what must hold whenever nothing runs: nothing is stuck, nothing is left behind,
// everything adds up.
func (w *world) check() {
	r := w.Store.Snapshot()
	used := map[structs.HostID]instances.Resources{}
	claims := map[structs.InstanceID][]structs.HostID{}
	for c := range instances.AllClaims(r) {
		used[c.HostID] = used[c.HostID].Add(c.Resources)
		claims[c.InstanceID] = append(claims[c.InstanceID], c.HostID)
	}
	for o := range instances.KeptOrphans(r) {
		used[o.HostID] = used[o.HostID].Add(o.Used)
	}
	for h := range instances.Hosts(r) {
		u := instances.GetHostUsage(r, h.ID)
		require.Equal(w.t, used[h.ID], u.Used, "usage of %s is the sum of its claims", h.Name)
		require.Zero(w.t, u.Building, "nothing builds on %s", h.Name)
		for id := range w.hosts[h.ID].guests {
			if ins := instances.GetInstance(r, id); !w.hosts[h.ID].lost && (ins == nil || !belongs(r, ins, h.ID)) {
				require.Fail(w.t, "left behind", "guest of %s on %s: %+v", id, h.Name, w.story(id))
			}
		}
	}
	for u := range instances.HostUsages(r) {
		require.NotNil(w.t, instances.GetHost(r, u.HostID), "usage of %s, which is no host", u.HostID)
	}
	live, cores := int64(0), int64(0)
	for ins := range instances.AllInstances(r) {
		if ins.Counts() {
			live++
			cores += w.coresOf(r, ins)
		}
		require.Empty(w.t, ins.OperationID, "%s: an operation still runs", ins.ID)
		require.Empty(w.t, ins.Task, "%s is stuck in task_state", ins.ID)
		require.NotEqual(w.t, instances.VMBuilding, ins.VM, "%s is stuck in BUILD", ins.ID)
		w.checkPlaces(r, ins, claims[ins.ID])
		if ins.VM == instances.VMError {
			require.NotNil(w.t, ins.Fault, "%s is in error and does not say why", ins.ID)
			require.NotEmpty(w.t, ins.Fault.Message)
		}
		delete(claims, ins.ID)
	}
	require.Empty(w.t, claims, "claims of instances that are gone")
	require.Equal(w.t, live, instances.GetQuotaUsage(r, "p").Instances)
	require.Equal(w.t, cores, instances.GetQuotaUsage(r, "p").Cores)
	for m := range instances.Migrations(r) {
		ins := instances.GetInstance(r, m.InstanceID)
		require.True(w.t, m.Status.Final() || m.Status == instances.MigrationFinished && ins.MigrationID == m.ID,
			"migration of %s is %s", m.InstanceID, m.Status)
	}
	for op := range instances.Operations(r) {
		require.True(w.t, op.Status.Final(), "%s %s is %s", op.Kind, op.ID, op.Status)
	}
	require.Empty(w.t, collect(instances.PendingEvaluations(r)))
}

// coresOf is what the instance takes of the quota.
func (w *world) coresOf(r state.Reader, ins *instances.Instance) int64 {
	n := ins.Flavor.VCPUs
	if ins.VM == instances.VMResized {
		m := instances.GetMigration(r, ins.MigrationID)
		n = max(m.OldFlavor.VCPUs, m.NewFlavor.VCPUs)
	}
	return int64(n)
}

// checkPlaces asserts where a settled instance is: it has a claim and its guest there and, only
// while it may yet be sent back, on the host that it left.
func (w *world) checkPlaces(r state.Reader, ins *instances.Instance, claims []structs.HostID) {
	var want []structs.HostID
	if ins.HostID != "" {
		want = append(want, ins.HostID)
	}
	if ins.VM == instances.VMResized {
		if m := instances.GetMigration(r, ins.MigrationID); m.SourceID != m.DestID {
			want = append(want, m.SourceID)
		}
	} else {
		require.Empty(w.t, ins.MigrationID, "%s is %s with a migration open", ins.ID, ins.VM)
	}
	require.ElementsMatch(w.t, want, claims, "%s is %s: claims where it is, and nowhere else", ins.ID, ins.VM)
	if ins.VM == instances.VMError || ins.VM == instances.VMShelvedOffloaded {
		return
	}
	for _, h := range want {
		if !w.hosts[h].lost {
			require.Contains(w.t, w.hosts[h].guests, ins.ID, "%s is %s", ins.ID, ins.VM)
		}
	}
}

func collect[T any](seq func(func(T) bool)) (out []T) {
	for v := range seq {
		out = append(out, v)
	}
	return out
}

// story is what the records say of an instance, for the message of a test that fails.
func (w *world) story(id structs.InstanceID) (lines []string) {
	r := w.Store.Snapshot()
	for op := range instances.OperationsOfInstance(r, id) {
		lines = append(lines, fmt.Sprintf("\n%s %s: source %s, dest %s, owner %s, lost %v, error %q", op.Kind,
			op.Status, op.SourceID, op.DestID, op.OwnerID, op.Lost, op.Error))
		for _, h := range op.History {
			lines = append(lines, fmt.Sprintf("\n   %s/%d undo=%v on %s: %q", h.Step, h.Attempt, h.Undo, h.HostID,
				h.Error))
		}
	}
	return lines
}
