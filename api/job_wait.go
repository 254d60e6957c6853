package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
)

// ErrWaiting is the error of WaitJob for a deployment that is paused, or waits for a promotion or for held slots.
var ErrWaiting = errors.New("the deployment waits")

// Settled reports whether a job has stopped changing, for better or worse.
func (j *Job) Settled() bool {
	return j.Status != JobChanging && (j.Deployment == nil || j.Deployment.Status != "running")
}

// WaitJob takes the answer to RunJob or another change, waits until the job has settled and its Run has ended, and
// returns the job. It is an error if that deployment or run has not succeeded, or if the job settles as degraded, and
// ErrWaiting if canaries need a promotion. A deployment without room goes on trying, so give ctx a deadline;
// JobSlots then has the reasons. A purge ends with 404.
//
// Only in the answer to RunJob is Run a new one. In others it is the newest, so set it to nil to leave it out.
func (c *Client) WaitJob(ctx context.Context, changed Job) (Job, error) {
	var runErr error
	if changed.Run != nil {
		_, runErr = c.WaitRun(ctx, *changed.Run)
	}
	read := func(c *Client) (Job, error) { return c.Job(ctx, changed.Name) }
	j, err := await(ctx, c, read, func(j Job) bool { return changed.Run != nil || j.Settled() })
	if j.Name == "" {
		j = changed
	}
	if err != nil || changed.Run != nil {
		return j, cmp.Or(runErr, err)
	}
	if err := c.current(nil).DeploymentFailure(ctx, changed); err != nil {
		return j, err
	}
	switch d := j.Deployment; {
	case d.underway():
		return j, fmt.Errorf("%w: %s", ErrWaiting, cmp.Or(d.Reason, d.Status))
	case j.Status == JobDegraded:
		return j, fmt.Errorf("job %s is degraded; its slots have the reasons", j.Name)
	}
	return j, nil
}

func (d *Deployment) underway() bool {
	return d != nil && slices.Contains([]string{"running", "waiting", "paused"}, d.Status)
}

// DeploymentError is a deployment that has failed or was cancelled.
type DeploymentError struct{ Deployment Deployment }

func (e *DeploymentError) Error() string {
	outcome := "has failed"
	if e.Deployment.Status == "cancelled" {
		outcome = "was cancelled"
	}
	return fmt.Sprintf("the deployment of version %d %s: %s", e.Deployment.Version, outcome, e.Deployment.Reason)
}

// DeploymentFailure returns a *DeploymentError if the deployment that was underway in an earlier answer has ended
// without success. The job itself does not show that after a revert.
func (c *Client) DeploymentFailure(ctx context.Context, earlier Job) error {
	if !earlier.Deployment.underway() {
		return nil
	}
	all, err := c.JobDeployments(ctx, earlier.Name)
	for _, d := range all {
		if d.Version == earlier.Version && (d.Status == "failed" || d.Status == "cancelled") {
			return &DeploymentError{d}
		}
	}
	return err
}

// WaitRun waits until a run of a batch job has ended, and returns it. It is an error unless the run is complete.
func (c *Client) WaitRun(ctx context.Context, run Run) (Run, error) {
	kept := false
	read := func(c *Client) ([]Run, error) { return c.JobRuns(ctx, run.Job) }
	_, err := await(ctx, c, read, func(all []Run) bool {
		i := slices.IndexFunc(all, func(r Run) bool { return r.Number == run.Number })
		kept = i >= 0
		if kept {
			run = all[i]
		}
		return !kept || run.Status != "running"
	})
	switch {
	case err != nil || run.Status == "complete":
		return run, err
	case !kept:
		return run, fmt.Errorf("job %s has no record of run %d", run.Job, run.Number)
	}
	return run, fmt.Errorf("run %d of job %s has ended as %s", run.Number, run.Job, run.Status)
}
