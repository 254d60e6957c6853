package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// RolloutSpec is a job file with a block multiregion, evaluated for each region.
type RolloutSpec struct {
	Name        string       `json:"name"`
	MaxParallel *int         `json:"max_parallel,omitempty"` // regions that deploy at one time; the default is 1
	OnFailure   string       `json:"on_failure,omitempty"`   // stop, which is the default, or revert
	Regions     []RegionSpec `json:"regions"`
}

// RegionSpec is the job of one region.
type RegionSpec struct {
	Name       string  `json:"name"`
	CheckIndex string  `json:"check_index,omitempty"` // that of the region's JobPlan
	Job        JobSpec `json:"job"`
}

// Rollout submits a job to several regions in order.
type Rollout struct {
	ID        string `json:"id"`
	Job       string `json:"job"`
	ProjectID string `json:"project_id"`
	UserID    string `json:"user_id"` // as whom it acts
	Region    string `json:"region"`  // whose leader runs it
	// Status is planning, copying, deploying or reverting, and then successful, failed or cancelled.
	Status      string          `json:"status"`
	Reason      string          `json:"reason"`
	MaxParallel int             `json:"max_parallel"`
	OnFailure   string          `json:"on_failure"`
	Regions     []RolloutRegion `json:"regions"`
	CreatedAt   Time            `json:"created_at"`
	UpdatedAt   Time            `json:"updated_at"`
}

// Active reports whether the rollout has not ended. r may be nil.
func (r *Rollout) Active() bool {
	return r != nil && r.Status != "successful" && r.Status != "failed" && r.Status != "cancelled"
}

// RolloutRegion says how far a rollout has come in a region.
type RolloutRegion struct {
	Name string `json:"name"`
	// Status is planning, planned, copying, ready, deploying, waiting, successful, failed, reverting or reverted.
	Status  string `json:"status"`
	Reason  string `json:"reason"`
	Version uint64 `json:"version,omitempty"` // of the region's job after the submission, or after the revert
}

// RolloutMark is what a job in any region knows of the rollout that has submitted it.
type RolloutMark struct {
	ID      string   `json:"id"`
	Region  string   `json:"region"` // that has the rollout
	Regions []string `json:"regions"`
	Version uint64   `json:"version"`       // of the job after the submission
	Run     uint64   `json:"run,omitempty"` // that the submission has started
}

// RunRollout begins a rollout in place of the job's last one, unless the plan of a region refuses it. Mistakes in
// the spec are an *InvalidError.
func (c *Client) RunRollout(ctx context.Context, spec *RolloutSpec) (r Rollout, err error) {
	err = c.put(ctx, jobPath(spec.Name)+"/rollout", spec, &r)
	return r, err
}

// Rollout returns the newest rollout of a job that the client's region has received.
func (c *Client) Rollout(ctx context.Context, name string) (r Rollout, err error) {
	err = c.get(ctx, jobPath(name)+"/rollout", nil, &r)
	return r, err
}

// CancelRollout asks the leader to end the rollout of a job. The jobs that it has submitted keep running. With
// purge, CancelRollout deletes the record of a rollout that has ended.
func (c *Client) CancelRollout(ctx context.Context, name string, purge bool) error {
	query := url.Values{"purge": {strconv.FormatBool(purge)}}
	response, err := c.do(ctx, http.MethodDelete, jobPath(name)+"/rollout", query, nil)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// PlanJobWithCopies is PlanJob as if the images that the client's region lacks had been copied from the region from.
func (c *Client) PlanJobWithCopies(ctx context.Context, spec *JobSpec, from string) (p JobPlan, err error) {
	err = c.exchange(ctx, http.MethodPut, jobPath(spec.Name)+"/plan", url.Values{"images_from": {from}}, spec, &p)
	return p, err
}

// RunMarkedJob is RunPlannedJob for a rollout. It does nothing if the job has a mark with that id, so it can be
// repeated.
func (c *Client) RunMarkedJob(ctx context.Context, spec *JobSpec, checkIndex string, m RolloutMark) (j Job, err error) {
	mark := strings.Join(append([]string{m.ID, m.Region}, m.Regions...), "@")
	err = c.exchange(ctx, http.MethodPut, jobPath(spec.Name), url.Values{"check_index": {checkIndex},
		"rollout": {mark}}, spec, &j)
	return j, err
}
