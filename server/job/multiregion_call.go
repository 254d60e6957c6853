package job

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/plugins/redirect"
)

// regionCall takes the next step of a rollout in one region, through that region's API. A step can be repeated,
// because its answer may be lost, or the leader before it has recorded the result.
type regionCall struct {
	*jobs.RegionProgress
	client *api.Client
	target *jobs.Target
	spec   *api.JobSpec
	mark   api.RolloutMark
}

// open sets the client and the spec.
func (c *regionCall) open(transport http.RoundTripper, token string) {
	c.client, _ = api.New(api.Config{Address: "http://region", // the transport ignores it
		HTTP:  &http.Client{Transport: transport, CheckRedirect: redirect.Check},
		Token: func(context.Context, bool) (string, error) { return token, nil }})
	_ = json.Unmarshal(c.target.Spec, &c.spec) // parseRollout has written it
}

// finalError is a failure of a step that a repetition would not change.
type finalError string

func (e finalError) Error() string { return string(e) }

func finalErrorf(format string, args ...any) error { return finalError(fmt.Sprintf(format, args...)) }

// explainCall returns the text of a step's error, which is the same for each repetition, and whether it is final.
func explainCall(err error) (text string, final bool) {
	if invalid, ok := errors.AsType[*api.InvalidError](err); ok {
		var all []string
		for _, p := range invalid.Problems {
			all = append(all, p.Message)
		}
		return strings.Join(all, "; "), true
	}
	if answer, ok := errors.AsType[*api.Error](err); ok {
		// A region may lack the key of a token for a moment. The leader itself finds that the owner is gone.
		return answer.Message, answer.Status < http.StatusInternalServerError &&
			!api.IsStatus(err, http.StatusUnauthorized, http.StatusRequestTimeout, http.StatusTooManyRequests)
	}
	if _, ok := errors.AsType[finalError](err); ok {
		return err.Error(), true
	}
	return cmp.Or(errors.Unwrap(err), err).Error(), false // without the address, which has no meaning
}

// step returns the region's next step in a stage of the rollout, or nil.
func (c *regionCall) step(whole jobs.Stage) func(context.Context) error {
	switch own := c.Stage; {
	case own == jobs.StagePlanning:
		return c.plan
	case own == jobs.StagePlanned && whole == jobs.StageCopying:
		return c.beginCopies
	case own == jobs.StageCopying:
		return c.awaitCopies
	case own == jobs.StageDeploying && c.Version == 0:
		return c.submit
	case own == jobs.StageDeploying || own == jobs.StageWaiting:
		return c.await
	case own == jobs.StageReverting:
		return c.revert
	}
	return nil
}

func (c *regionCall) plan(ctx context.Context) error {
	p, err := c.client.PlanJobWithCopies(ctx, c.spec, c.mark.Region)
	if err != nil {
		return err
	}
	j, err := c.client.Job(ctx, c.spec.Name) // a change after the plan makes its check index fail
	exists, wanted := err == nil, c.target.CheckIndex
	switch {
	case err != nil && !api.IsStatus(err, http.StatusNotFound):
		return err
	case wanted == "0" && exists:
		return finalErrorf("job %s exists already", j.Name)
	case wanted != "" && wanted != "0" && wanted != p.CheckIndex:
		return finalError("the job, its file or the meaning of a name has changed since the plan: plan again")
	case p.QuotaError != "":
		return finalError(p.QuotaError)
	}
	for _, g := range p.Groups {
		if g.Unplaced > 0 && !p.Partial {
			return finalErrorf("group %s has no room for %d: %s", g.Name, g.Unplaced, g.Reason)
		}
	}
	if c.CheckIndex, c.Copies = p.CheckIndex, p.Copies; j.Goal == string(jobs.Running) {
		c.Before = j.Version
	}
	if c.Stage = jobs.StageReady; len(c.Copies) > 0 {
		c.Stage = jobs.StagePlanned
	}
	return nil
}

const errReplaced = finalError("another request has changed the job meanwhile")

func (c *regionCall) submitted(j *api.Job) bool { return j.Rollout != nil && j.Rollout.ID == c.mark.ID }

func (c *regionCall) submit(ctx context.Context) error {
	j, err := c.client.RunMarkedJob(ctx, c.spec, c.CheckIndex, c.mark)
	switch {
	case err != nil:
		return err
	case !c.submitted(&j):
		return errReplaced
	}
	if c.Version, c.Run = j.Rollout.Version, j.Rollout.Run; j.Deployment == nil && c.Run == 0 {
		c.Stage = jobs.StageSuccessful // a periodic or parameterized job
	}
	return nil
}

// await reads the state of the deployment or run that the submission has begun.
func (c *regionCall) await(ctx context.Context) error {
	if c.Run > 0 {
		return c.awaitRun(ctx)
	}
	all, err := c.client.JobDeployments(ctx, c.spec.Name)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(d api.Deployment) bool { return d.Version == c.Version })
	if i < 0 {
		return errReplaced
	}
	switch d := all[i]; jobs.DeploymentStatus(d.Status) {
	case jobs.DeploymentRunning:
		c.Stage = jobs.StageDeploying
	case jobs.DeploymentWaiting, jobs.DeploymentPaused:
		c.Stage, c.Reason = jobs.StageWaiting, cmp.Or(d.Reason, "the deployment is paused")
	case jobs.DeploymentSuccessful:
		c.Stage = jobs.StageSuccessful
	default:
		return finalErrorf("deployment %s: %s", d.Status, d.Reason)
	}
	return nil
}

func (c *regionCall) awaitRun(ctx context.Context) error {
	all, err := c.client.JobRuns(ctx, c.spec.Name)
	i := slices.IndexFunc(all, func(r api.Run) bool { return r.Number == c.Run })
	switch {
	case err != nil:
		return err
	case i < 0:
		return errReplaced
	case all[i].Status == string(jobs.RunComplete):
		c.Stage = jobs.StageSuccessful
	case all[i].Status != string(jobs.RunRunning):
		return finalErrorf("run %d is %s", c.Run, all[i].Status)
	}
	return nil
}

// revert brings the job back to the version that ran before the rollout, or stops it if none did. It leaves a job
// alone that a user has stopped or submitted since.
func (c *regionCall) revert(ctx context.Context) error {
	j, err := c.client.Job(ctx, c.spec.Name)
	switch d := j.Deployment; {
	case api.IsStatus(err, http.StatusNotFound):
	case err != nil:
		return err
	case !c.submitted(&j) && c.Version > 0:
		return errReplaced
	case !c.submitted(&j), j.Goal != string(jobs.Running), j.Rollout.Version == c.Before:
	case c.Before == 0:
		return c.client.StopJob(ctx, j.Name, api.StopOptions{})
	case j.Version == j.Rollout.Version: // else its own failure or an earlier call has reverted it
		_, err = c.client.RevertJob(ctx, j.Name, api.RevertRequest{Version: c.Before})
		return err
	case d == nil || d.Status == string(jobs.DeploymentSuccessful):
	case d.Status == string(jobs.DeploymentRunning):
		return nil
	case d.Status == string(jobs.DeploymentWaiting) && len(d.Canaries) > 0: // a revert waits for no user
		if _, err = c.client.OrderDeployment(ctx, j.Name, api.Promote); api.IsStatus(err, http.StatusConflict) {
			return nil
		}
		return err
	default:
		return finalErrorf("deployment %s: %s", d.Status, d.Reason)
	}
	c.Stage, c.Version = jobs.StageReverted, j.Version
	return nil
}
