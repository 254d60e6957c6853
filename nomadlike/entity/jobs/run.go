package jobs

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The limits of the runs of a job.
const (
	MaxOpenRuns = 100
	keptRuns    = 20 // that have finished; fewer if they have more than MaxSlots slots
	// keyLife is the least time after the end of a run for which its idempotency key is known.
	keyLife = 24 * time.Hour
)

// RunStatus says how far a run is.
type RunStatus string

// The statuses of a run.
const (
	RunRunning   RunStatus = "running"
	RunComplete  RunStatus = "complete"
	RunFailed    RunStatus = "failed"
	RunCancelled RunStatus = "cancelled"
)

// Run is one execution of a batch job. It is running until all its slots have ended.
type Run struct {
	structs.Meta
	Key
	Number     uint64            `codec:"n"`
	Version    uint64            `codec:"v"`
	Status     RunStatus         `codec:"st"`
	Slots      int               `codec:"slots"`
	Cancelled  bool              `codec:"cancel,omitempty"`
	Parameters map[string]string `codec:"params,omitempty"`
	Payload    []byte            `codec:"pay,omitempty"` // until it has finished
	// IdempotencyKey is that of its dispatch, and ScheduledAt the time of a periodic launch.
	IdempotencyKey string       `codec:"idem,omitempty"`
	ScheduledAt    structs.Time `codec:"at,omitempty"`
	CreatedAt      structs.Time `codec:"created"`
	EndedAt        structs.Time `codec:"ended,omitempty"`
}

var runTable = state.NewTable("job_runs", func(v *Run) []string { return v.numbered(v.Number) },
	state.NewIndex("failed", func(v *Run, keys *state.Keys) {
		if v.Status == RunFailed {
			keys.Add()
		}
	}))

// FailedRuns iterates over the failed runs of all jobs.
func FailedRuns(r state.Reader) iter.Seq[*Run] { return runTable.Scan(r, "failed") }

// dispatch is what is left of a removed run with an idempotency key.
type dispatch struct {
	structs.Meta
	Run Run `codec:"r"`
}

var dispatchTable = state.NewTable("job_dispatches",
	func(v *dispatch) []string { return []string{string(v.Run.ProjectID), v.Run.Job, v.Run.IdempotencyKey} },
	state.NewIndex("end", func(v *dispatch, keys *state.Keys) {
		keys.Add(string(v.Run.ProjectID), v.Run.Job, state.Ascending(int64(v.Run.EndedAt)))
	}))

// forgetDispatches forgets the keys of the removed runs that have ended before a time.
func forgetDispatches(tx *state.Txn, k Key, before structs.Time) {
	for d := range dispatchTable.Scan(tx, "end", string(k.ProjectID), k.Job) {
		if d.Run.EndedAt >= before {
			return
		}
		dispatchTable.Delete(tx, string(k.ProjectID), k.Job, d.Run.IdempotencyKey)
	}
}

// GetRun returns a run of a job, or nil.
func GetRun(r state.Reader, k Key, number uint64) *Run { return getNumbered(runTable, r, k, number) }

// Runs iterates over the runs that a job keeps, the oldest first.
func Runs(r state.Reader, k Key) iter.Seq[*Run] { return allOf(runTable, r, k) }

// RunSlots iterates over the slots of a run by group and index.
func RunSlots(r state.Reader, run *Run) iter.Seq[*Slot] {
	return slotTable.Scan(r, "id", run.numbered(run.Number)...)
}

// RunRequest starts a run. It is refused with structs.IsChanged unless the job runs and has the version of
// the run, and with KindQuota if the job has too many open runs or slots.
type RunRequest struct {
	Run Run `codec:"r"`
	// Trusted is the time by which old idempotency keys are forgotten. It is 0 while the server distrusts its clock.
	Trusted structs.Time `codec:"t,omitempty" since:"19,drop"`
}

// RunStart starts a run and returns it. For a repeated key or scheduled time it returns the first run, or
// nil if that is not kept.
var RunStart = fsm.RegisterOnce(385, "job-run-start", func(tx *state.Txn, r *RunRequest) (*Run, error) {
	run, old := &r.Run, Get(tx, r.Run.Key)
	if first := Dispatched(tx, run.Key, run.IdempotencyKey); first != nil {
		return first, nil
	}
	if old == nil || old.Goal != Running || old.Version != run.Version || !CurrentVersion(tx, old).Batch {
		return nil, errJobChanged(run.Key)
	}
	if run.ScheduledAt != 0 && run.ScheduledAt <= old.LastLaunch && !misdated(tx, old.LastLaunch, run.CreatedAt) {
		return nil, nil
	}
	if r.Trusted != 0 {
		forgetDispatches(tx, run.Key, r.Trusted.Add(-keyLife))
	}
	j := *old
	j.LastLaunch = cmp.Or(run.ScheduledAt, j.LastLaunch)
	if err := startRun(tx, &j, run); err != nil {
		return nil, err
	}
	return GetRun(tx, j.Key, run.Number), nil
})

// misdated reports whether a stored time is so far after now that a wrong clock has written it. The limit is
// that of clock.Past, and part of the log's format.
func misdated(r state.Reader, stored, now structs.Time) bool {
	return stored.Sub(now) > 5*time.Minute && settings.Reached(r, fsm.FormatKeeping)
}

// Dispatched returns the run with an idempotency key, or nil.
func Dispatched(r state.Reader, k Key, idempotencyKey string) *Run {
	if d := dispatchTable.Get(r, string(k.ProjectID), k.Job, idempotencyKey); d != nil {
		return &d.Run
	}
	for run := range Runs(r, k) {
		if run.IdempotencyKey == idempotencyKey && idempotencyKey != "" {
			return run
		}
	}
	return nil
}

// startRun stores a run of the job's version with its slots, and the job.
func startRun(tx *state.Txn, j *Job, run *Run) error {
	open, slots, v := 0, 0, CurrentVersion(tx, j)
	for other := range Runs(tx, j.Key) {
		if other.Status == RunRunning {
			open, slots = open+1, slots+other.Slots
		}
	}
	run.Slots = 0
	for _, g := range v.Groups {
		run.Slots += min(max(g.Count, 0), MaxSlots+1)
	}
	if slots += run.Slots; open >= MaxOpenRuns || slots > MaxSlots {
		return structs.Errorf(structs.KindQuota, "job %s would have %d open runs with %d slots (want at most %d "+
			"and %d)",
			j.Job, open+1, slots, MaxOpenRuns, MaxSlots)
	}
	j.LastRun++
	run.Key, run.Number, run.Version, run.Status = j.Key, j.LastRun, j.Version, RunRunning
	runTable.Put(tx, run)
	for _, g := range v.Groups {
		for i := range g.Count {
			align(tx, j, Slot{Key: j.Key, Run: run.Number, Group: g.Name, Index: i, Version: v.Number})
		}
	}
	jobTable.Put(tx, j)
	finishRuns(tx, j.Key, run.CreatedAt)
	return nil
}

func cancelRuns(tx *state.Txn, k Key) {
	for old := range Runs(tx, k) {
		if old.Status == RunRunning {
			run := *old
			run.Cancelled = true
			runTable.Put(tx, &run)
		}
	}
}

// endInRun gives a slot without an instance its last state.
func (s *Slot) endInRun() {
	if s.End == "" {
		s.End, s.Failure = SlotFailed, "the job was stopped"
	}
	s.Status = Status{State: s.End, End: s.End, Reason: s.Failure, Failure: s.Failure, Repairs: s.Repairs}
}

// finishRuns ends the runs whose slots have ended, and removes those that have ended first.
func finishRuns(tx *state.Txn, k Key, now structs.Time) {
	runs := slices.Collect(Runs(tx, k))
	if keepsGuests(tx) {
		end := func(run *Run) structs.Time {
			if misdated(tx, run.EndedAt, now) { // it must not displace the runs that have ended since
				return 0
			}
			return cmp.Or(run.EndedAt, math.MaxInt64)
		}
		slices.SortStableFunc(runs, func(a, b *Run) int { return cmp.Compare(end(a), end(b)) })
	}
	if keepsGuests(tx) && !settings.Reached(tx, fsm.FormatKeeping) {
		forgetDispatches(tx, k, now.Add(-keyLife))
	}
	kept, slots := 0, 0
	for _, old := range slices.Backward(runs) {
		run := *old
		if run.Status == RunRunning {
			if run.Status = outcome(tx, old); run.Status == RunRunning {
				continue
			}
			run.Payload, run.EndedAt = nil, now
			runTable.Put(tx, &run)
		}
		kept, slots = kept+1, slots+run.Slots
		// A run that has just ended stays, because somebody may wait for its result.
		if old.Status != RunRunning && (kept > keptRuns || kept > 1 && slots > MaxSlots) {
			for s := range RunSlots(tx, old) {
				slotTable.Delete(tx, s.id()...)
			}
			runTable.Delete(tx, k.numbered(run.Number)...)
			deleteLogs(tx, append(k.numbered(run.Version), state.Ascending(int64(run.Number)))...)
			if run.IdempotencyKey != "" && keepsGuests(tx) {
				dispatchTable.Put(tx, &dispatch{Run: run})
			}
		}
	}
}

func outcome(r state.Reader, run *Run) RunStatus {
	status := RunComplete
	for s := range RunSlots(r, run) {
		if !s.Ended() {
			return RunRunning
		} else if s.State == SlotFailed {
			status = RunFailed
		}
	}
	if run.Cancelled {
		return RunCancelled
	}
	return status
}
