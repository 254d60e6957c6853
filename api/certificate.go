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

// Certificates lists the certificates of the token's project.
func (c *Client) Certificates(ctx context.Context) ([]Certificate, error) {
	return list[Certificate](ctx, c, "/v1/certificates", url.Values{}, "certificates")
}

// CreateCertificate stores a certificate in the token's project.
func (c *Client) CreateCertificate(ctx context.Context, request CertificateRequest) (stored Certificate, err error) {
	err = c.put(ctx, "/v1/certificates", request, &stored)
	return stored, err
}

// DeleteCertificate removes a certificate. Images that are signed with it cannot be used afterwards.
func (c *Client) DeleteCertificate(ctx context.Context, id string) error {
	response, err := c.do(ctx, http.MethodDelete, "/v1/certificates/"+url.PathEscape(id), nil, nil)
	if err != nil {
		return err
	}
	return response.Body.Close()
}
