package api

import (
	"context"
)

// PlanRequest describes instances for a dry run. FlavorID is required, and so is ImageID unless they
// boot from an existing volume.
type PlanRequest struct {
	FlavorID       string   `json:"flavor_id"`
	ImageID        string   `json:"image_id,omitempty"`
	Zone           string   `json:"zone,omitempty"`
	KeyName        string   `json:"key_name,omitempty"`
	AutoNetwork    bool     `json:"auto_network,omitempty"` // use the only network of the project
	NetworkIDs     []string `json:"network_ids,omitempty"`
	SecurityGroups []string `json:"security_groups,omitempty"`

	// Count is the number of instances, at most 10,000. If it is 0, the request is for one instance, an
	// exceeded quota is an error, and the plan has no remedies.
	Count   int            `json:"count,omitempty"`
	Hints   map[string]any `json:"hints,omitempty"`   // scheduler hints: strings or lists of strings
	Volumes []PlanVolume   `json:"volumes,omitempty"` // of each instance
	// WithoutHosts names hosts that take none of the instances; for administrators.
	WithoutHosts []string  `json:"without_hosts,omitempty"`
	AddHosts     *AddHosts `json:"add_hosts,omitempty"` // for administrators
}

// PlanVolume is an existing volume, or a new one with a size and an optional type.
type PlanVolume struct {
	VolumeID string `json:"volume_id,omitempty"`
	SizeGiB  int64  `json:"size_gib,omitempty"`
	Type     string `json:"type,omitempty"`
	Boot     bool   `json:"boot,omitempty"` // the root disk; a new one gets the image, if any
}

// AddHosts describes empty hosts that are like an existing one.
type AddHosts struct {
	Like  string `json:"like"` // name or id
	Count int    `json:"count"`
}

// Plan is the result of a dry run. It reserves nothing.
type Plan struct {
	Fits bool   `json:"fits"` // all instances do
	Host string `json:"host"` // of the first instance; for administrators
	// Explanation is that for the first instance without a host, or else for the first instance.
	Explanation Explanation `json:"explanation"`

	Index  uint64 `json:"index"` // of the state that the plan is for
	Count  int    `json:"count"`
	Placed int    `json:"placed"` // how many fit
	// QuotaAllows is how many of Count the quotas of instances, cores and memory allow.
	QuotaAllows int `json:"quota_allows"`
	// Refusal says why the next instance would be refused before it needs a host, or lack a volume.
	Refusal string `json:"refusal,omitempty"`
	// Partial is set if the time ran out. More instances may fit, and remedies may be missing.
	Partial bool `json:"partial"`

	// Hosts, NearestMiss, Best and Remedies are for administrators.
	Hosts       []HostCount  `json:"hosts,omitempty"` // those with the most instances first
	NearestMiss *Miss        `json:"nearest_miss,omitempty"`
	Best        []HostWeight `json:"best,omitempty"` // the five best hosts for the first instance
	Remedies    []Remedy     `json:"remedies,omitempty"`
}

// HostCount is the number of instances that a plan gives a host.
type HostCount struct {
	Host  string `json:"host"`
	Count int    `json:"count"`
}

// Miss is a host with all filters that refuse it.
type Miss struct {
	Host    string   `json:"host"`
	Filters []string `json:"filters"`
	Reasons []string `json:"reasons"` // one for each filter
}

// HostWeight is the weight of a host, and the part of each weigher that counts.
type HostWeight struct {
	Host     string             `json:"host"`
	Weight   float64            `json:"weight"`
	Weighers map[string]float64 `json:"weighers"`
}

// Remedy is a change after which all instances of a plan fit. All of its parts are needed.
type Remedy struct {
	Quota       map[string]int64   `json:"quota,omitempty"` // new limits
	EnableHosts []string           `json:"enable_hosts,omitempty"`
	AddHosts    *AddHosts          `json:"add_hosts,omitempty"`
	Migrations  []PlannedMigration `json:"migrations,omitempty"`
}

// PlannedMigration is a live migration of a remedy.
type PlannedMigration struct {
	InstanceID string `json:"instance_id"`
	From       string `json:"from"`
	To         string `json:"to"`
}

// Plan runs the scheduler for instances without creating them. It fails like the creation if the request
// is invalid. With a count, it fails with the status 429 while the server runs two other simulations.
func (c *Client) Plan(ctx context.Context, request PlanRequest) (plan Plan, err error) {
	err = c.put(ctx, "/v1/plan", request, &plan)
	return plan, err
}
