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
	AllowNoReturn     bool // the servers cannot keep the present state
}

func (o RestoreOptions) query() url.Values {
	query := url.Values{}
	for name, set := range map[string]bool{"force": o.Force, "allow_running": o.AllowRunning,
		"allow_other_cluster": o.AllowOtherCluster, "allow_authority": o.AllowAuthority,
		"allow_no_return": o.AllowNoReturn} {
		if set {
			query.Set(name, "true")
		}
	}
	return query
}

// RestoreSnapshotWith is RestoreSnapshot with a choice of risks.
func (c *Client) RestoreSnapshotWith(ctx context.Context, snapshot []byte, passphrase string,
	o RestoreOptions) (uint64, error) {
	r, err := c.RestoreState(ctx, snapshot, passphrase, o)
	return r.Index, err
}

// StateRestore is the result of a restore of the state.
type StateRestore struct {
	Index uint64 `json:"index"` // of the restored state
	// KeptState is the id under which the servers keep the replaced state. It is "" if they could not.
	KeptState string `json:"kept_state"`
}

// RestoreState restores a saved state as RestoreSnapshotWith does, and also returns the id of the kept state.
func (c *Client) RestoreState(ctx context.Context, snapshot []byte, passphrase string,
	o RestoreOptions) (r StateRestore, err error) {
	response, err := c.withPassphrase(passphrase).do(ctx, http.MethodPut, snapshotPath, o.query(), snapshot)
	if err == nil {
		err = decode(response, &r)
	}
	return r, err
}

func (c *Client) withPassphrase(passphrase string) *Client {
	return c.withHeader(http.Header{"X-Kilonova-Passphrase": {passphrase}, "Content-Type": {binaryType}})
}
