package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
)

const snapshotPath = "/v1/operator/snapshot"

// SaveSnapshot returns the cluster's state with all acknowledged changes, and the servers' keys. The
// passphrase encrypts both.
func (c *Client) SaveSnapshot(ctx context.Context, passphrase string) ([]byte, error) {
	response, err := c.withPassphrase(passphrase).do(ctx, http.MethodGet, snapshotPath, nil, nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	return io.ReadAll(response.Body)
}

// RestoreSnapshot replaces the cluster's state with a result of SaveSnapshot, and returns the new
// log index. It fails with 400 for a damaged snapshot, and without force with 409 for one that has
// running operations.
func (c *Client) RestoreSnapshot(ctx context.Context, snapshot []byte, passphrase string, force bool) (uint64, error) {
	return c.RestoreSnapshotWith(ctx, snapshot, passphrase, RestoreOptions{Force: force})
}

// RestoreOptions name the risks that a restore accepts. Any other is refused with 409.
type RestoreOptions struct {
	Force             bool // all risks
	AllowRunning      bool // the snapshot has running operations
	AllowOtherCluster bool // it replaces the instances of another cluster
	AllowAuthority    bool // it takes the authoritative region of a federation back
}

func (o RestoreOptions) query() url.Values {
	query := url.Values{}
	for name, set := range map[string]bool{"force": o.Force, "allow_running": o.AllowRunning,
		"allow_other_cluster": o.AllowOtherCluster, "allow_authority": o.AllowAuthority} {
		if set {
			query.Set(name, "true")
		}
	}
	return query
}

// RestoreSnapshotWith is RestoreSnapshot with a choice of risks.
func (c *Client) RestoreSnapshotWith(ctx context.Context, snapshot []byte, passphrase string,
	o RestoreOptions) (uint64, error) {
	response, err := c.withPassphrase(passphrase).do(ctx, http.MethodPut, snapshotPath, o.query(), snapshot)
	if err != nil {
		return 0, err
	}
	var result struct {
		Index uint64 `json:"index"`
	}
	err = decode(response, &result)
	return result.Index, err
}

func (c *Client) withPassphrase(passphrase string) *Client {
	return c.withHeader(http.Header{"X-Kilonova-Passphrase": {passphrase}, "Content-Type": {binaryType}})
}
