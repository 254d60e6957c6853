package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
)

// The statuses of a job.
const (
	JobChanging  = "changing"  // a slot is pending, starting or changing
	JobAvailable = "available" // every slot is
	JobDegraded  = "degraded"  // a slot is unhealthy, held, lost or blocked, and says why
	JobStopped   = "stopped"   // it has no instances
)

// Job is a set of groups of instances that the cluster keeps running. Events have only the fields up
// to UpdatedAt.
type Job struct {
	Name      string `json:"name"`
	ProjectID string `json:"project_id"`
	UserID    string `json:"user_id"` // as whom it acts
	Goal      string `json:"goal"`    // running, stopped or purged
	Version   uint64 `json:"version"`
	CreatedAt Time   `json:"created_at"`
	UpdatedAt Time   `json:"updated_at"`

	Status string         `json:"status,omitempty"`
	Slots  map[string]int `json:"slots,omitzero"` // how many are in each state
	Groups []JobGroup     `json:"groups,omitzero"`
	// Index is the log index of the answer, for WatchJob.
	Index uint64 `json:"index,omitempty"`
}

// JobGroup is a group of a job.
type JobGroup struct {
	Name      string `json:"name"`
	Count     int    `json:"count"`
	Available int    `json:"available"`
	FlavorID  string `json:"flavor_id"`
	ImageID   string `json:"image_id"`
}

// Slot is the place of one instance in a group. Events have only the fields up to Reason.
type Slot struct {
	Name       string `json:"name"`
	ProjectID  string `json:"project_id"`
	Job        string `json:"job"`
	Group      string `json:"group"`
	Index      int    `json:"index"`
	Version    uint64 `json:"version"` // of the job when its instance was created; 0 before the first
	InstanceID string `json:"instance_id"`
	// State is pending, starting, available, unhealthy, changing, held, lost, blocked or stopped.
	State  string `json:"state"`
	Reason string `json:"reason"`

	Addresses []string `json:"addresses,omitzero"`
	Host      string   `json:"host,omitempty"` // for administrators
}

func jobPath(name string) string { return "/v1/jobs/" + url.PathEscape(name) }

// Jobs lists the jobs of the token's project, or for administrators those of all.
func (c *Client) Jobs(ctx context.Context, allProjects bool) ([]Job, error) {
	return list[Job](ctx, c, "/v1/jobs", url.Values{"all_projects": {strconv.FormatBool(allProjects)}}, "jobs")
}

// Job returns a job of the token's project.
func (c *Client) Job(ctx context.Context, name string) (j Job, err error) {
	err = c.get(ctx, jobPath(name), nil, &j)
	return j, err
}

// WatchJob waits until a job or one of its slots has changed since Job.Index, and returns the job. After a
// minute without a change it returns the job as it is.
func (c *Client) WatchJob(ctx context.Context, name string, index uint64) (j Job, err error) {
	err = c.get(ctx, jobPath(name), url.Values{"index": {strconv.FormatUint(index, 10)}, "wait": {"1m"}}, &j)
	return j, err
}

// JobSlots lists the slots of a job by group and index.
func (c *Client) JobSlots(ctx context.Context, name string) ([]Slot, error) {
	return list[Slot](ctx, c, jobPath(name)+"/slots", nil, "slots")
}

// RunJob creates, changes or continues a job, and returns before its instances run. Mistakes in the
// spec are an *InvalidError.
func (c *Client) RunJob(ctx context.Context, spec *JobSpec) (j Job, err error) {
	err = c.put(ctx, jobPath(spec.Name), spec, &j)
	return j, err
}

// ScaleRequest sets the number of slots of a group. Group may be "" if the job has only one.
type ScaleRequest struct {
	Group string `json:"group,omitempty"`
	Count int    `json:"count"`
}

// ScaleJob sets the count of a group until the count in the job's file changes.
func (c *Client) ScaleJob(ctx context.Context, name string, request ScaleRequest) (j Job, err error) {
	err = c.put(ctx, jobPath(name)+"/scale", request, &j)
	return j, err
}

// StopOptions say what is deleted besides the instances of a job.
type StopOptions struct {
	Purge bool // its ports and the job itself
}

// StopJob begins to delete the instances of a job.
func (c *Client) StopJob(ctx context.Context, name string, o StopOptions) error {
	query := url.Values{"purge": {strconv.FormatBool(o.Purge)}}
	response, err := c.do(ctx, http.MethodDelete, jobPath(name), query, nil)
	if err != nil {
		return err
	}
	return response.Body.Close()
}
