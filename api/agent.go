package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
)

// Member is an agent in the gossip pool.
type Member struct {
	Name   string            `json:"name"`
	Addr   string            `json:"addr"`
	Role   string            `json:"role"`
	Status string            `json:"status"`
	Tags   map[string]string `json:"tags"`
}

// Leader is the server that leads the cluster.
type Leader struct {
	ID   string `json:"id"`
	Addr string `json:"addr"` // of RPC
}

// Self describes the server that answers.
type Self struct {
	ServerID      string            `json:"server_id"`
	Region        string            `json:"region"`
	Version       string            `json:"version"`
	Leader        bool              `json:"leader"`
	LeaderID      string            `json:"leader_id"`
	LeaderAddr    string            `json:"leader_addr"`
	AppliedIndex  uint64            `json:"applied_index"`
	CommitIndex   uint64            `json:"commit_index"`
	LastContactMS int64             `json:"last_contact_ms"`
	Stats         map[string]string `json:"stats"` // of Raft
	Duties        []Duty            `json:"duties"`
}

// Duty is the state of one of the leader's duties.
type Duty struct {
	Name      string `json:"name"`
	Running   bool   `json:"running"`
	Runs      uint64 `json:"runs"`
	LastError string `json:"last_error"`
}

// Self returns the state of the server.
func (c *Client) Self(ctx context.Context) (self Self, err error) {
	return self, c.get(ctx, "/v1/agent/self", nil, &self)
}

// Health returns nil if the server has a leader and recent contact with it. It needs no token.
func (c *Client) Health(ctx context.Context) error {
	var health map[string]any
	return c.get(ctx, "/v1/agent/health", nil, &health)
}

// Members returns the agents in the gossip pool.
func (c *Client) Members(ctx context.Context) ([]Member, error) {
	return list[Member](ctx, c, "/v1/agent/members", nil, "members")
}

// ForceLeave removes an agent from the gossip pool. It fails with 409 unless the agent has failed or
// left. For administrators.
func (c *Client) ForceLeave(ctx context.Context, name string) error {
	return c.remove(ctx, "/v1/agent/members/"+url.PathEscape(name), false)
}

// Join makes the agent join others, given by the "host:port" of their Serf, and returns the number
// of those that answered.
func (c *Client) Join(ctx context.Context, addrs []string) (joined int, err error) {
	var answer struct {
		Joined int `json:"joined"`
	}
	err = c.put(ctx, "/v1/agent/join", map[string][]string{"addresses": addrs}, &answer)
	return answer.Joined, err
}

// Leader returns the leader. Without one the error has the status 503.
func (c *Client) Leader(ctx context.Context) (leader Leader, err error) {
	return leader, c.get(ctx, "/v1/status/leader", nil, &leader)
}

// Monitor streams the agent's log from level up until ctx ends. The caller closes the reader.
func (c *Client) Monitor(ctx context.Context, level string) (io.ReadCloser, error) {
	response, err := c.do(ctx, http.MethodGet, "/v1/agent/monitor", url.Values{"log_level": {level}}, nil)
	if err != nil {
		return nil, err
	}
	return response.Body, nil
}

// OpenAPI returns the description of /v1 in OpenAPI 3.1. It needs no token.
func (c *Client) OpenAPI(ctx context.Context) ([]byte, error) {
	return c.getBytes(ctx, "/v1/openapi.json", nil)
}
