// Package importer imports images. An import is a task of package tasks, so that another server
// continues it when its server is lost. This package has the function that makes one attempt. Each
// of its writes has the number of the attempt, so that a server which lost its claim cannot change
// the image any more.
package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/steps"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/tasks"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/worker"
	"github.com/kilonova-cloud/kilonova/server/image/store"
)

// Fetcher opens URLs. size is the number of bytes, or -1 if the other server does not report it.
type Fetcher interface {
	Open(ctx context.Context, url string) (r io.ReadCloser, size int64, err error)
}

// Objects opens a disk in the object storage, and returns its size.
type Objects func(context.Context, images.ObjectSource) (io.ReadCloser, int64, error)

// Options configure an engine.
type Options struct {
	Logger  hclog.Logger // may be nil
	Stores  *store.Set
	Fetch   Fetcher
	Objects Objects // may be nil
	Regions Regions // may be nil
	MaxSize int64   // maximum size of an image in bytes
	Limits  func(rd state.Reader, p structs.ProjectID) images.ImageLimits
	// Period is the interval at which the leader removes expired records of imports; 0 is 10 s.
	Period time.Duration
	// Lease is the duration of a claim without renewal; 0 is the worker's default.
	Lease time.Duration
	// SweepPeriod is the interval at which the leader removes unreferenced objects from the stores
	// that implement store.Sweeper; 0 is 10 minutes.
	SweepPeriod time.Duration
	// AtOnce is the maximum number of concurrent imports on this server; 0 is 4.
	AtOnce int
}

// Engine imports images.
type Engine struct {
	opts Options
	log  hclog.Logger
}

// New returns an engine. Call Run to start it.
func New(o Options) *Engine {
	if o.Logger == nil {
		o.Logger = hclog.NewNullLogger()
	}
	if o.Period <= 0 {
		o.Period = 10 * time.Second
	}
	if o.SweepPeriod <= 0 {
		o.SweepPeriod = 10 * time.Minute
	}
	return &Engine{opts: o, log: o.Logger}
}

// Run executes imports until ctx ends, and waits for the running ones to stop. Another server, or
// this one after a restart, continues the unfinished imports.
func (e *Engine) Run(ctx context.Context, core nomadlike.Core) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { e.sweep(ctx, core) })
	wg.Go(func() { e.reap(ctx, core) })
	w := worker.New(worker.Options{Logger: e.log, Lease: e.opts.Lease, Slots: e.opts.AtOnce})
	w.Handle(images.ImportTask, map[steps.Name]worker.Func{
		images.StepImport: func(ctx context.Context, t *tasks.Task) error { return e.importImage(ctx, core, t) }})
	w.Run(ctx, core, core.Cluster().ServerID)
}

// sweep periodically removes objects that belong to no image from the stores, while this server is
// the leader.
func (e *Engine) sweep(ctx context.Context, core nomadlike.Core) {
	select {
	case <-time.After(e.opts.SweepPeriod): // a new cluster may still wait for its restore
	case <-ctx.Done():
	}
	duty.Loop{Subject: "remove unreferenced objects", Every: e.opts.SweepPeriod}.Run(ctx, func(*duty.Round) error {
		var errs []error
		for _, st := range e.opts.Stores.All() {
			sw, ok := st.(store.Sweeper)
			if !ok || !core.Cluster().IsLeader {
				continue
			}
			n, err := sw.Sweep(ctx, core, 0)
			if err != nil {
				errs = append(errs, fmt.Errorf("store %s: %w", st.Info().ID, err))
			}
			if n > 0 {
				e.log.Info("removed unreferenced objects from store", "store", st.Info().ID, "objects", n)
			}
		}
		return errors.Join(errs...)
	})
}

// reap periodically removes expired records of imports, while this server is the leader.
func (e *Engine) reap(ctx context.Context, core nomadlike.Core) {
	duty.Loop{Subject: "remove expired records", Every: e.opts.Period}.Run(ctx, func(*duty.Round) error {
		if !core.Cluster().IsLeader {
			return nil
		}
		return reapExpired(ctx, core)
	})
}

func reapExpired(ctx context.Context, core nomadlike.Core) error {
	var req images.ImageTaskReapRequest
	trusted, ok := core.WallClock().Trusted()
	if !ok {
		return nil
	}
	at := structs.TimeOf(trusted)
	for t := range images.ImageTasks(core.Stale()) {
		if t.Status.Ended() && t.ExpiresAt < at && len(req.IDs) < 1000 {
			req.IDs = append(req.IDs, t.ID)
		}
	}
	if len(req.IDs) == 0 {
		return nil
	}
	_, err := images.ImageTaskReap.Propose(ctx, core, &req)
	return err
}
