// Package jobs stores jobs: groups of instances that the cluster keeps as a file describes them.
//
// A job has the present Version of that description, and numbered slots for each group. A slot has
// at most one instance, and owns ports that outlive it. Users change jobs with JobPut. The leader
// follows with SlotsUpdate, and fills slots with the commands that create instances.
package jobs

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The limits of jobs.
const (
	MaxJobs  = 100    // in a project
	MaxSlots = 10_000 // in a job
)

// Key names a job.
type Key struct {
	ProjectID structs.ProjectID `codec:"p"`
	Job       string            `codec:"j"`
}

// Goal is what the user wants of a job.
type Goal string

// The goals of a job.
const (
	Running Goal = "running"
	Stopped Goal = "stopped" // its slots keep their ports, and have no instances
	Purged  Goal = "purged"  // the job goes with its last slot
)

// Job is the part of a job that changes without a new version. Only users change it.
type Job struct {
	structs.Meta
	Key
	Goal      Goal         `codec:"goal"`
	Version   uint64       `codec:"v"`
	Counts    []Count      `codec:"n"` // of each group of the version
	Owner     Owner        `codec:"o"`
	CreatedAt structs.Time `codec:"created"`
	UpdatedAt structs.Time `codec:"updated"`
}

// Count is the number of slots that a group is to have.
type Count struct {
	Group string `codec:"g"`
	Slots int    `codec:"n"`
}

// Owner is the user as whom a job acts, with the delegation that the user's token came from.
type Owner struct {
	UserID            structs.UserID `codec:"u"`
	TrustID           string         `codec:"t,omitempty"`
	ApplicationCredID string         `codec:"a,omitempty"`
}

// Count returns the number of slots that a group is to have, and whether the job has that group.
func (j *Job) Count(group string) (int, bool) {
	if i := slices.IndexFunc(j.Counts, func(c Count) bool { return c.Group == group }); i >= 0 {
		return j.Counts[i].Slots, true
	}
	return 0, false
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
// ModifyIndex is IfIndex, which is 0 for a new one. Too many jobs are KindQuota, too many slots
// KindInvalid.
type PutRequest struct {
	Job     Job      `codec:"j"`
	Version *Version `codec:"v,omitempty"` // nil keeps the present one
	IfIndex uint64   `codec:"ifx"`
	// Empty has the groups that must have no instances. If one has, the error is that of a changed job.
	Empty []string `codec:"empty,omitempty"`
}

// JobPut writes a job, adds the slots that it lacks, and retires those that it has too many.
var JobPut = fsm.RegisterOnce(380, "job-put", applyPut).Since(fsm.FormatJobs)

func applyPut(tx *state.Txn, r *PutRequest) (fsm.None, error) {
	j := &r.Job
	old := Get(tx, j.Key)
	if err := checkPut(tx, old, r); err != nil {
		return fsm.None{}, err
	}
	j.Version, j.CreatedAt = 0, j.UpdatedAt
	if old != nil {
		j.Version, j.CreatedAt = old.Version, old.CreatedAt
	}
	if v := r.Version; v != nil {
		deleteVersion(tx, j)
		j.Version++
		v.Key, v.Number = j.Key, j.Version
		versionTable.Put(tx, v)
	}
	jobTable.Put(tx, j)
	for s := range Slots(tx, j.Key) {
		align(tx, j, *s)
	}
	for _, c := range j.Counts {
		for i := 0; i < c.Slots && j.Goal == Running; i++ {
			if getSlot(tx, j.Key, c.Group, i) == nil {
				align(tx, j, Slot{Key: j.Key, Group: c.Group, Index: i})
			}
		}
	}
	finishPurge(tx, j)
	return fsm.None{}, nil
}

func checkPut(tx *state.Txn, old *Job, r *PutRequest) error {
	j := &r.Job
	switch {
	case old == nil && r.IfIndex != 0 || old != nil && old.ModifyIndex != r.IfIndex:
		return structs.Changedf("job %s was changed by another request", j.Job)
	case old == nil && r.Version == nil:
		return structs.Errorf(structs.KindInternal, "a new job needs a version")
	case old == nil && len(slices.Collect(OfProject(tx, j.ProjectID))) >= MaxJobs:
		return structs.Errorf(structs.KindQuota, "the project has %d jobs, which is the limit", MaxJobs)
	}
	for s := range Slots(tx, j.Key) {
		if s.InstanceID != "" && slices.Contains(r.Empty, s.Group) {
			return structs.Changedf("group %s has got an instance", s.Group)
		}
	}
	left := MaxSlots
	for _, c := range j.Counts {
		if c.Slots < 0 || c.Slots > left {
			return structs.Errorf(structs.KindInvalid, "invalid count %d of group %s (want 0 to %d: a job has at "+
				"most %d slots)", c.Slots, c.Group, left, MaxSlots)
		}
		left -= c.Slots
	}
	return nil
}

// finishPurge removes a purged job that has no slot left.
func finishPurge(tx *state.Txn, j *Job) {
	if j.Goal == Purged && slotTable.First(tx, "id", string(j.ProjectID), j.Job) == nil {
		deleteJob(tx, j)
	}
}

func init() { identities.OnProjectDelete(dropProject) }

// dropProject removes the jobs of a deleted project. Their instances stay, as all others do.
func dropProject(tx *state.Txn, id structs.ProjectID) {
	for j := range OfProject(tx, id) {
		for s := range Slots(tx, j.Key) {
			slotTable.Delete(tx, s.id()...)
		}
		deleteJob(tx, j)
	}
}

func deleteJob(tx *state.Txn, j *Job) {
	deleteVersion(tx, j)
	jobTable.Delete(tx, string(j.ProjectID), j.Job)
}
