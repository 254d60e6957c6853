package api

import (
	"context"
)

// PlanRequest describes an instance for a dry run. FlavorID and ImageID are required.
type PlanRequest struct {
	FlavorID       string   `json:"flavor_id"`
	ImageID        string   `json:"image_id"`
	Zone           string   `json:"zone,omitempty"`
	KeyName        string   `json:"key_name,omitempty"`
	AutoNetwork    bool     `json:"auto_network,omitempty"` // use the only network of the project
	NetworkIDs     []string `json:"network_ids,omitempty"`
	SecurityGroups []string `json:"security_groups,omitempty"`
}

// Plan is the result of a dry run.
type Plan struct {
	Fits        bool        `json:"fits"`
	Host        string      `json:"host"` // for administrators
	Explanation Explanation `json:"explanation"`
}

// Plan runs the scheduler for an instance without creating it. It fails like the creation if the
// request is invalid or exceeds the quota.
func (c *Client) Plan(ctx context.Context, request PlanRequest) (plan Plan, err error) {
	err = c.put(ctx, "/v1/plan", request, &plan)
	return plan, err
}
