package api

import (
	"context"
	"net/url"
)

// GuestAgent is the state of the agent in an instance's guest.
type GuestAgent struct {
	Answers bool   `json:"answers"`
	Version string `json:"version"` // as the guest says it; "" if it does not
}

// GuestAgent has the host of an instance ask the agent in its guest.
func (c *Client) GuestAgent(ctx context.Context, instanceID string) (v GuestAgent, err error) {
	return v, c.get(ctx, "/v1/instances/"+url.PathEscape(instanceID)+"/guest-agent", nil, &v)
}
