package api

import (
	"context"
	"net/url"
)

// BootstrapRequest describes the first administrator of a cluster. The agent chooses defaults for
// empty fields.
type BootstrapRequest struct {
	// Secret is the content of the file bootstrap-secret in the data directory of the called server.
	Secret      string `json:"secret,omitempty"`
	UserName    string `json:"user_name,omitempty"`
	ProjectName string `json:"project_name,omitempty"`
	Password    string `json:"password,omitempty"`
}

// Administrator is the user that Bootstrap created. No later request returns the password.
type Administrator struct {
	UserName    string `json:"user_name"`
	ProjectName string `json:"project_name"`
	DomainName  string `json:"domain_name"`
	Password    string `json:"password"`
	AuthURL     string `json:"auth_url"`
	Region      string `json:"region"`
}

// Bootstrap creates the first administrator. A cluster accepts this once, without a token. Later
// calls fail with 409.
func (c *Client) Bootstrap(ctx context.Context, request BootstrapRequest) (admin Administrator, err error) {
	return admin, c.put(ctx, "/v1/identity/bootstrap", request, &admin)
}

// PasswordReset is the request and the result of ResetPassword.
type PasswordReset struct {
	// Secret is the content of the file reset-secret in the data directory of the called server. It is
	// valid for one request.
	Secret     string `json:"secret,omitempty"`
	UserName   string `json:"user_name,omitempty"`   // "" is admin
	DomainName string `json:"domain_name,omitempty"` // "" is Default
	Password   string `json:"password,omitempty"`    // "" generates one
}

// ResetPassword sets a user's password, enables the user and ends the user's tokens. It needs no token.
func (c *Client) ResetPassword(ctx context.Context, request PasswordReset) (done PasswordReset, err error) {
	return done, c.put(ctx, "/v1/identity/reset-password", request, &done)
}

// AllowedRules tells which rules of the policy let the caller act in its own project. Without names it answers for
// all.
func (c *Client) AllowedRules(ctx context.Context, names ...string) (map[string]bool, error) {
	var answer struct{ Rules map[string]bool }
	err := c.get(ctx, "/v1/policy/allowed", url.Values{"rule": names}, &answer)
	return answer.Rules, err
}
