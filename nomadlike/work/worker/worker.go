// Package worker executes the server steps of durable work. Every server has a worker. The state
// machine accepts the claim of one of them for each attempt, and that worker renews its claim while
// it executes the step. If it stops doing so, a worker on another server takes over the step.
package worker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
)

// Func executes one step. It must be idempotent: it is called again, perhaps on another server,
// after a retryable error and after the loss of its server. It must return when ctx ends, because
// the claim could not be renewed and another server may begin the step.
type Func func(ctx context.Context, t *tasks.Task) error

// Core has the methods of the server that a worker needs.
type Core interface {
	fsm.Proposer
	Stale() state.Reader
}

// Options configure a worker.
type Options struct {
	Logger hclog.Logger // may be nil
	// Lease is the time without a renewal after which another server takes over a claim; 0 is 15 s.
	// It must be the same on all servers.
	Lease time.Duration
	// Slots is the maximum number of steps that run at once; 0 is 4.
	Slots int
}

// Worker executes steps with the functions that were set by Handle.
type Worker struct {
	opts  Options
	kinds []*tasks.Kind
	funcs map[step]Func

	wg      sync.WaitGroup
	mu      sync.Mutex                    // guards running and ended
	running map[subject]structs.ProjectID // the owner of each
	ended   chan struct{}                 // closed and replaced when a slot becomes free
}

type step struct {
	kind string
	name steps.Name
}

type subject struct{ kind, id string }

// sighting records since when this worker has seen a task unchanged.
type sighting struct {
	version steps.Claim
	since   time.Time
}

// New returns a worker without functions.
func New(o Options) *Worker {
	if o.Logger == nil {
		o.Logger = hclog.NewNullLogger()
	}
	if o.Lease <= 0 {
		o.Lease = 15 * time.Second
	}
	if o.Slots <= 0 {
		o.Slots = 4
	}
	return &Worker{opts: o, funcs: map[step]Func{}, running: map[subject]structs.ProjectID{},
		ended: make(chan struct{})}
}

// Handle sets the functions for the steps of a kind. It must be called before Run, and panics if a
// step has no function.
func (w *Worker) Handle(k *tasks.Kind, funcs map[steps.Name]Func) {
	for _, s := range k.Steps {
		if funcs[s.Name] == nil {
			panic("worker: no function for step " + string(s.Name) + " of " + k.Name)
		}
	}
	w.kinds = append(w.kinds, k)
	for name, f := range funcs {
		w.funcs[step{k.Name, name}] = f
	}
}

// Run claims and executes steps in the name of the server id. After the end of ctx it waits for the
// running steps and returns.
func (w *Worker) Run(ctx context.Context, core Core, id structs.ServerID) {
	defer w.wg.Wait()
	duty.Supervise(ctx, func(ctx context.Context) { w.claimSteps(ctx, core, id) })
}

func (w *Worker) claimSteps(ctx context.Context, core Core, id structs.ServerID) {
	seen := map[subject]sighting{}
	for ctx.Err() == nil {
		ws := state.NewWatchSet()
		w.mu.Lock()
		ended := w.ended
		w.mu.Unlock()
		pause := w.claimDue(ctx, core, core.Stale().Watching(ws), id, seen)
		wait, cancel := context.WithTimeout(ctx, pause)
		_ = ws.WaitOr(wait, ended)
		cancel()
	}
}

// claimDue begins all steps that this server may claim now. It returns the time until the next one
// may be claimed if the state does not change. seen has the tasks of the previous call.
func (w *Worker) claimDue(ctx context.Context, core Core, r state.Reader, server structs.ServerID,
	seen map[subject]sighting) time.Duration {
	next, now := w.opts.Lease, time.Now()
	present := map[subject]bool{}
	consider := func(k *tasks.Kind, id string, c steps.Claim, wait time.Duration) {
		s := subject{k.Name, id}
		present[s] = true
		if seen[s].version != c || seen[s].since.IsZero() {
			seen[s] = sighting{c, now}
		}
		if wait -= now.Sub(seen[s].since); wait > 0 {
			next = min(next, wait)
			return
		}
		var owner structs.ProjectID
		if k.Owner != nil {
			owner = k.Owner(r, id)
		}
		c.ServerID = server
		w.begin(ctx, core, s, c, owner)
	}
	for _, k := range w.kinds {
		for t := range tasks.OfKind(r, k.Name) {
			c := steps.Claim{ServerID: t.ServerID, Step: t.Step, Attempt: t.Attempt, Generation: t.Generation,
				Beat: t.Beat}
			wait := time.Duration(0)
			switch t.ServerID {
			case "":
				wait = t.Pause()
				if n := len(t.History); n > 0 && t.History[n-1].Error != "" && t.History[n-1].ServerID == server {
					wait += w.opts.Lease // other servers try first
				}
			case server: // claimed by this server before its restart: no need to wait for the lease
			default:
				wait = w.opts.Lease
			}
			consider(k, t.Subject, c, wait)
		}
		for s, first := range k.Open(r) {
			if tasks.Get(r, k.Name, s) != nil {
				continue
			}
			wait := time.Duration(0)
			if first != "" && first != server {
				wait = w.opts.Lease
			}
			consider(k, s, steps.Claim{}, wait)
		}
	}
	for s := range seen {
		if !present[s] {
			delete(seen, s)
		}
	}
	return max(next, time.Millisecond)
}

// free reports whether owner may have another slot. An owner gets one only while more slots are
// free than it holds, so that one project with many slow steps does not stop those of the others.
func (w *Worker) free(owner structs.ProjectID) bool {
	held := 0
	for _, o := range w.running {
		if owner != "" && o == owner {
			held++
		}
	}
	return w.opts.Slots-len(w.running) > held
}

// begin claims and executes a step in a new goroutine, unless the step is already running or no
// slot is free.
func (w *Worker) begin(ctx context.Context, core Core, s subject, c steps.Claim, owner structs.ProjectID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, ok := w.running[s]; ok || !w.free(owner) {
		return
	}
	w.running[s] = owner
	w.wg.Go(func() {
		err := duty.Guard(ctx, func() error { return w.do(ctx, core, s, c) })
		if err != nil && ctx.Err() == nil {
			w.opts.Logger.Debug("task not claimed", "kind", s.kind, "subject", s.id, "error", err)
			pause := w.opts.Lease / 5
			if structs.IsKind(err, structs.KindConflict) {
				// Another server was faster. Its claim will soon be in this server's state.
				pause = w.opts.Lease / 100
			}
			wait.Sleep(ctx, pause)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.running, s)
		close(w.ended)
		w.ended = make(chan struct{})
	})
}

// do claims a step, executes it and reports the outcome. It returns an error only if the claim has
// failed.
func (w *Worker) do(ctx context.Context, core Core, s subject, c steps.Claim) error {
	// The time before the claim: other servers measure the lease from when they see the claim,
	// which is later.
	claimed := time.Now()
	t, err := tasks.Claim.Propose(ctx, core, &tasks.ClaimRequest{Kind: s.kind, Subject: s.id, Claim: c, Now: now()})
	if err != nil {
		return err
	}
	if t.Status.Final() || t.ServerID != c.ServerID {
		return nil // the attempt of the lost server was the last one
	}
	logger := w.opts.Logger.With("kind", s.kind, "subject", s.id, "step", t.Step, "attempt", t.Attempt)
	work, cancel := context.WithTimeout(ctx, t.Current().Deadline)
	held := make(chan struct{})
	go func() { defer close(held); defer cancel(); w.renewClaim(work, core, t, claimed) }()
	began := now()
	err = duty.Guard(ctx, func() error { return w.funcs[step{s.kind, t.Step}](work, t) })
	late := errors.Is(work.Err(), context.DeadlineExceeded)
	lost := work.Err() != nil && !late
	cancel()
	<-held
	if ctx.Err() != nil || lost && err != nil {
		// Without a report, a server claims the step again.
		logger.Warn("step interrupted", "error", err)
		return nil
	}
	o := steps.Outcome{Step: t.Step, Attempt: t.Attempt, Undo: t.Status == steps.Undoing, Generation: t.Generation,
		StartedAt: began, FinishedAt: now()}
	if err != nil {
		o.Error, o.ErrorKind = err.Error(), structs.KindOf(err)
		if late {
			o.ErrorKind = structs.KindTimeout
		}
		// Another server may have room.
		o.Retryable = late || structs.Transient(err) || o.ErrorKind == structs.KindNoCapacity
		logger.Warn("step failed", "error", err, "retryable", o.Retryable)
	}
	w.report(ctx, core, &tasks.ReportRequest{Kind: s.kind, Subject: s.id, Outcome: o})
	return nil
}

// renewClaim renews a claim until ctx ends. It returns earlier if another server has the claim, or
// if the renewals have failed for most of the lease.
func (w *Worker) renewClaim(ctx context.Context, core Core, t *tasks.Task, renewed time.Time) {
	c := steps.Claim{ServerID: t.ServerID, Step: t.Step, Attempt: t.Attempt, Generation: t.Generation, Renew: true}
	for wait.Sleep(ctx, w.opts.Lease/4) {
		sent := time.Now()
		call, cancel := context.WithDeadline(ctx, renewed.Add(w.opts.Lease))
		_, err := tasks.Claim.Propose(call, core, &tasks.ClaimRequest{
			Kind: t.Kind, Subject: t.Subject, Claim: c, Now: now()})
		cancel()
		switch {
		case err == nil:
			renewed = sent
		case structs.IsKind(err, structs.KindConflict), time.Since(renewed) >= w.opts.Lease*3/4:
			return
		}
	}
}

// report commits the outcome of an attempt and retries until ctx ends. A conflict means that an
// earlier try was committed, or that another server has taken over the task.
func (w *Worker) report(ctx context.Context, core Core, req *tasks.ReportRequest) {
	for {
		req.Now = now()
		_, err := tasks.Report.Propose(ctx, core, req)
		if err == nil || structs.IsKind(err, structs.KindConflict) {
			return
		}
		w.opts.Logger.Debug("outcome not committed, retrying", "kind", req.Kind, "subject", req.Subject, "error", err)
		if !wait.Sleep(ctx, w.opts.Lease/10) {
			return
		}
	}
}

func now() structs.Time { return structs.TimeOf(time.Now()) }
