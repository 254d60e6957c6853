// Package jobs stores jobs: groups of instances that the cluster keeps as a file describes them.
//
// A job has versions of that description, and numbered slots for each group. A slot has at most one
// instance, and owns ports and volumes that outlive it. A Deployment brings the slots of a service to a
// version; a batch job has runs with slots of their own. Users change jobs with JobPut. The leader follows
// with SlotsUpdate and Advance, and fills slots with the commands that create instances.
package jobs

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The limits of jobs.
const (
	MaxJobs  = 100    // in a project
	MaxSlots = 10_000 // in a job, without extra slots and those of finished runs

	maxExtra = 3 * MaxSlots // of a group: surge, and cover for that and for its count
)

// keepsGuests reports whether the cluster's log format has the rules by which a deployment takes nothing
// away before it has to.
func keepsGuests(r state.Reader) bool { return settings.Reached(r, fsm.FormatOwners) }

// Key names a job.
type Key struct {
	ProjectID structs.ProjectID `codec:"p"`
	Job       string            `codec:"j"`
}

// numbered returns the id of a version, deployment or run of the job.
func (k Key) numbered(n uint64) []string {
	return []string{string(k.ProjectID), k.Job, state.Ascending(int64(n))}
}

func getNumbered[T any](t *state.Table[T], r state.Reader, k Key, n uint64) *T {
	return t.Get(r, string(k.ProjectID), k.Job, state.Ascending(int64(n)))
}

func allOf[T any](t *state.Table[T], r state.Reader, k Key) iter.Seq[*T] {
	return t.Scan(r, "id", string(k.ProjectID), k.Job)
}

// Goal is what the user wants of a job.
type Goal string

// The goals of a job.
const (
	Running Goal = "running"
	Stopped Goal = "stopped" // its slots keep their ports, and have no instances
	Purged  Goal = "purged"  // the job goes with its last slot
)

// Job is the part of a job that changes without a new version.
type Job struct {
	structs.Meta
	Key
	Goal    Goal   `codec:"goal"`
	Version uint64 `codec:"v"`
	// Counts has the groups of a service: those of its version, and removed ones until that is deployed.
	Counts    []Count      `codec:"n"`
	Owner     Owner        `codec:"o"`
	CreatedAt structs.Time `codec:"created"`
	UpdatedAt structs.Time `codec:"updated"`
	// CheckIndex is the log index of the last submission, scaling, revert or stop.
	CheckIndex uint64 `codec:"cix,omitempty"`
	// PurgeVolumes lets the volumes of a purged job go with it.
	PurgeVolumes bool `codec:"pv,omitempty"`
	// ExternalPorts says that its slots have their ports in an external Neutron.
	ExternalPorts bool `codec:"xp,omitempty"`
	// LastRun is the number of its newest run, and LastLaunch the scheduled time of the newest periodic one.
	LastRun    uint64       `codec:"run,omitempty"`
	LastLaunch structs.Time `codec:"launch,omitempty"`
	// Rollout is set if a rollout has made the last submission.
	Rollout *RolloutMark `codec:"ro,omitempty"`
	// Salt keeps readers from guessing the values behind the hashes of its programs. It is set with the first.
	Salt string `codec:"salt,omitempty"`
}

// DeletesVolumes reports whether the volumes of the job's slots are to be deleted.
func (j *Job) DeletesVolumes() bool { return j.Goal == Purged && j.PurgeVolumes }

// Owner is the user as whom a job acts, with the delegation that the user's token came from.
type Owner struct {
	UserID            structs.UserID `codec:"u"`
	TrustID           string         `codec:"t,omitempty"`
	ApplicationCredID string         `codec:"a,omitempty"`
}

var jobTable = state.NewTable("jobs", func(v *Job) []string { return []string{string(v.ProjectID), v.Job} })

// Get returns a job, or nil.
func Get(r state.Reader, k Key) *Job { return jobTable.Get(r, string(k.ProjectID), k.Job) }

// All iterates over all jobs, by project and name.
func All(r state.Reader) iter.Seq[*Job] { return jobTable.All(r) }

// OfProject iterates over the jobs of a project by name.
func OfProject(r state.Reader, p structs.ProjectID) iter.Seq[*Job] {
	return jobTable.Scan(r, "id", string(p))
}

// PutRequest creates or replaces a job. It is refused with structs.IsChanged unless the job's
// ModifyIndex is IfIndex, which is 0 for a new one. Too many jobs or runs are KindQuota, too many slots
// KindInvalid.
type PutRequest struct {
	Job     Job      `codec:"j"`
	Version *Version `codec:"v,omitempty"` // nil keeps the present one
	IfIndex uint64   `codec:"ifx"`
	// Submit marks a submission, which deploys the version again unless that has succeeded or goes on, or
	// else starts a run if the version RunsAtOnce.
	Submit bool `codec:"sub,omitempty"`
	// Drifted has the slots that are to be corrected.
	Drifted []instances.SlotRef `codec:"drift,omitempty"`
	// Text replaces that of the present version, for a file that differs only in comments or marks.
	Text *Text `codec:"text,omitempty"`
}

// JobPut writes a job, adds the slots that it lacks, and retires those that it has too many.
var JobPut = fsm.RegisterOnce(380, "job-put", applyPut)

func applyPut(tx *state.Txn, r *PutRequest) (fsm.None, error) {
	j := &r.Job
	old := Get(tx, j.Key)
	if err := checkPut(tx, old, r); err != nil {
		return fsm.None{}, err
	}
	old = cmp.Or(old, &Job{CreatedAt: j.UpdatedAt})
	j.Version, j.CreatedAt, j.LastRun, j.LastLaunch = old.Version, old.CreatedAt, old.LastRun, old.LastLaunch
	if r.Text != nil && r.Version == nil {
		v := *CurrentVersion(tx, j)
		v.Text = r.Text
		versionTable.Put(tx, &v)
	}
	for _, ref := range r.Drifted {
		if s := GetSlot(tx, j.Key, ref); s != nil && (s.Wish == NoWish || s.wishIsRefused(tx)) {
			s.change(tx, func(s *Slot) { s.Wish = WishCorrection })
		}
	}
	if j.Goal != Running {
		cancelDeployment(tx, j, "the job was stopped")
		cancelRuns(tx, j.Key)
		j.Counts = countsOf(CurrentVersion(tx, j), j.Counts)
	}
	switch d := CurrentDeployment(tx, j); {
	case r.Version != nil:
		addVersion(tx, j, r.Version)
	case r.Submit && d != nil && !d.Active() && (d.Status != DeploymentSuccessful || old.Goal != Running):
		deploy(tx, j, d.Stable)
	case !keepsGuests(tx):
	case r.Submit && d != nil && !d.Active() && len(j.Counts) > len(CurrentVersion(tx, j).Groups):
		deploy(tx, j, d.Stable) // removes the groups that a revert has spared
	case !r.Submit && d.Active():
		freezeCanaries(tx, old, j)
	}
	j.CheckIndex = max(j.CheckIndex+1, tx.Index())
	if r.Submit && CurrentVersion(tx, j).RunsAtOnce() {
		return fsm.None{}, startRun(tx, j, &Run{CreatedAt: j.UpdatedAt})
	}
	if j.DeletesVolumes() {
		deleteKeptRoots(tx, old, j.UpdatedAt)
	}
	putJob(tx, j)
	if j.Goal == Running && (r.Submit || r.Version != nil) {
		return fsm.None{}, createBalancers(tx, j)
	}
	return fsm.None{}, nil
}

// putJob stores a job, and makes its slots follow.
func putJob(tx *state.Txn, j *Job) {
	jobTable.Put(tx, j)
	alignBalancers(tx, j)
	for s := range Slots(tx, j.Key) {
		align(tx, j, *s)
	}
	for _, c := range j.Counts {
		for i := 0; i < c.Slots+c.Extra && j.Goal == Running; i++ {
			if GetSlot(tx, j.Key, instances.SlotRef{Group: c.Group, Index: i}) == nil {
				align(tx, j, Slot{Key: j.Key, Group: c.Group, Index: i})
			}
		}
	}
	tidy(tx, j, j.UpdatedAt)
}

func checkPut(tx *state.Txn, old *Job, r *PutRequest) error {
	j := &r.Job
	switch {
	case old == nil && r.IfIndex != 0 || old != nil && old.ModifyIndex != r.IfIndex:
		return errJobChanged(j.Key)
	case old == nil && r.Version == nil:
		return structs.Errorf(structs.KindInternal, "a new job needs a version")
	case old == nil && len(slices.Collect(OfProject(tx, j.ProjectID))) >= MaxJobs:
		return structs.Errorf(structs.KindQuota, "the project has %d jobs, which is the limit", MaxJobs)
	}
	if r.Version != nil && old != nil && r.Version.Batch != CurrentVersion(tx, old).Batch {
		return structs.Errorf(structs.KindInternal, "the type of a job cannot change")
	}
	if err := checkVersion(tx, j.Key, r.Version); err != nil {
		return err
	}
	left := MaxSlots
	for _, c := range j.Counts {
		if c.Slots < 0 || c.Slots > left || c.Extra < 0 || c.Extra > maxExtra || c.Target() < 0 {
			return structs.Errorf(structs.KindInvalid, "invalid count %d of group %s (want 0 to %d: a job has at "+
				"most %d slots)", c.Slots, c.Group, left, MaxSlots)
		}
		left -= c.Slots
	}
	return nil
}

// checkVersion refuses a version that another request has made impossible. v may be nil.
func checkVersion(r state.Reader, k Key, v *Version) error {
	if v == nil || !keepsGuests(r) {
		return nil
	}
	for _, f := range v.SecretFiles() {
		if _, err := f.Read(r, k.ProjectID); err != nil {
			return err
		}
	}
	for _, g := range v.Groups {
		if err := CheckSlotNames(r, k, v, g.Name); err != nil {
			return err
		}
	}
	return nil
}

func errJobChanged(k Key) error {
	return structs.Changedf("job %s was changed by another request", k.Job)
}

// tidy ends the runs whose slots have ended, and removes a purged job that has no slot left.
func tidy(tx *state.Txn, j *Job, now structs.Time) {
	finishRuns(tx, j.Key, now)
	if j.Goal == Purged && slotTable.First(tx, "id", string(j.ProjectID), j.Job) == nil {
		deleteJob(tx, j.Key)
	}
}

func init() { identities.OnProjectPurge(dropProject) }

// dropProject removes the jobs and secrets of a purged project. The purge deletes their instances.
func dropProject(tx *state.Txn, id structs.ProjectID) {
	for j := range OfProject(tx, id) {
		for s := range Slots(tx, j.Key) {
			deleteSlot(tx, s)
		}
		deleteJob(tx, j.Key)
	}
	deleteSecrets(tx, string(id))
	for r := range rolloutTable.Scan(tx, "id", string(id)) {
		rolloutTable.Delete(tx, string(id), r.Job)
	}
}

func deleteJob(tx *state.Txn, k Key) {
	for _, b := range slices.Collect(networks.JobBalancers(tx, k.ProjectID, k.Job)) {
		deleteBalancer(tx, b, b.UpdatedAt)
	}
	for v := range Versions(tx, k) {
		deleteVersion(tx, v)
	}
	for run := range Runs(tx, k) {
		runTable.Delete(tx, k.numbered(run.Number)...)
	}
	forgetDispatches(tx, k, math.MaxInt64)
	jobTable.Delete(tx, string(k.ProjectID), k.Job)
}
