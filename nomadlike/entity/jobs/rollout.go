package jobs

import (
	"iter"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Stage says how far a rollout is, or one of its regions.
type Stage string

// The stages. A rollout is planning, copying, deploying or reverting, and then successful, failed or cancelled.
const (
	StagePlanning   Stage = "planning"
	StagePlanned    Stage = "planned" // of a region that lacks images
	StageCopying    Stage = "copying"
	StageReady      Stage = "ready" // of a region that waits for its turn
	StageDeploying  Stage = "deploying"
	StageWaiting    Stage = "waiting" // of a region whose deployment waits or is paused
	StageReverting  Stage = "reverting"
	StageReverted   Stage = "reverted" // of a region
	StageSuccessful Stage = "successful"
	StageFailed     Stage = "failed"
	StageCancelled  Stage = "cancelled"
)

// Rollout submits a job to several regions in order. The region that has received it keeps the newest one of each
// job, and need not be one of its targets.
type Rollout struct {
	structs.Meta
	Key
	ID          string   `codec:"id"`
	Owner       Owner    `codec:"o"`
	MaxParallel int      `codec:"par"`
	Revert      bool     `codec:"rev,omitempty"` // a failure reverts all regions that have begun
	Targets     []Target `codec:"t"`
	RolloutProgress
	// Cancel asks the leader to end it. The leader does that between its calls, so none follows the end.
	Cancel    bool         `codec:"cancel,omitempty"`
	CreatedAt structs.Time `codec:"created"`
	UpdatedAt structs.Time `codec:"updated"`
}

// Target is a region of a rollout.
type Target struct {
	Region string `codec:"r"`
	Spec   []byte `codec:"spec,omitempty"` // the JSON of its job; dropped at the end, because of the user data
	// CheckIndex is the one that the plan must have: "0" for a new job, or "" for any.
	CheckIndex string        `codec:"cix,omitempty"`
	Deadline   time.Duration `codec:"d"` // how long it may be unreachable
}

// RolloutProgress is the part of a rollout that its leader changes.
type RolloutProgress struct {
	Stage   Stage            `codec:"st"`
	Reason  string           `codec:"why,omitempty"` // the first failure
	Regions []RegionProgress `codec:"regions"`       // in the order of the targets
}

// RegionProgress says how far a rollout is in one region.
type RegionProgress struct {
	Stage  Stage  `codec:"st"`
	Reason string `codec:"why,omitempty"`
	// CheckIndex and Copies are those of the plan. Before is the version that ran then, or 0.
	CheckIndex string   `codec:"cix,omitempty"`
	Copies     []string `codec:"copies,omitempty"`
	Before     uint64   `codec:"before,omitempty"`
	// Begun is committed before the submission is sent. Version and Run are from its answer.
	// In StageReverted, Version is that of the job after the revert.
	Begun   bool   `codec:"begun,omitempty"`
	Version uint64 `codec:"v,omitempty"`
	Run     uint64 `codec:"run,omitempty"`
}

// RolloutMark is what a job in any region knows of the rollout that has submitted it.
type RolloutMark struct {
	ID      string   `codec:"id"`
	Region  string   `codec:"r"` // that has the rollout
	Regions []string `codec:"all"`
	Version uint64   `codec:"v"` // of the job after the submission
	Run     uint64   `codec:"run,omitempty"`
}

// Active reports whether the rollout has not ended. r may be nil.
func (r *Rollout) Active() bool {
	return r != nil && r.Stage != StageSuccessful && r.Stage != StageFailed && r.Stage != StageCancelled
}

var rolloutTable = state.NewTable("job_rollouts",
	func(v *Rollout) []string { return []string{string(v.ProjectID), v.Job} },
	state.NewIndex("failed", func(v *Rollout, keys *state.Keys) {
		if v.Stage == StageFailed {
			keys.Add()
		}
	}),
	state.NewIndex("active", func(v *Rollout, keys *state.Keys) {
		if v.Active() {
			keys.Add("1")
		}
	}))

// GetRollout returns the newest rollout of a job, or nil.
func GetRollout(r state.Reader, k Key) *Rollout {
	return rolloutTable.Get(r, string(k.ProjectID), k.Job)
}

// ActiveRollouts iterates over the rollouts that have not ended.
func ActiveRollouts(r state.Reader) iter.Seq[*Rollout] { return rolloutTable.Scan(r, "active", "1") }

// FailedRollouts iterates over the rollouts that have failed.
func FailedRollouts(r state.Reader) iter.Seq[*Rollout] { return rolloutTable.Scan(r, "failed") }

// FindRollout is GetRollout with an error of KindNotFound.
func FindRollout(r state.Reader, k Key) (*Rollout, error) {
	if v := GetRollout(r, k); v != nil {
		return v, nil
	}
	return nil, structs.Errorf(structs.KindNotFound, "the project has no rollout of job %.80q in this region", k.Job)
}

// RolloutPutRequest begins a rollout in place of the job's last one. A project keeps MaxJobs: the oldest that has
// ended makes room, and without one the error is KindQuota.
type RolloutPutRequest struct {
	Rollout Rollout `codec:"r"`
}

// RolloutPut begins a rollout.
var RolloutPut = fsm.RegisterOnce(740, "job-rollout-put", func(tx *state.Txn, r *RolloutPutRequest) (fsm.None, error) {
	v := &r.Rollout
	var oldest *Rollout
	others := 0
	for other := range rolloutTable.Scan(tx, "id", string(v.ProjectID)) {
		if other.Job == v.Job {
			continue
		}
		if others++; !other.Active() && (oldest == nil || other.UpdatedAt < oldest.UpdatedAt) {
			oldest = other
		}
	}
	if others >= MaxJobs && oldest == nil {
		return fsm.None{}, structs.Errorf(structs.KindQuota, "the project has %d rollouts, which is the limit", MaxJobs)
	} else if others >= MaxJobs {
		rolloutTable.Delete(tx, string(oldest.ProjectID), oldest.Job)
	}
	v.RolloutProgress = RolloutProgress{Stage: StagePlanning,
		Regions: slices.Repeat([]RegionProgress{{Stage: StagePlanning}}, len(v.Targets))}
	v.UpdatedAt = v.CreatedAt
	rolloutTable.Put(tx, v)
	return fsm.None{}, nil
})

// RolloutAdvanceRequest records the progress of the rollout with an id. It is KindConflict if that has ended or was
// replaced.
type RolloutAdvanceRequest struct {
	Key
	ID       string          `codec:"id"`
	Progress RolloutProgress `codec:"prog"`
	Now      structs.Time    `codec:"now"`
}

// RolloutAdvance records the progress of a rollout.
var RolloutAdvance = fsm.RegisterOnce(741, "job-rollout-advance",
	func(tx *state.Txn, r *RolloutAdvanceRequest) (fsm.None, error) {
		old := GetRollout(tx, r.Key)
		if !old.Active() || old.ID != r.ID || len(r.Progress.Regions) != len(old.Targets) {
			return fsm.None{}, structs.Errorf(structs.KindConflict, "the rollout of job %s has ended", r.Job)
		}
		v := *old
		if v.RolloutProgress, v.UpdatedAt = r.Progress, r.Now; !v.Active() {
			v.Targets = slices.Clone(v.Targets)
			for i := range v.Targets {
				v.Targets[i].Spec = nil
			}
		}
		rolloutTable.Put(tx, &v)
		return fsm.None{}, nil
	})

// RolloutCancelRequest asks the leader to end a job's rollout, or with Purge removes it. The errors are KindNotFound,
// and KindConflict for a purge of one that has not ended.
type RolloutCancelRequest struct {
	Key
	Purge bool `codec:"purge,omitempty"`
}

// RolloutCancel asks the leader to end a running rollout, or deletes the record of one that has ended.
var RolloutCancel = fsm.RegisterOnce(742, "job-rollout-cancel",
	func(tx *state.Txn, r *RolloutCancelRequest) (fsm.None, error) {
		old, err := FindRollout(tx, r.Key)
		switch {
		case err != nil:
		case r.Purge && old.Active():
			err = structs.Errorf(structs.KindConflict, "the rollout of job %s goes on: cancel it first", r.Job)
		case r.Purge:
			rolloutTable.Delete(tx, string(r.ProjectID), r.Job)
		case old.Active():
			v := *old
			v.Cancel = true
			rolloutTable.Put(tx, &v)
		}
		return fsm.None{}, err
	})
