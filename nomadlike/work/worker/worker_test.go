package worker

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
)

const lease = 15 * time.Second

// cluster is a state machine that several servers share.
type cluster struct {
	mu sync.Mutex
	*fsmtest.Machine
}

// server is a server of the cluster. After cutOff, its proposals fail and its state does not
// change.
type server struct {
	*cluster
	id  structs.ServerID
	cut atomic.Pointer[state.Store]
}

func (s *server) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	if s.cut.Load() != nil {
		return 0, nil, structs.Errorf(structs.KindUnavailable, "no leader")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Machine.Propose(ctx, typ, body)
}

func (s *server) Stale() state.Reader {
	if old := s.cut.Load(); old != nil {
		return old.Snapshot()
	}
	return s.Store.Snapshot()
}

func (s *server) cutOff(t *testing.T) {
	old := state.NewStore()
	require.NoError(t, old.Restore(bytes.NewReader(s.Bytes(t))))
	s.cut.Store(old)
}

// run starts a worker that executes imports with f until stop is called.
func (c *cluster) run(id structs.ServerID, f Func) (s *server, stop func()) {
	s = &server{cluster: c, id: id}
	w := New(Options{Lease: lease})
	w.Handle(images.ImportTask, map[steps.Name]Func{images.StepImport: f})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); w.Run(ctx, s, id) }()
	return s, func() { cancel(); <-done }
}

// newCluster returns a cluster with one open import, which server "a" should begin.
func newCluster(t *testing.T) *cluster {
	c := &cluster{Machine: fsmtest.New()}
	require.NoError(t, fsmtest.Propose(c.Machine, images.ImageTaskCreate, &images.ImageTaskCreateRequest{
		Task: images.ImageTask{ID: "t", Status: images.ImageTaskPending, ServerID: "a"}}))
	return c
}

func (c *cluster) task() *images.ImageTask { return images.GetImageTask(c.Store.Snapshot(), "t") }

// finish returns a step function that succeeds.
func (c *cluster) finish(t *testing.T) Func {
	return func(ctx context.Context, _ *tasks.Task) error {
		_, err := images.ImageTaskWrite.Propose(ctx, &server{cluster: c}, &images.ImageTaskWriteRequest{ID: "t",
			Attempt: c.task().Attempt, Status: images.ImageTaskSuccess})
		require.NoError(t, err)
		return nil
	}
}

func block(ctx context.Context, _ *tasks.Task) error { <-ctx.Done(); return ctx.Err() }

// A step that takes longer than a lease is executed only once, by the server that received the
// request.
func TestLongStepRunsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		var calls atomic.Int32
		for _, id := range []structs.ServerID{"a", "b", "c"} {
			_, stop := c.run(id, func(ctx context.Context, task *tasks.Task) error {
				calls.Add(1)
				require.Equal(t, structs.ServerID("a"), task.ServerID, "want the server that received the request")
				wait.Sleep(ctx, 10*lease)
				return c.finish(t)(ctx, task)
			})
			defer stop()
		}
		time.Sleep(20 * lease)
		require.Equal(t, int32(1), calls.Load())
		require.Equal(t, images.ImageTaskSuccess, c.task().Status)
		require.Nil(t, tasks.Get(c.Store.Snapshot(), images.ImportTask.Name, "t"))
	})
}

// A server that is cut off stops its step before another server takes it over.
func TestTakeoverFromLostServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		var atWork atomic.Int32
		alone := func(f Func) Func {
			return func(ctx context.Context, task *tasks.Task) error {
				require.Equal(t, int32(1), atWork.Add(1), "two servers execute the same step")
				defer atWork.Add(-1)
				return f(ctx, task)
			}
		}
		a, stop := c.run("a", alone(block))
		defer stop()
		_, stop = c.run("b", alone(c.finish(t)))
		defer stop()
		time.Sleep(5 * lease)
		require.Equal(t, images.ImageTaskPending, c.task().Status)
		a.cutOff(t)
		time.Sleep(2 * lease)
		require.Equal(t, images.ImageTaskSuccess, c.task().Status)
	})
}

// After a restart, a server continues its tasks without waiting for the end of its own lease.
func TestRestartContinues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		_, stop := c.run("a", block)
		synctest.Wait()
		require.NotNil(t, tasks.Get(c.Store.Snapshot(), images.ImportTask.Name, "t"))
		stop()
		_, stop = c.run("a", c.finish(t))
		defer stop()
		synctest.Wait()
		require.Equal(t, images.ImageTaskSuccess, c.task().Status)
	})
}

// A retryable failure is retried until no attempt is left. Other failures are not retried.
func TestRetries(t *testing.T) {
	t.Parallel()
	for kind, want := range map[structs.Kind]int32{structs.KindUnavailable: 5, structs.KindInvalid: 1} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			var calls atomic.Int32
			_, stop := c.run("a", func(context.Context, *tasks.Task) error {
				calls.Add(1)
				return structs.Errorf(kind, "it broke")
			})
			defer stop()
			time.Sleep(time.Hour)
			require.Equal(t, want, calls.Load())
			require.Equal(t, images.ImageTaskFailure, c.task().Status)
			require.Contains(t, c.task().Message, "it broke")
		})
	}
}

// A project with many imports leaves slots to other projects.
func TestProjectsShareSlots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		create := func(id structs.ImageTaskID, p structs.ProjectID) {
			_, err := images.ImageTaskCreate.Propose(t.Context(), &server{cluster: c}, &images.ImageTaskCreateRequest{
				Task: images.ImageTask{ID: id, ProjectID: p, Status: images.ImageTaskPending, ServerID: "a"}})
			require.NoError(t, err)
		}
		for _, id := range []structs.ImageTaskID{"1", "2", "3", "4", "5"} {
			create(id, "greedy")
		}
		var mu sync.Mutex
		began := map[structs.ProjectID]int{}
		_, stop := c.run("a", func(ctx context.Context, task *tasks.Task) error {
			mu.Lock()
			began[images.ImportTask.Owner(c.Store.Snapshot(), task.Subject)]++
			mu.Unlock()
			return block(ctx, task)
		})
		defer stop()
		synctest.Wait()
		create("6", "other")
		time.Sleep(2 * lease)
		mu.Lock()
		defer mu.Unlock()
		require.Equal(t, map[structs.ProjectID]int{"greedy": 2, "": 1, "other": 1}, began)
	})
}

// A server without room leaves the next attempt to another server.
func TestServerWithoutRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		var calls atomic.Int32
		_, stop := c.run("a", func(context.Context, *tasks.Task) error {
			calls.Add(1)
			return structs.Errorf(structs.KindNoCapacity, "the disk is full")
		})
		defer stop()
		_, stop = c.run("b", c.finish(t))
		defer stop()
		time.Sleep(2 * lease)
		require.Equal(t, int32(1), calls.Load())
		require.Equal(t, images.ImageTaskSuccess, c.task().Status)
	})
}

func TestPanicFailsOnlyItsTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, w := newCluster(t), New(Options{Lease: lease})
		w.Handle(images.ImportTask, map[steps.Name]Func{
			images.StepImport: func(context.Context, *tasks.Task) error { panic("bad image") }})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		w.Run((&duty.Runner{Logger: w.opts.Logger}).ForServer(ctx, "tasks"), &server{cluster: c}, "a")
		require.Equal(t, images.ImageTaskFailure, c.task().Status)
	})
}
