package api

import (
	"context"
	"net/url"
	"strconv"
)

// Liveness says whether the guest of an instance answers ARP or NDP on one of its ports.
type Liveness struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	ProjectID string `json:"project_id"`
	Alive     bool   `json:"alive"`
	Problem   string `json:"problem"` // why the guest was not asked
}

// Ping has the host of an instance ask its guest.
func (c *Client) Ping(ctx context.Context, instanceID string) (v Liveness, err error) {
	return v, c.get(ctx, "/v1/instances/"+url.PathEscape(instanceID)+"/ping", nil, &v)
}

// PingAll is Ping for the instances of the project, or for administrators of all projects.
func (c *Client) PingAll(ctx context.Context, allProjects bool) (all []Liveness, err error) {
	return all, c.get(ctx, "/v1/ping", url.Values{"all_projects": {strconv.FormatBool(allProjects)}}, &all)
}

// ResetNetwork has the host of an instance plug its ports anew. For administrators.
func (c *Client) ResetNetwork(ctx context.Context, instanceID string) error {
	return c.putInstance(ctx, instanceID, "reset-network", nil)
}
