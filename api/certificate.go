package api

import "time"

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
