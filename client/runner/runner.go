// Package runner executes the host steps of instance operations on one host, one operation per
// instance at a time. It also reports changes that guests made themselves, such as a shutdown.
//
// The runner stores nothing on disk. The cluster's state has the open operations, the hypervisor
// has the guests, and every step is idempotent by operation id. After a restart the cluster sends
// the open operations again.
package runner

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/client/backup"
	"github.com/kilonova-cloud/kilonova/client/notes"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Config is what a runner needs.
type Config struct {
	Driver driver.Driver
	Images ImageSource
	// Upload uploads the file at path as the data of an image. virtualSize is in bytes.
	Upload func(ctx context.Context, image structs.ImageID, format, path string, virtualSize int64) error
	// Scratch is the directory for snapshots and for disks in transit.
	Scratch string
	// HardwareNotes is the directory in which the host notes the hardware of its guests; "" is none.
	HardwareNotes string
	// Fetch creates dir and copies the disks into it that the host at the RPC address addr has
	// exported.
	Fetch func(ctx context.Context, addr string, req instances.DisksRequest, dir string) error
	// Connect connects the interfaces of an instance to their networks before a step. It returns
	// the ports that are connected, and may replace w.Interfaces. nil connects nothing.
	Connect func(ctx context.Context, w *instances.Work, step instances.StepName) ([]networks.PortReport, error)
	// Disconnect removes what Connect made for interfaces of an external Network service, after the
	// guest has lost them.
	Disconnect func(ctx context.Context, id structs.InstanceID, gone []instances.Interface) error
	// Volumes connects the volumes of guests. It may be nil if no guest has one.
	Volumes Volumes
	// Backups moves the disks of guests to a target of backups, and back.
	Backups *backup.Mover
	// ConfigDrives has the config drives of the host. nil creates none.
	ConfigDrives ConfigDrives
	// InterfacesFile returns driver.InstanceSpec.InterfacesFile, for a driver that wants it.
	InterfacesFile func(ctx context.Context, id structs.InstanceID) ([]byte, error)
	// SecretKey decrypts the passwords in operations.
	SecretKey nomadlike.SecretKey
	// Admit is called before a step, with the term that DoInTerm received. The step is cancelled when
	// the returned context ends. nil admits every step.
	Admit func(ctx context.Context, id structs.InstanceID, step instances.StepName,
		term uint64) (context.Context, error)
	// AwaitDriver is called before a retry. It returns when the driver is healthy, or has had time to
	// become so. nil does not wait.
	AwaitDriver func(ctx context.Context)
	// TrustPeers is called before a live migration, and lets the hypervisor trust the other host. It may be nil.
	TrustPeers func(ctx context.Context)
	// Report receives the outcome of each step. It must not block.
	Report func(instances.Outcome)
	// ReportSoon, if set, replaces Report for a step that another one follows at once. It may wait a short
	// time for the next outcome.
	ReportSoon func(instances.Outcome)
	// Sync receives the present state of a guest that changed without an operation. It must not
	// block: the runner calls it with its lock held.
	Sync func(instances.InstanceSync)
	// Missing is called when a guest has disappeared that this runner did not remove. It must not
	// block.
	Missing func()
	// MaxBuilds limits how many builds run at once; others wait. 0 is 10, the default of Nova's
	// max_concurrent_builds.
	MaxBuilds int
	Logger    hclog.Logger
}

// ImageSource fetches images into the host's cache.
type ImageSource interface {
	// Get returns the image as a file in one of the formats, or nil if the driver needs no file.
	// The file stays in the cache at least until the caller calls release.
	Get(ctx context.Context, img *images.Image, formats []string) (file *driver.Image, release func(), err error)
	// Restore fetches a file again that Get returned earlier, if it is missing. img is the image of
	// the present operation: it may be nil or differ from the file's image.
	Restore(ctx context.Context, path string, img *images.Image) error
}

// Runner runs one host's instances.
type Runner struct {
	hasTopology atomic.Bool
	hardware    *notes.Folder

	cfg    Config
	builds chan struct{}
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	switches SwitchPorts // nil on a host with taps

	mu       sync.Mutex
	caps     *driver.Capabilities
	progress map[structs.InstanceID]*instances.MigrationProgress // of live migrations
	// deleted has the instances that this runner removed, oldest first. Their entries in instances
	// are kept for the newest rememberDeleted ones.
	deleted []structs.InstanceID
	// built has the builds that have ended, oldest first; see rememberBuilt.
	built []builtInstance
	// instances has an entry for each instance with a running or a finished task. The outcomes of a
	// finished task are reported again if the cluster sends the same work again.
	instances map[structs.InstanceID]*instance
}

// instance is one instance's queue. Its fields are guarded by Runner.mu.
type instance struct {
	next    *instances.Work // begins after current has ended; newer work replaces it
	current *task           // nil if no task is running
	last    *task           // ended last; see Runner.instances
	inspect bool            // inspect the guest after current has ended, because it may have changed
	term    uint64          // of the lease in which the newest work was received
}

// task is one run of consecutive host steps.
type task struct {
	key      key
	work     instances.Work
	cancel   context.CancelFunc
	done     chan struct{} // closed when the task has ended
	resent   chan struct{} // capacity 1; the cluster has sent the work again
	outcomes []instances.Outcome
	replaced bool // cancelled by a newer operation or by Abandon: its outcomes are discarded
	removes  bool // the task removes the guest from this host
	yields   bool // the task leaves the guest as it is, and may take hours

	signals  chan instances.MigrationSignal // sent to the operation while this task runs
	signaled instances.MigrationSignal      // the last signal
}

// key identifies one attempt at a step.
type key struct {
	op         structs.OperationID
	step       instances.StepName
	attempt    int
	undo       bool
	generation uint64
}

func keyOf(op *instances.Operation) key {
	return key{op.ID, op.Step, op.Attempt, op.Status == instances.OpUndoing, op.Generation}
}

// New returns a runner. The caller must call Close.
func New(cfg Config) *Runner {
	if cfg.MaxBuilds <= 0 {
		cfg.MaxBuilds = 10
	}
	r := &Runner{cfg: cfg, builds: make(chan struct{}, cfg.MaxBuilds), instances: map[structs.InstanceID]*instance{},
		progress: map[structs.InstanceID]*instances.MigrationProgress{}, caps: &driver.Capabilities{}}
	r.hardware = notes.Open(cfg.HardwareNotes)
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// SetCapabilities takes the capabilities of the driver, which must not change afterwards. The client
// calls it as soon as they are known.
func (r *Runner) SetCapabilities(caps *driver.Capabilities) {
	r.mu.Lock()
	r.caps = caps
	r.mu.Unlock()
}

func (r *Runner) capabilities() *driver.Capabilities {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.caps
}

// Close cancels the running tasks and waits until they have ended. Guests keep running. The cluster
// sends unfinished operations again after the next registration.
func (r *Runner) Close() {
	r.mu.Lock() // goroutines start only with the lock held and a live context, so none starts after this
	r.cancel()
	r.mu.Unlock()
	r.wg.Wait()
	r.hardware.Close()
}

// Do begins an operation at its present step, which is this host's, and returns at once. It ignores
// work that is already running and reports again the outcomes of work that is done. A newer
// operation on the instance cancels the running one.
func (r *Runner) Do(w instances.Work) { r.DoInTerm(w, 0) }

// DoInTerm is Do for work that was received in a term of the host's lease; see Config.Admit.
func (r *Runner) DoInTerm(w instances.Work, term uint64) {
	k := keyOf(w.Operation)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ctx.Err() != nil {
		return
	}
	in := r.instances[w.Instance.ID]
	if in == nil {
		in = &instance{}
		r.instances[w.Instance.ID] = in
	}
	if in.current != nil && in.current.covers(k) {
		in.current.reportAgain(k, r.cfg.Report) // the report of a finished step may have been refused
		in.current.signal(w.Operation.Signal)
		in.term = term
		select {
		case in.current.resent <- struct{}{}:
		default:
		}
		return
	}
	if in.last != nil && in.last.reportAgain(k, r.cfg.Report) {
		return
	}
	in.next, in.term = &w, term
	if in.current != nil {
		in.current.replaced = true
		in.current.cancel()
		return
	}
	r.startNext(w.Instance.ID, in)
}

// signal sends a new signal of the operation to the running step. The caller holds Runner.mu.
func (t *task) signal(s instances.MigrationSignal) {
	if s == t.signaled {
		return
	}
	t.signaled = s
	select {
	case t.signals <- s:
	default: // the channel holds more than all existing signals
	}
}

// covers reports whether the running task includes the attempt k: now, or as a following step.
func (t *task) covers(k key) bool {
	if t.replaced || t.key.op != k.op || t.key.undo != k.undo || t.key.generation != k.generation {
		return false
	}
	if t.key == k {
		return true
	}
	if k.attempt != 1 {
		return false
	}
	for _, s := range operation.Run(t.work.Operation)[1:] {
		if s.Name == k.step {
			return true
		}
	}
	return false
}

// reportAgain reports the outcomes of the attempt k and of the following steps again. It returns
// false if this task did not make the attempt.
func (t *task) reportAgain(k key, report func(instances.Outcome)) bool {
	for i, o := range t.outcomes {
		if o.OperationID == k.op && o.Step == k.step && o.Attempt == k.attempt && o.Undo == k.undo &&
			o.Generation == k.generation {
			for _, o := range t.outcomes[i:] {
				report(o)
			}
			return true
		}
	}
	return false
}

// startNext starts a task for in.next. The caller holds Runner.mu.
func (r *Runner) startNext(id structs.InstanceID, in *instance) {
	w := *in.next
	in.next = nil
	ctx, cancel := context.WithCancel(r.ctx)
	t := &task{key: keyOf(w.Operation), work: w, cancel: cancel, done: make(chan struct{}),
		signals:  make(chan instances.MigrationSignal, 4),
		resent:   make(chan struct{}, 1),
		signaled: w.Operation.Signal}
	t.removes, t.yields = operation.Removes(w.Operation), w.Operation.Kind.Yields()
	in.current = t
	r.wg.Go(func() {
		defer cancel()
		defer close(t.done)
		r.run(ctx, t)
		r.ended(id, in, t)
	})
}

// rememberDeleted is the number of deleted instances whose outcomes are kept, in case a report was
// lost and the cluster sends the deletion again.
const rememberDeleted = 1024

// rememberBuilt is how long the outcomes of a build are kept at least. Most instances have no further
// operation for long. A build that the cluster sends later runs again, as after a restart.
const rememberBuilt = time.Minute

type builtInstance struct {
	id   structs.InstanceID
	task *task
	at   time.Time
}

// forgetOldBuilds records a build that has ended, and forgets old ones. The caller holds Runner.mu.
func (r *Runner) forgetOldBuilds(id structs.InstanceID, t *task) {
	for len(r.built) > 0 && time.Since(r.built[0].at) > rememberBuilt {
		if old := r.built[0]; r.instances[old.id] != nil && r.instances[old.id].last == old.task {
			r.forget(old.id)
		}
		r.built[0], r.built = builtInstance{}, r.built[1:]
	}
	r.built = append(r.built, builtInstance{id, t, time.Now()})
}

// ended records the end of a task and starts the next one, or inspects the guest if it may have
// changed.
func (r *Runner) ended(id structs.InstanceID, in *instance, t *task) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t.removes {
		r.deleted = append(r.deleted, id)
		if len(r.deleted) > rememberDeleted {
			r.forget(r.deleted[0])
			r.deleted = r.deleted[1:]
		}
	}
	in.current, in.last = nil, t
	if operation.Creates(t.work.Operation.Kind) && !t.removes {
		r.forgetOldBuilds(id, t)
	}
	if t.uncertain() {
		in.inspect = true
	}
	t.work = instances.Work{} // free the memory: only the outcomes are needed from now on
	if r.ctx.Err() != nil {
		return
	}
	if in.next != nil {
		r.startNext(id, in)
		return
	}
	if in.inspect {
		in.inspect = false
		r.inspectSoon(id)
	}
}

// uncertain reports whether the guest may be in another state than the task's outcomes say, because
// a step failed or was cancelled. The cluster also takes a built guest to be running, although it may
// have powered off without an event for this process.
func (t *task) uncertain() bool {
	if t.removes {
		return false
	}
	if operation.Creates(t.work.Operation.Kind) {
		return slices.ContainsFunc(t.outcomes, func(o instances.Outcome) bool {
			return o.Error == "" && o.Power != instances.PowerNoState && o.Power != instances.PowerRunning
		})
	}
	return t.replaced || len(t.outcomes) == 0 || t.outcomes[len(t.outcomes)-1].Error != ""
}

// Forget removes the outcomes of an instance that is no longer on this host. It does nothing while
// a task is running.
func (r *Runner) Forget(id structs.InstanceID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.forget(id)
}

// forget is Forget for callers that hold Runner.mu.
func (r *Runner) forget(id structs.InstanceID) {
	if in := r.instances[id]; in != nil && in.current == nil && in.next == nil {
		delete(r.instances, id)
	}
}

// Busy reports whether a task is running on the instance.
func (r *Runner) Busy(id structs.InstanceID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	in := r.instances[id]
	return in != nil && in.current != nil
}

// Task identifies a running task for Abandon.
type Task struct {
	id structs.InstanceID
	t  *task
}

// Generation returns the generation of the task's operation; 0 for a nil task.
func (t *Task) Generation() uint64 {
	if t == nil {
		return 0
	}
	return t.t.key.generation
}

// Tasks returns the running tasks by instance.
func (r *Runner) Tasks() map[structs.InstanceID]*Task {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[structs.InstanceID]*Task{}
	for id, in := range r.instances {
		if in.current != nil {
			all[id] = &Task{id, in.current}
		}
	}
	return all
}

// Abandon cancels a task whose result is no longer needed, and returns when the task has ended. It
// does not report the result.
func (r *Runner) Abandon(ctx context.Context, t *Task) error {
	if t == nil {
		return nil
	}
	r.mu.Lock()
	if in := r.instances[t.id]; in != nil && in.current == t.t {
		t.t.replaced = true
		t.t.cancel()
	}
	r.mu.Unlock()
	select {
	case <-t.t.done:
		return nil
	case <-ctx.Done():
		return structs.Errorf(structs.KindTimeout, "the driver did not return from its cancelled call for instance %s",
			t.id)
	}
}

// Event handles a driver's event about a guest by inspecting the guest. While a task is running,
// the task most likely caused the event, so the runner waits for its end first.
func (r *Runner) Event(e *driver.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inspectSoon(structs.InstanceID(e.InstanceID))
}

// inspectSoon inspects the guest in a new goroutine, or after the running task. The caller holds
// Runner.mu.
func (r *Runner) inspectSoon(id structs.InstanceID) {
	if in := r.instances[id]; in != nil && in.changing() {
		in.inspect = true
		return
	}
	if r.ctx.Err() != nil {
		return
	}
	r.wg.Go(func() {
		ctx, cancel := context.WithTimeout(r.ctx, 30*time.Second)
		defer cancel()
		if err := r.Look(ctx, id); err != nil && ctx.Err() == nil {
			// The next reconciliation inspects every guest.
			r.cfg.Logger.Warn("guest not inspected after its event", "instance_id", id, "error", err)
		}
	})
}

// Look asks the driver for a guest's state and reports it to Config.Sync or Config.Missing. While a
// task is running on the instance, Look returns at once, and the guest is inspected afterwards.
func (r *Runner) Look(ctx context.Context, id structs.InstanceID) error {
	r.mu.Lock()
	last, busy := r.newest(id)
	r.mu.Unlock()
	if busy {
		return nil
	}
	st, err := r.cfg.Driver.Inspect(ctx, string(id))
	r.mu.Lock()
	defer r.mu.Unlock()
	if now, busy := r.newest(id); busy || now != last {
		if now == nil && !busy { // it was only forgotten
			r.inspectSoon(id)
		}
		return nil // a task ran meanwhile: the state may be from before it
	}
	if errors.Is(err, driver.ErrNotFound) {
		if last == nil || !last.removes {
			r.cfg.Missing()
		}
		return nil
	}
	if err != nil {
		return err
	}
	if st.Power == driver.PowerPaused && st.Reason != "" || st.Power == driver.PowerCrashed {
		r.cfg.Logger.Warn("guest does not run", "instance_id", id, "reason", st.Reason)
	}
	// With the lock held, so that an operation that begins now reports its outcome after this
	// state.
	r.cfg.Sync(instances.InstanceSync{InstanceID: id, Generation: st.Generation, Power: instances.PowerState(st.Power),
		Reason: st.Reason, Machine: r.MachineOf(st)})
	return nil
}

// newest returns the task that ended last, and whether one is running. If one is, the guest is
// inspected after its end. The caller holds Runner.mu.
func (r *Runner) newest(id structs.InstanceID) (last *task, busy bool) {
	in := r.instances[id]
	if in == nil {
		return nil, false
	}
	if in.changing() {
		in.inspect = true
	}
	return in.last, in.changing()
}

// changing reports whether a task runs or waits that may change the guest. The caller holds Runner.mu.
func (in *instance) changing() bool {
	return in.current != nil && (!in.current.yields || in.next != nil)
}

// run executes the task's steps until one fails. It first waits for the backoff of a retry, and for
// a free slot if the operation counts as a build.
func (r *Runner) run(ctx context.Context, t *task) {
	op := t.work.Operation
	if wait := operation.Pause(op); wait > 0 {
		timer := time.NewTimer(wait)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
	}
	if t := operation.Of(op.Kind); t != nil && t.Builds && op.Status == instances.OpRunning {
		select {
		case r.builds <- struct{}{}:
			defer func() { <-r.builds }()
		case <-ctx.Done():
			return
		}
	}
	job := &job{r: r, work: t.work, signals: t.signals}
	defer job.done()
	steps := operation.Run(op)
	for i, s := range steps {
		attempt := 1
		if i == 0 {
			attempt = op.Attempt
		}
		o := r.attemptWithLease(ctx, t, job, s, attempt)
		r.mu.Lock()
		discard := t.replaced || ctx.Err() != nil
		if !discard {
			t.outcomes = append(t.outcomes, o)
		}
		r.mu.Unlock()
		if discard {
			return
		}
		if o.Error == "" && !o.Done && i < len(steps)-1 && r.cfg.ReportSoon != nil {
			r.cfg.ReportSoon(o)
			continue
		}
		r.cfg.Report(o)
		if o.Error != "" {
			return
		}
	}
}

// attempt executes one step within its deadline, which begins now: waiting for a free build slot
// does not count.
func (r *Runner) attempt(ctx context.Context, j *job, s operation.Step, attempt int) instances.Outcome {
	op := j.work.Operation
	o := instances.Outcome{OperationID: op.ID, Step: s.Name, Attempt: attempt, Undo: op.Status == instances.OpUndoing,
		Generation: op.Generation,
		StartedAt:  structs.TimeOf(time.Now())}
	sctx, cancel := context.WithTimeout(ctx, operation.Limit(op, s))
	defer cancel()
	j.data, j.completed, j.ports, j.events, j.machine = nil, false, nil, nil, nil
	if attempt > 1 && r.cfg.AwaitDriver != nil {
		r.cfg.AwaitDriver(sctx)
	}
	power, err := j.doAdmitted(sctx, s.Name)
	o.FinishedAt, o.Power, o.Data, o.Done = structs.TimeOf(time.Now()), power, j.data, j.completed
	o.Ports, o.VIFEvents, o.Machine = j.ports, j.events, j.machine
	if err != nil {
		o.Error, o.ErrorKind, o.Retryable = classify(err)
		if ctx.Err() != nil || j.interrupted { // the outcome is discarded
			return o
		}
		r.cfg.Logger.Warn("step failed", "operation_id", op.ID, "instance_id", op.InstanceID, "step", s.Name,
			"attempt", attempt, "error", err)
	}
	return o
}
