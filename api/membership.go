package api

import (
	"context"
	"net/url"
)

// JoinTokenRequest describes a new join token.
type JoinTokenRequest struct {
	Role       string `json:"role,omitempty"`        // client (the default) or server
	HostID     string `json:"host_id,omitempty"`     // an existing host that is to get a new key
	TTLSeconds int64  `json:"ttl_seconds,omitempty"` // 0 is an hour
}

// JoinToken lets machines join the cluster.
type JoinToken struct {
	ID        string `json:"id"`
	Role      string `json:"role"`
	HostID    string `json:"host_id"`
	CreatedAt Time   `json:"created_at"`
	ExpiresAt Time   `json:"expires_at"`
	Token     string `json:"token,omitempty"` // only CreateJoinToken returns it
}

// CreateJoinToken creates a join token. It fails with 409 if the cluster has no CA of its own.
func (c *Client) CreateJoinToken(ctx context.Context, request JoinTokenRequest) (token JoinToken, err error) {
	err = c.put(ctx, "/v1/membership/tokens", request, &token)
	return token, err
}

// JoinTokens returns the join tokens that can still be used, or whose hosts have not registered.
func (c *Client) JoinTokens(ctx context.Context) ([]JoinToken, error) {
	return list[JoinToken](ctx, c, "/v1/membership/tokens", nil, "tokens")
}

// RevokeJoinToken revokes a join token. Servers and registered hosts that have used it remain.
func (c *Client) RevokeJoinToken(ctx context.Context, id string) error {
	return c.remove(ctx, "/v1/membership/tokens/"+url.PathEscape(id), false)
}

// GossipKeys returns the fingerprints of the server's gossip keys, first of the one that encrypts.
func (c *Client) GossipKeys(ctx context.Context) ([]string, error) {
	return list[string](ctx, c, "/v1/membership/keyring", nil, "keys")
}

// RotateGossipKey replaces the gossip key. It returns the agents that were not reached; they fetch
// the key later.
func (c *Client) RotateGossipKey(ctx context.Context) (missed []string, err error) {
	var out struct {
		Missed []string `json:"missed"`
	}
	err = c.put(ctx, "/v1/membership/keyring/rotate", struct{}{}, &out)
	return out.Missed, err
}
