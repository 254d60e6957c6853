package problem

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
)

const (
	// scanPause is the pause between two rounds of a scan. It is shorter while a server starts, and a scan has yet
	// to find all well. In a large cloud it is longer: see pauseAfter.
	scanPause    = 5 * time.Second
	startPause   = 250 * time.Millisecond
	startTime    = 15 * time.Second
	maxScanPause = time.Minute
	// callTimeout is the time after which a server counts as silent.
	callTimeout = 3 * time.Second
)

// scanFunc finds problems in the background. work is the time that it has spent on reading the state.
type scanFunc func(ctx context.Context) (found []problem, work time.Duration, err error)

type scan struct {
	name string // of what it looks at
	find scanFunc
	// ofProjects says that it finds problems of projects, whose lists are incomplete while it fails.
	ofProjects bool
	// found is the result of the last round that has succeeded, so that a failure hides no problem.
	found []problem
	err   error // of the last round
}

func (f *Finder) addScan(s scan) {
	s.err = errors.New("this server has just started")
	f.scans = append(f.scans, &s)
}

// scanOf makes a scan of a check that reads too many records for a request.
func (f *Finder) scanOf(find check) scanFunc {
	return func(ctx context.Context) ([]problem, time.Duration, error) {
		if err := f.core.Synced(ctx); err != nil {
			return nil, 0, err
		}
		began := time.Now()
		found := find(f.core.Stale(), now())
		return found, time.Since(began), nil
	}
}

func (s *scan) problems() []problem {
	if s.err == nil {
		return s.found
	}
	what := "The " + s.name + " were not checked"
	p := problem{key: key{notChecked, "", s.name}, what: because(what, s.err.Error()), next: listPeers}
	if s.ofProjects {
		p.toProjects = what + "; an administrator sees why" // the error may name servers
	}
	return append(slices.Clone(s.found), p)
}

// Run repeats the scans and logs the changes of the list, until ctx ends.
func (f *Finder) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, s := range f.scans {
		wg.Go(func() { f.repeat(ctx, s) })
	}
	f.logChanges(ctx)
	wg.Wait()
}

func (f *Finder) repeat(ctx context.Context, s *scan) {
	started, starting := time.Now(), true
	for {
		well, work := f.scanOnce(ctx, s)
		starting = starting && !well && time.Since(started) < startTime
		if !wait.Sleep(ctx, pauseAfter(work, starting)) {
			return
		}
	}
}

// pauseAfter keeps a scan near a fiftieth of a processor.
func pauseAfter(work time.Duration, starting bool) time.Duration {
	least := scanPause
	if starting {
		least = startPause
	}
	return min(max(least, 50*work), maxScanPause)
}

func (f *Finder) scanOnce(ctx context.Context, s *scan) (well bool, work time.Duration) {
	var found []problem
	err := duty.Guard(ctx, func() (err error) {
		found, work, err = s.find(ctx)
		return err
	})
	if ctx.Err() != nil { // calls that a shutdown has ended say nothing about other servers
		return false, work
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	s.err, f.expires = err, time.Time{}
	if err == nil {
		s.found = found
	}
	return err == nil && len(found) == 0, work
}
