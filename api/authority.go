package api

import "time"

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
}
