package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Certificate is an X.509 certificate with which a project verifies the signatures of images.
type Certificate struct {
	ID          string    `json:"id"`
	Name        string    `json:"name"`
	Subject     string    `json:"subject"`
	Issuer      string    `json:"issuer"`
	NotBefore   time.Time `json:"not_before"`
	NotAfter    time.Time `json:"not_after"`
	Fingerprint string    `json:"fingerprint"` // SHA-256, in hexadecimal digits
	PEM         string    `json:"pem"`
	CreatedAt   time.Time `json:"created_at"`
}

// CertificateRequest is a certificate to store.
type CertificateRequest struct {
	ID   string `json:"id,omitempty"`   // a UUID; "" is a new one
	Name string `json:"name,omitempty"` // "" is the common name of its subject
	PEM  string `json:"pem"`
}

// Certificates lists the certificates with which the token's project verifies images.
func (c *Client) Certificates(ctx context.Context) ([]Certificate, error) {
	return list[Certificate](ctx, c, "/v1/certificates", nil, "certificates")
}

// Certificate returns one of Certificates.
func (c *Client) Certificate(ctx context.Context, id string) (found Certificate, err error) {
	err = c.get(ctx, "/v1/certificates/"+url.PathEscape(id), nil, &found)
	return found, err
}

// CreateCertificate stores a certificate that verifies images.
func (c *Client) CreateCertificate(ctx context.Context, req CertificateRequest) (stored Certificate, err error) {
	err = c.Call(ctx, http.MethodPost, "/v1/certificates", req, &stored)
	return stored, err
}

// DeleteCertificate deletes one of Certificates. The images that need it cannot be used afterwards.
func (c *Client) DeleteCertificate(ctx context.Context, id string) error {
	return c.Call(ctx, http.MethodDelete, "/v1/certificates/"+url.PathEscape(id), nil, nil)
}
