package api

import (
	"context"
	"net/url"
)

// Secret is a value of a project, which jobs write to files in their guests.
type Secret struct {
	Name      string   `json:"name"`
	Version   uint64   `json:"version"`
	UserID    string   `json:"user_id"` // who wrote that version
	UpdatedAt Time     `json:"updated_at"`
	Jobs      []string `json:"jobs"`            // that use it
	Outdated  []string `json:"outdated"`        // the jobs whose version names an older one
	Value     []byte   `json:"value,omitempty"` // only Client.Secret returns it
}

// SecretRequest has the value of a secret, of up to 64 KiB.
type SecretRequest struct {
	Value []byte `json:"value"`
}

// RenewRequest names the secret whose newest version a job is to get.
type RenewRequest struct {
	Secret string `json:"secret"`
}

func secretPath(name string) string { return "/v1/secrets/" + url.PathEscape(name) }

// Secrets lists the secrets of the token's project, without their values.
func (c *Client) Secrets(ctx context.Context) ([]Secret, error) {
	return list[Secret](ctx, c, "/v1/secrets", nil, "secrets")
}

// Secret returns a secret with its value.
func (c *Client) Secret(ctx context.Context, name string) (s Secret, err error) {
	err = c.get(ctx, secretPath(name), nil, &s)
	return s, err
}

// PutSecret creates a secret, or gives it a new version. Jobs keep theirs until RunJob or RenewJobSecret.
func (c *Client) PutSecret(ctx context.Context, name string, value []byte) (s Secret, err error) {
	err = c.put(ctx, secretPath(name), SecretRequest{value}, &s)
	return s, err
}

// DeleteSecret deletes all versions of a secret. It fails with status 409 while a job uses it.
func (c *Client) DeleteSecret(ctx context.Context, name string) error {
	return c.remove(ctx, secretPath(name), false)
}

// RenewJobSecret submits a copy of a job's version with the newest version of a secret. It starts no run.
func (c *Client) RenewJobSecret(ctx context.Context, name, secret string) (j Job, err error) {
	err = c.put(ctx, jobPath(name)+"/renew", RenewRequest{secret}, &j)
	return j, err
}
