package api

import (
	"context"
	"net/http"
	"net/url"
)

// Peer is a server in the Raft configuration. If it is unreachable, the fields about its state are empty.
type Peer struct {
	ID           string `json:"id"`
	Name         string `json:"name"`
	Addr         string `json:"addr"`
	Voter        bool   `json:"voter"`
	Leader       bool   `json:"leader"`
	Health       string `json:"health"` // "ok", "unreachable", or why it cannot answer requests
	AppliedIndex uint64 `json:"applied_index"`
	Format       uint32 `json:"format"`      // newest log format that it can apply
	CheckIndex   uint64 `json:"check_index"` // log index of its newest state check
	CheckHash    string `json:"check_hash"`  // SHA-256 of its state at that index
	RootKey      string `json:"root_key"`    // name of its root key
	Images       string `json:"images"`      // its copies of image data: "complete", "copying" or "waiting"
}

// Peers returns the servers in the Raft configuration.
func (c *Client) Peers(ctx context.Context) ([]Peer, error) {
	return list[Peer](ctx, c, "/v1/operator/raft/peers", nil, "peers")
}

// PeerAddresses returns the RPC addresses of those servers, without asking them.
func (c *Client) PeerAddresses(ctx context.Context) ([]string, error) {
	return list[string](ctx, c, "/v1/status/peers", nil, "peers")
}

// LogFormat returns the log format that the cluster uses.
func (c *Client) LogFormat(ctx context.Context) (uint32, error) {
	var answer struct {
		Format uint32 `json:"format"`
	}
	err := c.get(ctx, "/v1/operator/raft/peers", nil, &answer)
	return answer.Format, err
}

// RemovePeer removes a lost server from Raft. It fails with 409 for the leader, for a server that
// is alive and, without force, if no majority of the remaining servers is alive. For
// administrators.
func (c *Client) RemovePeer(ctx context.Context, id string, force bool) error {
	return c.remove(ctx, "/v1/operator/raft/peers/"+url.PathEscape(id), force)
}

// TransferLeadership makes another voter the leader, and returns it.
func (c *Client) TransferLeadership(ctx context.Context) (Leader, error) {
	return trigger[Leader](ctx, c, "/v1/operator/raft/transfer-leadership")
}

// CheckState makes all servers compare their states now, and returns them with their hashes.
func (c *Client) CheckState(ctx context.Context) ([]Peer, error) {
	answer, err := trigger[struct{ Peers []Peer }](ctx, c, "/v1/operator/raft/check")
	return answer.Peers, err
}

// RotateRootKey replaces the key that encrypts logs and snapshots, and returns the servers.
func (c *Client) RotateRootKey(ctx context.Context) ([]Peer, error) {
	answer, err := trigger[struct{ Peers []Peer }](ctx, c, "/v1/operator/root-key/rotate")
	return answer.Peers, err
}

// trigger sends a POST request without a body and decodes the JSON response.
func trigger[T any](ctx context.Context, c *Client, path string) (out T, err error) {
	response, err := c.do(ctx, http.MethodPost, path, nil, nil)
	if err == nil {
		err = decode(response, &out)
	}
	return out, err
}
