package duty

import (
	"context"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
)

const (
	// logPause is the least time between two log lines about a lasting failure, and between two traces of a duty.
	logPause = time.Minute
	// maxShown limits the errors in the status of one duty.
	maxShown = 10
)

// Runner has the records of a server's duties. It is safe for concurrent use.
type Runner struct {
	Logger hclog.Logger
	// PassPanics lets a panic end the process, so that the simulator finds it.
	PassPanics bool

	mu      sync.Mutex // also guards the fields of the records
	records []*record
}

// record is what is known of one duty. Its counters last as long as the process.
type record struct {
	runner                   *Runner
	name                     string
	leading                  bool // it runs as a duty of the leader
	rounds, failures, panics uint64
	failing                  map[string]failure // by subject
	traced                   time.Time
}

type failure struct {
	text   string
	logged time.Time
}

type recordKey struct{}

func recordOf(ctx context.Context) *record {
	r, _ := ctx.Value(recordKey{}).(*record)
	return r
}

// ForLeader returns the context for a duty of the leader. Status lists it until StepDown.
func (r *Runner) ForLeader(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, recordKey{}, r.open(name, true))
}

// ForServer returns the context for work that every server does. Status lists it only while it fails.
func (r *Runner) ForServer(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, recordKey{}, r.open(name, false))
}

func (r *Runner) open(name string, leading bool) *record {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.records, func(d *record) bool { return d.name == name })
	if i < 0 {
		i = len(r.records)
		r.records = append(r.records, &record{runner: r, name: name, failing: map[string]failure{}})
	}
	r.records[i].leading = leading
	return r.records[i]
}

// StepDown forgets the errors of the leader's duties, which must have ended.
func (r *Runner) StepDown() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.records {
		if d.leading {
			d.leading = false
			clear(d.failing)
		}
	}
}

// Status returns the duties in the order of their first start.
func (r *Runner) Status() (all []nomadlike.DutyStatus) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.records {
		if d.leading || len(d.failing) > 0 {
			all = append(all, nomadlike.DutyStatus{Name: d.name, Running: true, Runs: d.rounds, LastErr: d.summary()})
		}
	}
	return all
}

// summary returns the present errors. The caller holds the runner's mu.
func (d *record) summary() string {
	var texts []string
	for i, subject := range slices.Sorted(maps.Keys(d.failing)) {
		if i == maxShown {
			texts = append(texts, fmt.Sprintf("and %d more", len(d.failing)-i))
			break
		}
		texts = append(texts, d.failing[subject].text)
	}
	return strings.Join(texts, "; ")
}

func (d *record) report(subject string, err error) {
	d.runner.mu.Lock()
	defer d.runner.mu.Unlock()
	d.rounds++
	f, failed := d.failing[subject]
	if err == nil {
		delete(d.failing, subject)
		if failed && len(d.failing) == 0 {
			d.runner.Logger.Info("duty works again", "duty", d.name)
		}
		return
	}
	d.failures++
	f.text = err.Error()
	if subject != "" {
		f.text = subject + ": " + f.text
	}
	if time.Since(f.logged) >= logPause {
		f.logged = time.Now()
		d.runner.Logger.Warn("duty failed, retrying", "duty", d.name, "error", f.text)
	}
	d.failing[subject] = f
}

// panicked must be called by the deferred function, while the stack still has the cause.
func (d *record) panicked(cause any) {
	d.runner.mu.Lock()
	defer d.runner.mu.Unlock()
	d.panics++
	if time.Since(d.traced) >= logPause {
		d.traced = time.Now()
		d.runner.Logger.Error("panic in a duty", "duty", d.name, "panic", cause, "stack", string(debug.Stack()))
	}
}
