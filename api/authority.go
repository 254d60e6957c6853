package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Authority is the CA of a project.
type Authority struct {
	PEM string `json:"pem"` // its certificate
	CRL string `json:"crl"` // in PEM
}

// IssuedCertificate is a certificate of a project's CA.
type IssuedCertificate struct {
	ID        string     `json:"id"` // a UUID, whose bits are the serial number
	Name      string     `json:"name"`
	Usage     string     `json:"usage"`
	UserID    string     `json:"user_id"`
	PEM       string     `json:"pem"`
	CreatedAt time.Time  `json:"created_at"`
	NotAfter  time.Time  `json:"not_after"`
	RevokedAt *time.Time `json:"revoked_at"`
}

// IssueRequest asks a project's CA for a certificate.
type IssueRequest struct {
	CSR   string `json:"csr"`             // in PEM; its key, DNS names and IP addresses count
	Name  string `json:"name,omitempty"`  // "" is the common name in CSR
	Usage string `json:"usage,omitempty"` // client, server or signing; "" is client
	Days  int    `json:"days,omitempty"`  // 0 is 365
	// User is the name or id of the holder; "" is the caller. A client certificate is revoked when its holder loses
	// access to the project. Only managers and administrators may name one.
	User string `json:"user,omitempty"`
}

// Authority returns the CA of the token's project.
func (c *Client) Authority(ctx context.Context) (a Authority, err error) {
	err = c.get(ctx, "/v1/ca", nil, &a)
	return a, err
}

// DeleteAuthority deletes the CA with its key and its list. The next certificate makes a new one.
func (c *Client) DeleteAuthority(ctx context.Context) error {
	return c.Call(ctx, http.MethodDelete, "/v1/ca", nil, nil)
}

// IssuedCertificates lists the certificates of the CA.
func (c *Client) IssuedCertificates(ctx context.Context) ([]IssuedCertificate, error) {
	return list[IssuedCertificate](ctx, c, "/v1/ca/certificates", nil, "certificates")
}

// IssuedCertificate returns a certificate of the CA.
func (c *Client) IssuedCertificate(ctx context.Context, id string) (issued IssuedCertificate, err error) {
	err = c.get(ctx, "/v1/ca/certificates/"+url.PathEscape(id), nil, &issued)
	return issued, err
}

// IssueCertificate has the CA sign a request.
func (c *Client) IssueCertificate(ctx context.Context, req IssueRequest) (issued IssuedCertificate, err error) {
	err = c.Call(ctx, http.MethodPost, "/v1/ca/certificates", req, &issued)
	return issued, err
}

// RevokeCertificate adds a certificate of the CA to its CRL, for good.
func (c *Client) RevokeCertificate(ctx context.Context, id string) error {
	return c.Call(ctx, http.MethodPut, "/v1/ca/certificates/"+url.PathEscape(id)+"/revoke", nil, nil)
}
