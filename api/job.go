package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
)

// The statuses of a job.
const (
	JobChanging  = "changing"  // a slot is pending, starting or changing, or will be
	JobAvailable = "available" // every slot of a service is
	JobDegraded  = "degraded"  // a slot is unhealthy, held, lost or blocked, and says why
	JobStopped   = "stopped"   // it has no instances
	JobRunning   = "running"   // a batch job has an open run
	JobIdle      = "idle"      // a batch job has none
)

// Job is a set of groups of instances that the cluster keeps running, or runs to their end. Events lack
// the fields that may be absent.
type Job struct {
	Name      string `json:"name"`
	ProjectID string `json:"project_id"`
	UserID    string `json:"user_id"` // as whom it acts
	Goal      string `json:"goal"`    // running, stopped or purged
	Version   uint64 `json:"version"`
	CreatedAt Time   `json:"created_at"`
	UpdatedAt Time   `json:"updated_at"`

	UserName   string         `json:"user_name,omitempty"` // with the built-in Identity service
	Type       string         `json:"type,omitempty"`      // service or batch
	Status     string         `json:"status,omitempty"`    // changing, available, degraded, stopped, running or idle
	Slots      map[string]int `json:"slots,omitzero"`      // how many are in each state, without those of finished runs
	Groups     []JobGroup     `json:"groups,omitzero"`
	Balancers  []JobBalancer  `json:"balancers,omitempty"`
	Deployment *Deployment    `json:"deployment,omitempty"` // of its version
	// Run is the run that a submission has started, or else the newest one.
	Run        *Run `json:"run,omitempty"`
	NextLaunch Time `json:"next_launch,omitzero"`
	// Rollout is set if a rollout has made the last submission.
	Rollout *RolloutMark `json:"rollout,omitempty"`
	// Warnings says which of its versions cannot be built, and why. Lists and stale reads have none.
	Warnings []string `json:"warnings,omitempty"`
	// KeptDisks lists the disks that the job's earlier instances have left.
	KeptDisks []KeptDisk `json:"kept_disks,omitempty"`
	// Index is the log index of the answer, after which a blocking read waits for a change.
	Index uint64 `json:"index,omitempty"`
}

// JobGroup is a group of a job.
type JobGroup struct {
	Name      string `json:"name"`
	Count     int    `json:"count"`
	Extra     int    `json:"extra"`
	Available int    `json:"available"`
	Flavor    string `json:"flavor"` // as the file names it
	FlavorID  string `json:"flavor_id"`
	Image     string `json:"image"`
	ImageID   string `json:"image_id"`
	// DNSName stands for its slots, on the networks of the project.
	DNSName string `json:"dns_name,omitempty"`
}

// JobBalancer is an address and port at which a load balancer serves the instances of a group.
type JobBalancer struct {
	Name            string `json:"name"`
	Group           string `json:"group"`
	ID              string `json:"id"` // of the load balancer
	Protocol        string `json:"protocol"`
	Address         string `json:"address"` // with the port
	FloatingAddress string `json:"floating_address,omitempty"`
	Status          string `json:"status"`  // online, degraded, error or offline
	Serving         int    `json:"serving"` // how many slots get its connections
	Reason          string `json:"reason,omitempty"`
}

// Slot is the place of one instance in a group. Of the fields that may be absent, events have only Run
// and ExitCode.
type Slot struct {
	Name       string `json:"name"`
	ProjectID  string `json:"project_id"`
	Job        string `json:"job"`
	Run        uint64 `json:"run,omitempty"`
	Group      string `json:"group"`
	Index      int    `json:"index"`
	Version    uint64 `json:"version"` // the job version that it runs or is moving to; 0 before its first
	InstanceID string `json:"instance_id"`
	// State is pending, starting, available, unhealthy, changing, held, lost, blocked or stopped. In a run
	// it ends as complete or failed.
	State    string `json:"state"`
	Reason   string `json:"reason"`
	ExitCode *int   `json:"exit_code,omitempty"`

	Extra       bool              `json:"extra,omitempty"`
	Due         string            `json:"due,omitempty"`     // a correction, reboot or replacement that waits its turn
	Drifted     []string          `json:"drifted,omitempty"` // what users have changed through other APIs
	Addresses   []string          `json:"addresses,omitzero"`
	FloatingIPs []string          `json:"floating_ips,omitempty"`
	Volumes     map[string]string `json:"volumes,omitempty"` // ids by name
	Host        string            `json:"host,omitempty"`    // for administrators
	Canary      bool              `json:"canary,omitempty"`  // it has a version that is not promoted yet
}

// JobVersion is a file that was submitted.
type JobVersion struct {
	Version   uint64  `json:"version"`
	UserID    string  `json:"user_id"`
	CreatedAt Time    `json:"created_at"`
	Stable    bool    `json:"stable"`            // its deployment has succeeded
	CopyOf    uint64  `json:"copy_of,omitempty"` // the version that a revert went back to
	Spec      JobSpec `json:"spec"`              // with hashes in place of user data, commands, env and files
	// Changes are those since the version before, if the job still has it.
	Changes []JobChange `json:"changes"`
}

// Deployment brings the slots of a service to a version.
type Deployment struct {
	ProjectID string `json:"project_id"`
	Job       string `json:"job"`
	Version   uint64 `json:"version"`
	// Status is running, waiting or paused, and then successful, failed or cancelled.
	Status    string   `json:"status"`
	Reason    string   `json:"reason"`
	Canaries  []string `json:"canaries,omitempty"` // the groups that wait for a promotion
	Reverts   bool     `json:"reverts,omitempty"`  // it follows a failed one
	StartedAt Time     `json:"started_at"`
	EndedAt   Time     `json:"ended_at,omitzero"`
}

// Run is one execution of a batch job.
type Run struct {
	ProjectID   string            `json:"project_id"`
	Job         string            `json:"job"`
	Number      uint64            `json:"number"`
	Version     uint64            `json:"version"`
	Status      string            `json:"status"` // running, and then complete, failed or cancelled
	Parameters  map[string]string `json:"parameters,omitempty"`
	ScheduledAt Time              `json:"scheduled_at,omitzero"`
	CreatedAt   Time              `json:"created_at"`
	EndedAt     Time              `json:"ended_at,omitzero"`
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

// WatchJob waits until a job, or one of its slots, deployments or runs, has changed since Job.Index, and
// returns the job. After a minute without a change it returns the job as it is.
func (c *Client) WatchJob(ctx context.Context, name string, index uint64) (j Job, err error) {
	err = c.get(ctx, jobPath(name), url.Values{"index": {strconv.FormatUint(index, 10)}, "wait": {"1m"}}, &j)
	return j, err
}

// JobSlots lists the slots of a job by run, group and index.
func (c *Client) JobSlots(ctx context.Context, name string) ([]Slot, error) {
	return list[Slot](ctx, c, jobPath(name)+"/slots", nil, "slots")
}

// JobSource returns the file of a version, or for 0 of the present one. Its text is "" if none was submitted.
func (c *Client) JobSource(ctx context.Context, name string, version uint64) (s JobSource, err error) {
	err = c.get(ctx, jobPath(name)+"/source", url.Values{"version": {strconv.FormatUint(version, 10)}}, &s)
	return s, err
}

// JobVersions lists the versions that a job keeps, the oldest first.
func (c *Client) JobVersions(ctx context.Context, name string) ([]JobVersion, error) {
	return list[JobVersion](ctx, c, jobPath(name)+"/versions", nil, "versions")
}

// JobDeployments lists the deployments of those versions.
func (c *Client) JobDeployments(ctx context.Context, name string) ([]Deployment, error) {
	return list[Deployment](ctx, c, jobPath(name)+"/deployments", nil, "deployments")
}

// JobRuns lists the runs that a batch job keeps, the oldest first.
func (c *Client) JobRuns(ctx context.Context, name string) ([]Run, error) {
	return list[Run](ctx, c, jobPath(name)+"/runs", nil, "runs")
}

// RunJob creates, changes or continues a job, and returns before its instances run. Mistakes in the
// spec are an *InvalidError.
func (c *Client) RunJob(ctx context.Context, spec *JobSpec) (Job, error) {
	return c.RunPlannedJob(ctx, spec, "")
}

// RunPlannedJob is RunJob that fails with status 409 unless the JobPlan of the spec would still have the
// check index. "0" wants that the job does not exist, and "" checks nothing.
func (c *Client) RunPlannedJob(ctx context.Context, spec *JobSpec, checkIndex string) (j Job, err error) {
	err = c.putJob(ctx, "", url.Values{"check_index": {checkIndex}}, spec, &j)
	return j, err
}

// putJob sends a spec to a path below its job.
func (c *Client) putJob(ctx context.Context, path string, query url.Values, spec *JobSpec, out any) error {
	if spec == nil || spec.Name == "" {
		return errors.New("the job has no name (want JobSpec.Name)")
	}
	return c.exchange(ctx, http.MethodPut, jobPath(spec.Name)+path, query, spec, out)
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

// RevertRequest names the version to go back to; 0 is the newest stable one before the present one.
type RevertRequest struct {
	Version uint64 `json:"version,omitempty"`
	// CheckIndex comes from the plan of the revert. If it is set and the job has changed, the status is 409.
	CheckIndex string `json:"check_index,omitempty"`
}

// PlanJobRevert tells what RevertJob would do with a version, and changes nothing.
func (c *Client) PlanJobRevert(ctx context.Context, name string, version uint64) (p JobPlan, err error) {
	err = c.put(ctx, jobPath(name)+"/revert-plan", RevertRequest{Version: version}, &p)
	return p, err
}

// RevertJob submits a copy of an earlier version.
func (c *Client) RevertJob(ctx context.Context, name string, request RevertRequest) (j Job, err error) {
	err = c.put(ctx, jobPath(name)+"/revert", request, &j)
	return j, err
}

// RestartRequest describes a restart of the slots of a service.
type RestartRequest struct {
	Slot    string `json:"slot,omitempty"`    // a name; "" is all
	Replace bool   `json:"replace,omitempty"` // new instances in place of reboots
	// NewVolumes restarts only slots whose volumes are missing, with new instances and empty volumes.
	NewVolumes bool `json:"new_volumes,omitempty"`
}

// RestartJob begins to restart slots, within the budgets of their groups.
func (c *Client) RestartJob(ctx context.Context, name string, request RestartRequest) (j Job, err error) {
	err = c.put(ctx, jobPath(name)+"/restart", request, &j)
	return j, err
}

// DeploymentOrder is what a user can tell a deployment.
type DeploymentOrder string

// The orders for a deployment.
const (
	Promote DeploymentOrder = "promote" // continues after the canaries
	Pause   DeploymentOrder = "pause"
	Resume  DeploymentOrder = "resume"
	Fail    DeploymentOrder = "fail" // ends it, and reverts it if the file says so
)

// OrderDeployment gives an order to the deployment of a job, whatever its version.
func (c *Client) OrderDeployment(ctx context.Context, name string, order DeploymentOrder) (Job, error) {
	return c.OrderDeploymentOf(ctx, name, 0, order)
}

// OrderDeploymentOf gives an order to the deployment of one version. It fails with status 409 if the job has another
// version by now. The version 0 matches any.
func (c *Client) OrderDeploymentOf(ctx context.Context, name string, version uint64,
	order DeploymentOrder) (j Job, err error) {
	query := url.Values{}
	if version != 0 {
		query.Set("version", fmt.Sprint(version))
	}
	err = c.exchange(ctx, http.MethodPut, jobPath(name)+"/"+url.PathEscape(string(order)), query, nil, &j)
	return j, err
}

// DispatchRequest describes a run of a batch job.
type DispatchRequest struct {
	Parameters map[string]string `json:"parameters,omitempty"` // become metadata of its instances
	Payload    []byte            `json:"payload,omitempty"`    // becomes a file in its guests
	// IdempotencyKey makes a repeated request return the first run, as long as the job keeps that.
	IdempotencyKey string `json:"idempotency_key,omitempty"`
}

// DispatchJob starts a run of a batch job.
func (c *Client) DispatchJob(ctx context.Context, name string, request DispatchRequest) (r Run, err error) {
	err = c.put(ctx, jobPath(name)+"/dispatch", request, &r)
	return r, err
}

// StopOptions say what is deleted besides the instances of a job.
type StopOptions struct {
	Purge   bool // its ports, its floating IPs and the job itself
	Volumes bool // with Purge, also the volumes of its slots
}

// StopJob begins to delete the instances of a job.
func (c *Client) StopJob(ctx context.Context, name string, o StopOptions) error {
	query := url.Values{"purge": {strconv.FormatBool(o.Purge)}, "volumes": {strconv.FormatBool(o.Volumes)}}
	response, err := c.do(ctx, http.MethodDelete, jobPath(name), query, nil)
	if err != nil {
		return err
	}
	return response.Body.Close()
}
