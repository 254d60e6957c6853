package api

import (
	"context"
	"encoding/json"
	"net/url"
)

// Capacity says how many more instances fit. The numbers are alternatives: they do not add up.
type Capacity struct {
	Index   uint64           `json:"index"` // of the state that was counted
	Flavors []FlavorCapacity `json:"flavors"`
	Partial bool             `json:"partial"` // a count was cut short
}

// FlavorCapacity is the room for one flavor in one zone.
type FlavorCapacity struct {
	FlavorID string `json:"flavor_id"`
	Flavor   string `json:"flavor"`
	Zone     string `json:"zone"`
	Count    int    `json:"count"`
	// Limit is what ends first: a resource class such as MEMORY_MB, the name of a filter, or "quota".
	Limit   string `json:"limit"`
	Partial bool   `json:"partial"` // more may fit
}

// CapacityFilter narrows a count. The zero value counts all flavors in all zones, without quotas.
type CapacityFilter struct {
	Zone    string
	Project string // name or id; its flavors, quota and hosts count
}

// Capacity counts the instances that still fit. It is for administrators, and fails with the status 429
// while the server runs two other simulations.
func (c *Client) Capacity(ctx context.Context, f CapacityFilter) (capacity Capacity, err error) {
	query := url.Values{}
	if f.Zone != "" {
		query.Set("zone", f.Zone)
	}
	if f.Project != "" {
		query.Set("project", f.Project)
	}
	err = c.get(ctx, "/v1/capacity", query, &capacity)
	return capacity, err
}

// Failover says what the loss of each host or zone would mean for its instances.
type Failover struct {
	Index uint64 `json:"index"` // of the state that was examined
	By    string `json:"by"`    // host or zone
	// Survives is set if all domains were examined, and all their instances are movable.
	Survives bool            `json:"survives"`
	Domains  []FailureDomain `json:"domains"` // the fullest first
	Partial  bool            `json:"partial"` // the time ran out, so domains are missing
}

// FailureDomain is a host or a zone, with the number of its instances of each kind.
type FailureDomain struct {
	Name            string             `json:"name"`
	Movable         int                `json:"movable"`
	NoRoom          int                `json:"no_room"`
	DataUnreachable int                `json:"data_unreachable"`
	Blocked         int                `json:"blocked"`
	NeedFencing     int                `json:"need_fencing"`
	LoseDisks       int                `json:"lose_disks"`
	Instances       []FailoverInstance `json:"instances"`
}

// FailoverInstance says whether an instance could be evacuated if its host were lost.
type FailoverInstance struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Verdict is movable, no_room, data_unreachable, or blocked if the evacuation would be refused.
	Verdict      string `json:"verdict"`
	To           string `json:"to,omitempty"`     // the new host
	Filter       string `json:"filter,omitempty"` // that refuses the nearest host
	Reason       string `json:"reason,omitempty"`
	NeedsFencing bool   `json:"needs_fencing"` // an evacuation needs proof that the host is off
	LosesDisks   bool   `json:"loses_disks"`   // it has a local root disk or ephemeral disks

	Restart Restart `json:"restart"`
}

// Restart says whether the cluster would start an instance on another host if its own were lost.
type Restart struct {
	Restarts bool   `json:"restarts"`
	Reason   string `json:"reason,omitempty"` // why it would not
	// NeedsOperator says that it waits until someone has fenced the host, which has no automatic fence agent.
	NeedsOperator bool `json:"needs_operator,omitempty"`
	LosesDisks    bool `json:"loses_disks,omitempty"` // it would get new local disks
}

// InstanceRestart simulates the loss of an instance's host.
func (c *Client) InstanceRestart(ctx context.Context, id string) (r Restart, err error) {
	err = c.get(ctx, "/v1/instances/"+url.PathEscape(id)+"/failover", nil, &r)
	return r, err
}

// SetOnPartition sets what the guest of an instance does when its host's lease ends: "keep" or "stop".
func (c *Client) SetOnPartition(ctx context.Context, id, policy string) error {
	body, _ := json.Marshal(map[string]string{"on_partition": policy}) // strings cannot fail
	return c.putInstance(ctx, id, "on-partition", body)
}

// Failover simulates the loss of each host, or of each zone if by is "zone". It is for administrators, and
// fails with the status 429 while the server runs two other simulations.
func (c *Client) Failover(ctx context.Context, by string) (failover Failover, err error) {
	query := url.Values{}
	if by != "" {
		query.Set("by", by)
	}
	err = c.get(ctx, "/v1/capacity/failover", query, &failover)
	return failover, err
}
