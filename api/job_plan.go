package api

import "context"

// JobPlan says what a submission would do.
type JobPlan struct {
	CheckIndex string `json:"check_index"` // makes a submission fail if the plan has changed
	Index      uint64 `json:"index"`       // of the state that was planned on
	// Changed is false if the submission would do nothing.
	Changed bool        `json:"changed"`
	Changes []JobChange `json:"changes"`
	Groups  []GroupPlan `json:"groups"`
	Fits    bool        `json:"fits"`    // on the hosts and in the quotas
	Partial bool        `json:"partial"` // the time ran out, so more may fit
	// PeakInstances is the most that the project would have, and InstanceQuota its limit, or -1 if unlimited.
	PeakInstances int64  `json:"peak_instances"`
	InstanceQuota int64  `json:"instance_quota"`
	QuotaError    string `json:"quota_error,omitempty"`
	// Copies has the ids of the images that must be copied into this region first. Only PlanJobWithCopies sets it.
	Copies []string `json:"copies,omitempty"`
}

// JobChange is a difference between two files. A group that is added or removed has no attribute.
type JobChange struct {
	Group     string `json:"group"` // "" is the job
	Attribute string `json:"attribute"`
	Old       string `json:"old"` // "" if it was not set
	New       string `json:"new"`
	Class     string `json:"class"` // none, in-place, resize, rebuild or replace
	// Diff has the changed lines of a value that Old and New show as hashes, each after "-" or "+". Readers get none.
	Diff string `json:"diff,omitempty"`
}

// GroupPlan counts what would happen to the slots of a group.
type GroupPlan struct {
	Name    string `json:"name"`
	Create  int    `json:"create"`
	InPlace int    `json:"in_place"`
	Resize  int    `json:"resize"`
	Rebuild int    `json:"rebuild"`
	Replace int    `json:"replace"`
	Remove  int    `json:"remove"`
	Extra   int    `json:"extra"`
	// Drifted counts the changed slots that only correct what users have done through other APIs.
	Drifted  int            `json:"drifted"`
	Unplaced int            `json:"unplaced"`
	Reason   string         `json:"reason,omitempty"` // why they do not fit
	Hosts    map[string]int `json:"hosts,omitempty"`  // new instances on each, for administrators
	// Losses names what slots would lose beyond what the changes of the file say, such as a volume that a user
	// has attached.
	Losses []string `json:"losses,omitempty"`
	// Gains names the balancers and their floating IPs that would be created.
	Gains []string `json:"gains,omitempty"`
}

// PlanJob says what RunJob would do, and changes nothing. Mistakes in the spec are an *InvalidError.
func (c *Client) PlanJob(ctx context.Context, spec *JobSpec) (p JobPlan, err error) {
	err = c.putJob(ctx, "/plan", nil, spec, &p)
	return p, err
}
