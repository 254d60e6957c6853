package runner

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// scripted is a driver that records its calls. Tests can make a call block or fail.
type scripted struct {
	driver.Unsupported
	mu     sync.Mutex
	calls  []string
	fail   map[string]error
	hold   map[string]chan struct{} // the call blocks until the channel is closed or its context ends
	power  driver.PowerState
	notify chan string

	recovered *driver.InstanceSpec // of the last Recover
}

func newScripted() *scripted {
	return &scripted{fail: map[string]error{}, hold: map[string]chan struct{}{}, power: driver.PowerRunning,
		notify: make(chan string, 100)}
}

func (d *scripted) call(ctx context.Context, name string) error {
	d.mu.Lock()
	d.calls = append(d.calls, name)
	err, hold := d.fail[name], d.hold[name]
	d.mu.Unlock()
	d.notify <- name
	if hold != nil {
		select {
		case <-hold:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}

func (d *scripted) count(name string) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := 0
	for _, c := range d.calls {
		if c == name {
			n++
		}
	}
	return n
}

func (d *scripted) status(id string) *driver.InstanceStatus {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &driver.InstanceStatus{InstanceID: id, Power: d.power, Generation: 1}
}

func (d *scripted) Configure(context.Context, *driver.Configuration) error { return nil }
func (d *scripted) Capabilities(context.Context) (*driver.Capabilities, error) {
	return &driver.Capabilities{}, nil
}
func (d *scripted) Fingerprint(context.Context) (<-chan *driver.Fingerprint, error) { return nil, nil }
func (d *scripted) Events(context.Context) (<-chan *driver.Event, error)            { return nil, nil }
func (d *scripted) List(context.Context) ([]*driver.InstanceStatus, error)          { return nil, nil }
func (d *scripted) ConsoleOutput(context.Context, *driver.ConsoleOutputRequest) ([]byte, error) {
	return nil, nil
}

func (d *scripted) Create(ctx context.Context, s *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	return d.status(s.InstanceID), d.call(ctx, "create")
}

func (d *scripted) Destroy(ctx context.Context, _ *driver.DestroyRequest) error {
	return d.call(ctx, "destroy")
}
func (d *scripted) Start(ctx context.Context, _ *driver.InstanceRef) error {
	return d.call(ctx, "start")
}
func (d *scripted) Stop(ctx context.Context, _ *driver.StopRequest) error { return d.call(ctx, "stop") }
func (d *scripted) Reboot(ctx context.Context, _ *driver.RebootRequest) error {
	return d.call(ctx, "reboot")
}

func (d *scripted) Inspect(ctx context.Context, id string) (*driver.InstanceStatus, error) {
	return d.status(id), d.call(ctx, "inspect")
}

func (d *scripted) Recover(ctx context.Context, s *driver.InstanceSpec) (*driver.InstanceStatus, error) {
	d.mu.Lock()
	d.recovered = s
	d.mu.Unlock()
	return d.status(s.InstanceID), d.call(ctx, "recover")
}

type noImages struct{ err error }

func (n noImages) Get(context.Context, *images.Image, []string) (*driver.Image, func(), error) {
	return &driver.Image{Path: "/image"}, func() {}, n.err
}

func (n noImages) Restore(context.Context, string, *images.Image) error { return n.err }

// rig is a runner with a scripted driver; its reports arrive in channels.
type rig struct {
	t        *testing.T
	d        *scripted
	r        *Runner
	outcomes chan instances.Outcome
	syncs    chan instances.InstanceSync
	missing  chan struct{}
}

func newRig(t *testing.T, images ImageSource, builds int) *rig {
	g := &rig{t: t, d: newScripted(), outcomes: make(chan instances.Outcome, 100),
		syncs: make(chan instances.InstanceSync, 100), missing: make(chan struct{}, 100)}
	g.r = New(Config{Driver: g.d, Images: images, MaxBuilds: builds, Logger: hclog.NewNullLogger(),
		Report: func(o instances.Outcome) { g.outcomes <- o }, Sync: func(s instances.InstanceSync) { g.syncs <- s },
		Missing: func() { g.missing <- struct{}{} }})
	t.Cleanup(g.r.Close)
	return g
}

func next[T any](t *testing.T, ch <-chan T) T {
	t.Helper()
	select {
	case v := <-ch:
		return v
	case <-time.After(10 * time.Second):
		t.Fatal("no value received within 10 s")
		panic("unreachable")
	}
}

func work(id string, kind instances.OperationKind, step instances.StepName) instances.Work {
	return instances.Work{Instance: &instances.Instance{ID: structs.InstanceID(id), ImageID: "img", Generation: 1},
		Image: &images.Image{ID: "img"},
		Operation: &instances.Operation{ID: structs.OperationID("op-" + string(kind) + id),
			InstanceID: structs.InstanceID(id), Kind: kind, Progress: steps.Progress{
				Status: instances.OpRunning, Step: step, Attempt: 1, Generation: 1}}}
}

func (g *rig) until(call string) {
	g.t.Helper()
	for next(g.t, g.d.notify) != call {
	}
}

func TestBuildRunsItsSteps(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	w := work("a", instances.OpBuild, instances.StepImage)
	g.r.Do(w)
	require.Equal(t, instances.StepImage, next(t, g.outcomes).Step)
	o := next(t, g.outcomes)
	require.Equal(t, instances.StepSpawn, o.Step)
	require.Equal(t, instances.PowerRunning, o.Power)
	require.Empty(t, o.Error)
	// The same work again after its end, as if the report was lost: only the report is repeated.
	require.Eventually(t, func() bool { return !g.r.Busy("a") }, 5*time.Second, time.Millisecond)
	g.r.Do(w)
	require.Equal(t, instances.StepImage, next(t, g.outcomes).Step)
	require.Equal(t, instances.StepSpawn, next(t, g.outcomes).Step)
	require.Equal(t, 1, g.d.count("create"))
}

// A guest can power off while its agent restarts, so that the repeated build gets no event.
func TestGuestThatIsOffAfterItsBuildIsReported(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	g.d.power = driver.PowerShutdown
	g.r.Do(work("a", instances.OpBuild, instances.StepSpawn))
	require.Equal(t, instances.PowerShutdown, next(t, g.syncs).Power)
	require.Len(t, g.outcomes, 1, "the outcome comes first")
	require.Empty(t, next(t, g.outcomes).Error)
}

// The cluster refuses a report from an old epoch, and sends the work again in the new one.
func TestLostReportIsRepeatedWhileNextStepRuns(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	hold := make(chan struct{})
	g.d.hold["create"] = hold
	w := work("a", instances.OpBuild, instances.StepImage)
	g.r.Do(w)
	next(t, g.outcomes)
	g.until("create")
	g.r.Do(w)
	close(hold)
	require.Equal(t, instances.StepImage, next(t, g.outcomes).Step)
	require.Equal(t, instances.StepSpawn, next(t, g.outcomes).Step)
	require.Equal(t, 1, g.d.count("create"))
}

func TestNextStepCommittedWhileItRuns(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	hold := make(chan struct{})
	g.d.hold["create"] = hold
	g.r.Do(work("a", instances.OpBuild, instances.StepImage))
	next(t, g.outcomes)
	g.until("create")
	g.r.Do(work("a", instances.OpBuild, instances.StepSpawn)) // the image step's outcome was committed
	close(hold)
	require.Equal(t, instances.StepSpawn, next(t, g.outcomes).Step)
	require.Equal(t, 1, g.d.count("create"))
}

func TestDeleteCancelsBuild(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	g.d.hold["create"] = make(chan struct{}) // for ever
	g.r.Do(work("a", instances.OpBuild, instances.StepSpawn))
	g.until("create")
	g.r.Do(work("a", instances.OpDelete, instances.StepDestroy))
	o := next(t, g.outcomes)
	require.Equal(t, instances.StepDestroy, o.Step, "the cancelled build must not report an outcome")
	require.Equal(t, []string{"create", "destroy"}, g.d.calls)
}

func TestRetryWaitsForBackoff(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	g.d.fail["create"] = driver.Errorf(driver.KindUnavailable, "hypervisor is away")
	w := work("a", instances.OpBuild, instances.StepSpawn)
	g.r.Do(w)
	o := next(t, g.outcomes)
	require.True(t, o.Retryable)
	require.Equal(t, structs.KindUnavailable, o.ErrorKind)
	g.d.mu.Lock()
	delete(g.d.fail, "create")
	g.d.mu.Unlock()
	again := *w.Operation
	const pause = 20 * time.Millisecond
	again.Attempt, again.UpdatedAt, again.NotBefore = 2, 1, structs.Time(1).Add(pause) // by a clock far behind
	given := structs.TimeOf(time.Now())
	w.Operation = &again
	g.r.Do(w)
	o = next(t, g.outcomes)
	require.Equal(t, 2, o.Attempt)
	require.Empty(t, o.Error)
	require.False(t, o.StartedAt < given.Add(pause), "the retry began before the end of its backoff")
}

func TestErrorsKeepTheirKind(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err   error
		kind  structs.Kind
		retry bool
	}{
		{driver.Errorf(driver.KindInvalid, "bad"), structs.KindInvalid, false},
		{driver.Errorf(driver.KindConflict, "stale"), structs.KindConflict, false},
		{driver.Errorf(driver.KindExhausted, "full"), structs.KindNoCapacity, false},
		{driver.Errorf(driver.KindNotSupported, "no"), structs.KindNotSupported, false},
		{driver.Errorf(driver.KindUnavailable, "away"), structs.KindUnavailable, true},
		// The driver's Retryable field decides, whatever the kind.
		{driver.Errorf(driver.KindInternal, "oh"), structs.KindInternal, true},
		{fmt.Errorf("wrapped: %w", driver.Errorf(driver.KindTimeout, "slow")), structs.KindTimeout, true},
		{&driver.Error{Kind: driver.KindInternal, Message: "the disk is broken for good"}, structs.KindInternal, false},
		{&driver.Error{Kind: driver.KindUnavailable, Message: "closed for good"}, structs.KindUnavailable, false},
		{&driver.Error{Kind: driver.KindInternal, Message: "oh", Retryable: true}, structs.KindInternal, true},
		{fmt.Errorf("wrapped: %w", &driver.Error{Kind: driver.KindConflict, Message: "busy", Retryable: true}),
			structs.KindConflict, true},
		{fmt.Errorf("%w (%w)", driver.Errorf(driver.KindUnavailable, "does not run"), context.DeadlineExceeded),
			structs.KindTimeout, true},
		{context.DeadlineExceeded, structs.KindTimeout, true},
		{structs.Errorf(structs.KindUnavailable, "no server has the image"), structs.KindUnavailable, true},
		{errors.New("anything"), structs.KindInternal, true},
		{structs.Errorf(structs.KindNoCapacity, "disk full"), structs.KindNoCapacity, false},
	} {
		text, kind, retry := classify(c.err)
		require.Equal(t, c.kind, kind, "%v", c.err)
		require.Equal(t, c.retry, retry, "%v", c.err)
		require.NotEmpty(t, text)
	}
}

func TestImageFails(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{structs.Errorf(structs.KindUnavailable, "no server has it")}, 0)
	g.r.Do(work("a", instances.OpBuild, instances.StepImage))
	o := next(t, g.outcomes)
	require.Equal(t, instances.StepImage, o.Step)
	require.Equal(t, "no server has it", o.Error)
	require.Zero(t, g.d.count("create"))
	gone := work("b", instances.OpBuild, instances.StepImage)
	gone.Image = nil
	g.r.Do(gone)
	o = next(t, g.outcomes)
	require.Equal(t, structs.KindInvalid, o.ErrorKind)
	require.Contains(t, o.Error, "was deleted")
}

func TestStartRecoversLostDefinition(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	g.d.fail["start"] = driver.Errorf(driver.KindNotFound, "no such guest")
	g.r.Do(work("a", instances.OpStart, instances.StepStart))
	o := next(t, g.outcomes)
	require.NotEmpty(t, o.Error)
	next(t, g.syncs) // the guest is inspected after the failure
	g.d.mu.Lock()
	defer g.d.mu.Unlock()
	require.Equal(t, []string{"start", "recover", "start", "inspect"}, g.d.calls)
}

// An event makes the runner inspect the guest: at once, or after the task that is running.
func TestEventInspectsGuest(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	g.d.mu.Lock()
	g.d.power = driver.PowerShutdown
	g.d.mu.Unlock()
	g.r.Event(&driver.Event{InstanceID: "a", Type: driver.EventStopped})
	require.Equal(t, instances.PowerShutdown, next(t, g.syncs).Power)

	hold := make(chan struct{})
	g.d.hold["stop"] = hold
	g.r.Do(work("a", instances.OpStop, instances.StepStop))
	g.until("stop")
	g.r.Event(&driver.Event{InstanceID: "a", Type: driver.EventStopped})
	require.Equal(t, 1, g.d.count("inspect"), "the guest must not be inspected while the stop is running")
	close(hold)
	next(t, g.outcomes)
	next(t, g.syncs)
	require.Equal(t, 2, g.d.count("inspect"))
}

func TestMaxBuilds(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 2)
	hold := make(chan struct{})
	g.d.hold["create"] = hold
	for i := range 5 {
		g.r.Do(work(fmt.Sprint(i), instances.OpBuild, instances.StepSpawn))
	}
	g.until("create")
	g.until("create")
	g.r.Do(work("x", instances.OpDelete, instances.StepDestroy)) // only builds wait for a slot
	require.Equal(t, instances.StepDestroy, next(t, g.outcomes).Step)
	require.Equal(t, 2, g.d.count("create"))
	close(hold)
	for range 5 {
		require.Equal(t, instances.StepSpawn, next(t, g.outcomes).Step)
	}
}

func TestForget(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	g.r.Do(work("a", instances.OpDelete, instances.StepDestroy))
	next(t, g.outcomes)
	require.Eventually(t, func() bool { return !g.r.Busy("a") }, 5*time.Second, time.Millisecond)
	g.r.Forget("a")
	g.r.mu.Lock()
	defer g.r.mu.Unlock()
	require.Empty(t, g.r.instances)
}

// If a step's deadline passes while the driver hangs, the call is cancelled, the attempt is
// reported as a retryable timeout, and nothing keeps running. Time is simulated.
func TestDeadlineCancelsHangingDriver(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind  instances.OperationKind
		step  instances.StepName
		call  string
		after time.Duration
	}{
		{instances.OpBuild, instances.StepSpawn, "create", 5 * time.Minute},
		{instances.OpStart, instances.StepStart, "start", 2 * time.Minute},
		// the time for the guest's shutdown is added to the step's deadline
		{instances.OpStop, instances.StepStop, "stop", time.Minute + operation.DefaultStopTimeout},
		{instances.OpSoftReboot, instances.StepReboot, "reboot", 2*time.Minute + operation.DefaultStopTimeout},
		{instances.OpDelete, instances.StepDestroy, "destroy", 2 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newRig(t, noImages{}, 0)
			g.d.hold[c.call] = make(chan struct{})
			begun := time.Now()
			w := work("a", c.kind, c.step)
			g.r.Do(w)
			o := <-g.outcomes
			require.Equal(t, c.after, time.Since(begun), "%s", c.kind)
			require.Equal(t, structs.KindTimeout, o.ErrorKind)
			require.True(t, o.Retryable)
			require.NotEmpty(t, o.Error)
			g.d.mu.Lock()
			g.d.hold = map[string]chan struct{}{}
			g.d.mu.Unlock()
			again := *w.Operation
			again.Attempt, again.UpdatedAt, again.NotBefore = 2, 1, structs.Time(1).Add(time.Second)
			w.Operation = &again
			g.r.Do(w)
			require.Empty(t, (<-g.outcomes).Error)
			require.Equal(t, c.after+time.Second, time.Since(begun))
			synctest.Wait()
			require.False(t, g.r.Busy("a"))
		})
	}
}

// A build's deadline begins when the build gets a slot.
func TestWaitingForSlotDoesNotCountForDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newRig(t, noImages{}, 1)
		hold := make(chan struct{})
		g.d.hold["create"] = hold
		g.r.Do(work("a", instances.OpBuild, instances.StepSpawn))
		g.until("create")
		g.r.Do(work("b", instances.OpBuild, instances.StepSpawn))
		time.AfterFunc(4*time.Minute, func() { close(hold) })
		for range 2 {
			require.Empty(t, (<-g.outcomes).Error)
		}
	})
}

// Abandon cancels the given task without a report, and leaves a newer task alone.
func TestAbandon(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	g.d.hold["stop"] = make(chan struct{}) // for ever
	g.r.Do(work("a", instances.OpStop, instances.StepStop))
	g.until("stop")
	tasks := g.r.Tasks()
	require.Len(t, tasks, 1)
	require.EqualValues(t, 1, tasks["a"].Generation())
	require.NoError(t, g.r.Abandon(t.Context(), tasks["a"]))
	require.Equal(t, instances.PowerRunning, next(t, g.syncs).Power,
		"the guest must be inspected, because the cancelled stop may have had an effect")
	require.Empty(t, g.outcomes)
	require.Empty(t, g.r.Tasks())

	hold := make(chan struct{})
	g.d.mu.Lock()
	g.d.hold["start"] = hold
	g.d.mu.Unlock()
	g.r.Do(work("a", instances.OpStart, instances.StepStart))
	g.until("start")
	require.NoError(t, g.r.Abandon(t.Context(), tasks["a"]), "the old task has ended")
	require.NoError(t, g.r.Abandon(t.Context(), nil))
	close(hold)
	require.Empty(t, next(t, g.outcomes).Error)
}

// The runner reports a guest that has disappeared, unless the runner removed it.
func TestMissingGuestIsReported(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	g.d.fail["inspect"] = driver.Errorf(driver.KindNotFound, "no such guest")
	g.r.Do(work("a", instances.OpDelete, instances.StepDestroy))
	next(t, g.outcomes)
	require.Eventually(t, func() bool { return !g.r.Busy("a") }, 5*time.Second, time.Millisecond)
	require.NoError(t, g.r.Look(t.Context(), "a"))
	require.Empty(t, g.missing)
	require.NoError(t, g.r.Look(t.Context(), "b"))
	require.Len(t, g.missing, 1)
	g.r.Event(&driver.Event{InstanceID: "b", Type: driver.EventRemoved})
	next(t, g.missing)
	next(t, g.missing)
	require.Empty(t, g.syncs)
}

// Look discards a state that it read before a task changed the guest.
func TestLookDiscardsOldState(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	hold := make(chan struct{})
	g.d.hold["inspect"] = hold
	looked := make(chan error, 1)
	go func() { looked <- g.r.Look(context.Background(), "a") }()
	g.until("inspect") // the driver has read the state already
	g.r.Do(work("a", instances.OpStop, instances.StepStop))
	require.Equal(t, instances.StepStop, next(t, g.outcomes).Step)
	require.Eventually(t, func() bool { return !g.r.Busy("a") }, 5*time.Second, time.Millisecond)
	close(hold)
	require.NoError(t, next(t, looked))
	require.Empty(t, g.syncs)
}

// Events that arrive during Close neither panic nor start goroutines that outlive it.
func TestEventsWhileClosing(t *testing.T) {
	t.Parallel()
	for range 50 {
		g := newRig(t, noImages{}, 0)
		g.d.notify = make(chan string, 10000)
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for range 20 {
					g.r.Event(&driver.Event{InstanceID: "a", Type: driver.EventStopped})
				}
			})
		}
		g.r.Close()
		seen := g.d.count("inspect")
		wg.Wait()
		require.Equal(t, seen, g.d.count("inspect"), "a guest was inspected after Close")
	}
}

// The cluster's state keeps the text of errors, so long texts are shortened.
func TestLongErrorsAreShortened(t *testing.T) {
	t.Parallel()
	text, _, _ := classify(driver.Errorf(driver.KindInternal, "qemu says: %s: the end", strings.Repeat("é", 10000)))
	require.LessOrEqual(t, len(text), maxErrorText+10)
	require.True(t, utf8.ValidString(text))
	require.Contains(t, text, "qemu says: ")
	require.Contains(t, text, ": the end")
}

func TestTranslateDeadline(t *testing.T) {
	t.Parallel()
	require.True(t, structs.IsKind(Translate(fmt.Errorf("x: %w", context.DeadlineExceeded)), structs.KindTimeout))
	require.True(t, structs.IsKind(Translate(driver.Errorf(driver.KindNotFound, "no such")), structs.KindNotFound))
}

// overlaid is a driver whose guests' disks have a backing file.
type overlaid struct {
	*scripted
	base string
}

func (d overlaid) BackingFiles(_ context.Context, id string) ([]string, error) {
	return []string{d.base + id}, nil
}

// restorer records the files that it is asked to restore.
type restorer struct {
	noImages
	files chan string
}

func (r restorer) Restore(_ context.Context, path string, img *images.Image) error {
	r.files <- path + " of " + string(img.ID)
	return r.err
}

// A start and a reboot first restore a missing base image, and fail without it.
func TestStartRestoresBaseImage(t *testing.T) {
	t.Parallel()
	for kind, step := range map[instances.OperationKind]instances.StepName{
		instances.OpStart: instances.StepStart, instances.OpHardReboot: instances.StepReboot} {
		for _, failure := range []error{nil, structs.Errorf(structs.KindNotFound, "the image is gone")} {
			images := restorer{noImages{failure}, make(chan string, 10)}
			g := newRig(t, images, 0)
			g.r.cfg.Driver = overlaid{g.d, "/images/"}
			g.r.Do(work("a", kind, step))
			o := next(t, g.outcomes)
			require.Equal(t, "/images/a of img", next(t, images.files))
			require.Equal(t, step, o.Step)
			if failure == nil {
				require.Empty(t, o.Error)
				continue
			}
			require.Equal(t, "restore the base image img of the instance: the image is gone", o.Error)
			require.Zero(t, g.d.count("start")+g.d.count("reboot"))
		}
	}
}

// Recover passes the image to the driver, which may need it to define the guest again.
func TestRecoverPassesImage(t *testing.T) {
	t.Parallel()
	g := newRig(t, noImages{}, 0)
	g.d.fail["start"] = driver.ErrNotFound
	g.r.Do(work("a", instances.OpStart, instances.StepStart))
	next(t, g.outcomes)
	require.Equal(t, 1, g.d.count("recover"))
	require.Equal(t, &driver.Image{Path: "/image"}, g.d.recovered.Image)
}

// A restored state has an instance on a host that its guest has left at a higher generation.
func TestOutdatedDeleteSucceedsOnlyWithoutGuest(t *testing.T) {
	t.Parallel()
	for _, inspected := range []error{nil, driver.ErrNotFound} {
		g := newRig(t, noImages{}, 0)
		g.d.fail["destroy"], g.d.fail["inspect"] = driver.Errorf(driver.KindConflict, "stale"), inspected
		g.r.Do(work("a", instances.OpDelete, instances.StepDestroy))
		require.Equal(t, inspected != nil, next(t, g.outcomes).Error == "")
	}
}

func TestSoftDeleteAcceptsMissingGuestUnlessItDestroysAnother(t *testing.T) {
	t.Parallel()
	for _, other := range []structs.HostID{"", "source"} {
		g := newRig(t, noImages{}, 0)
		g.d.fail["stop"] = driver.ErrNotFound
		w := work("a", instances.OpSoftDelete, instances.StepPowerOff)
		w.Operation.SourceID = other
		g.r.Do(w)
		require.Equal(t, other == "", next(t, g.outcomes).Error == "")
	}
}

func TestOldBuildsAreForgotten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newRig(t, noImages{}, 0)
		do := func(w instances.Work) {
			g.r.Do(w)
			synctest.Wait()
		}
		do(work("idle", instances.OpBuild, instances.StepImage))
		do(work("stopped", instances.OpBuild, instances.StepImage))
		require.Len(t, g.r.instances, 2)
		time.Sleep(2 * rememberBuilt)
		do(work("stopped", instances.OpStop, instances.StepStop))
		do(work("new", instances.OpBuild, instances.StepImage))
		require.Len(t, g.r.instances, 2)
		require.Nil(t, g.r.instances["idle"])
	})
}
