package jobs

import (
	"fmt"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// DeploymentStatus says how far a deployment is.
type DeploymentStatus string

// The statuses of a deployment.
const (
	DeploymentRunning    DeploymentStatus = "running"
	DeploymentWaiting    DeploymentStatus = "waiting" // for a promotion, or for slots that are held or lost
	DeploymentPaused     DeploymentStatus = "paused"
	DeploymentSuccessful DeploymentStatus = "successful"
	DeploymentFailed     DeploymentStatus = "failed"
	DeploymentCancelled  DeploymentStatus = "cancelled"
)

// Deployment brings the slots of a service to a version. Each version has one.
type Deployment struct {
	structs.Meta
	Key
	Version uint64           `codec:"v"`
	Status  DeploymentStatus `codec:"st"`
	Reason  string           `codec:"why,omitempty"`
	// Canaries has the groups whose canaries are available, and wait for their promotion.
	Canaries []string `codec:"canaries,omitempty"`
	Promoted []string `codec:"promoted,omitempty"`
	// Frozen has the groups that were scaled down while they had canaries. They get no further ones, and only a
	// user promotes them.
	Frozen []string `codec:"frozen,omitempty"`
	// Stable says that it has succeeded once. A job that was stopped deploys its version again.
	Stable bool `codec:"stable,omitempty"`
	// Reverts marks the deployment that follows a failed one. It has no canaries, and is not reverted.
	Reverts   bool         `codec:"rev,omitempty"`
	StartedAt structs.Time `codec:"started"`
	EndedAt   structs.Time `codec:"ended,omitempty"`
}

// Active reports whether the deployment has not ended. d may be nil.
func (d *Deployment) Active() bool {
	return d != nil && (d.Status == DeploymentRunning || d.Status == DeploymentWaiting || d.Status == DeploymentPaused)
}

// Gates reports whether a change of a group may only reach its canaries.
func (d *Deployment) Gates(g *Group) bool {
	return g.Update.Canary > 0 && !d.Reverts && !d.Stable && !slices.Contains(d.Promoted, g.Name)
}

var deploymentTable = state.NewTable("job_deployments", func(v *Deployment) []string { return v.numbered(v.Version) },
	state.NewIndex("halted", func(v *Deployment, keys *state.Keys) {
		if v.Status == DeploymentFailed || v.Status == DeploymentWaiting || v.Status == DeploymentPaused {
			keys.Add()
		}
	}))

// HaltedDeployments iterates over the deployments of all jobs that wait, are paused or have failed.
func HaltedDeployments(r state.Reader) iter.Seq[*Deployment] {
	return deploymentTable.Scan(r, "halted")
}

// Deployments iterates over the deployments of a job, the oldest first.
func Deployments(r state.Reader, k Key) iter.Seq[*Deployment] { return allOf(deploymentTable, r, k) }

// GetDeployment returns the deployment of a version, or nil for a batch job.
func GetDeployment(r state.Reader, k Key, version uint64) *Deployment {
	return getNumbered(deploymentTable, r, k, version)
}

// CurrentDeployment returns the deployment of a job's version, or nil for a batch job.
func CurrentDeployment(r state.Reader, j *Job) *Deployment { return GetDeployment(r, j.Key, j.Version) }

func deploy(tx *state.Txn, j *Job, stable bool) {
	deploymentTable.Put(tx, &Deployment{Key: j.Key, Version: j.Version, Status: DeploymentRunning, Stable: stable,
		StartedAt: j.UpdatedAt})
}

func cancelDeployment(tx *state.Txn, j *Job, why string) {
	if old := CurrentDeployment(tx, j); old.Active() {
		d := *old
		d.Status, d.Reason, d.Canaries, d.EndedAt = DeploymentCancelled, why, nil, j.UpdatedAt
		deploymentTable.Put(tx, &d)
	}
}

// freezeCanaries keeps a scaling from replacing a promotion: without it, the slots that are left would take
// the place of the canaries that go, until none has the old version.
func freezeCanaries(tx *state.Txn, old, j *Job) {
	for _, g := range CurrentVersion(tx, j).Groups {
		d := *CurrentDeployment(tx, j)
		from, to := old.Count(g.Name).Slots, j.Count(g.Name).Slots
		if to >= from || !d.Gates(&g) || slices.Contains(d.Frozen, g.Name) {
			continue
		}
		var outdated, begun bool
		for s := range GroupSlots(tx, j.Key, 0, g.Name) {
			outdated = outdated || (s.Version != 0 && s.Version != j.Version)
			begun = begun || (s.Version == j.Version && s.Index < from)
		}
		if outdated && (begun || to == 0) {
			d.Frozen = append(slices.Clip(d.Frozen), g.Name)
			deploymentTable.Put(tx, &d)
		}
	}
}

// Verdict is a new status of a deployment.
type Verdict struct {
	Status   DeploymentStatus `codec:"st"`
	Reason   string           `codec:"why,omitempty"`
	Canaries []string         `codec:"canaries,omitempty"`
	Promote  []string         `codec:"promote,omitempty"`
	// Revert lets a failure submit a copy of the last stable version, if there is another.
	Revert bool `codec:"rev,omitempty"`
}

// decide applies a verdict to the deployment of a job.
func decide(tx *state.Txn, old *Job, v *Verdict, now structs.Time) {
	j, d := *old, *CurrentDeployment(tx, old)
	d.Status, d.Reason, d.Canaries, d.Promoted = v.Status, v.Reason, v.Canaries, slices.Concat(d.Promoted, v.Promote)
	if d.Stable = d.Stable || d.Status == DeploymentSuccessful; !d.Active() {
		d.EndedAt = now
	}
	stable := StableVersion(tx, j.Key)
	reverts := v.Revert && stable != nil && !d.Reverts && !d.Stable
	if reverts {
		d.Reason += fmt.Sprintf("; version %d reverts to version %d", j.Version+1, stable.Number)
	}
	deploymentTable.Put(tx, &d)
	j.UpdatedAt = now
	switch {
	case reverts:
		again := stable.Copy()
		j.Counts, j.CheckIndex = CountsAfter(tx, &j, again), max(j.CheckIndex+1, tx.Index())
		addVersion(tx, &j, again)
		next := *CurrentDeployment(tx, &j)
		next.Reverts = true
		deploymentTable.Put(tx, &next)
		putJob(tx, &j)
	case d.Status == DeploymentSuccessful:
		j.Counts = countsOnSuccess(tx, &j, &d)
		if !slices.Equal(j.Counts, old.Counts) {
			putJob(tx, &j)
		}
		releaseFloatingIPs(tx, &j, stable)
		alignBalancers(tx, &j)
	}
}

// KeepsFloatingIPs reports whether a slot keeps the floating IPs that its version does not name. It does so
// until that version has succeeded, because a revert could not get the same addresses again.
func (s *Slot) KeepsFloatingIPs(r state.Reader) bool {
	d := GetDeployment(r, s.Key, s.Version)
	return d != nil && !d.Stable && keepsGuests(r)
}

// releaseFloatingIPs has the leader adjust the slots that may have kept floating IPs of the versions since
// stable, which may be nil.
func releaseFloatingIPs(tx *state.Txn, j *Job, stable *Version) {
	if !keepsGuests(tx) {
		return
	}
	for _, g := range CurrentVersion(tx, j).Groups {
		dropped := false
		for v := range Versions(tx, j.Key) {
			was := v.Group(g.Name)
			if was == nil || (stable != nil && v.Number < stable.Number) {
				continue
			}
			for i, n := range was.Networks[:min(len(was.Networks), len(g.Networks))] {
				dropped = dropped || (n.FloatingFrom != "" && n.FloatingFrom != g.Networks[i].FloatingFrom)
			}
		}
		for s := range GroupSlots(tx, j.Key, 0, g.Name) {
			if dropped && s.InstanceID != "" && s.Task == NoTask && s.State != SlotHeld {
				s.change(tx, func(s *Slot) { s.Task, s.Since = TaskAdjust, tx.Index() })
			}
		}
	}
}

// Order is what a user tells a deployment.
type Order string

// The orders for a deployment.
const (
	Promote Order = "promote"
	Pause   Order = "pause"
	Resume  Order = "resume"
	Fail    Order = "fail"
)

// OrderRequest gives an order to the deployment of a job. If its status does not allow that, the error is
// KindConflict.
type OrderRequest struct {
	Key
	Order Order        `codec:"o"`
	Now   structs.Time `codec:"now"`
	// Version is that of the deployment for which the order is meant; 0 is any.
	Version uint64 `codec:"v,omitempty" since:"19,drop"`
}

// CheckVersion refuses an order that is meant for another version than that of a job.
func (r *OrderRequest) CheckVersion(j *Job) error {
	if r.Version != 0 && r.Version != j.Version {
		return structs.Errorf(structs.KindConflict, "job %s has version %d, not %d: look at it again before you %s it",
			r.Job, j.Version, r.Version, r.Order)
	}
	return nil
}

// DeploymentOrder promotes, pauses, resumes or fails a deployment.
var DeploymentOrder = fsm.RegisterOnce(382, "job-deployment-order",
	func(tx *state.Txn, r *OrderRequest) (fsm.None, error) {
		j := Get(tx, r.Key)
		if j == nil || !CurrentDeployment(tx, j).Active() {
			return fsm.None{}, structs.Errorf(structs.KindConflict, "job %s has no deployment that goes on", r.Job)
		}
		if err := r.CheckVersion(j); err != nil {
			return fsm.None{}, err
		}
		d := CurrentDeployment(tx, j)
		v := Verdict{Status: DeploymentRunning, Canaries: d.Canaries}
		switch {
		case r.Order == Promote && len(d.Canaries) == 0:
			return fsm.None{}, structs.Errorf(structs.KindConflict, "job %s has no available canaries to promote",
				r.Job)
		case r.Order == Promote:
			v.Promote, v.Canaries = d.Canaries, nil
			if d.Status == DeploymentPaused {
				v.Status = d.Status
			}
		case r.Order == Pause:
			v.Status = DeploymentPaused
		case r.Order == Fail:
			v = Verdict{Status: DeploymentFailed, Reason: "a user has failed it",
				Revert: slices.ContainsFunc(CurrentVersion(tx, j).Groups, func(g Group) bool {
					return g.Update.AutoRevert
				})}
		case d.Status != DeploymentPaused:
			return fsm.None{}, structs.Errorf(structs.KindConflict, "the deployment of job %s is not paused", r.Job)
		}
		decide(tx, j, &v, r.Now)
		return fsm.None{}, nil
	})
