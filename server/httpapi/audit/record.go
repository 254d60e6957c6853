// Package audit records who was refused by a policy rule, and what administrators have changed. Each
// server writes the records of its own requests to files, and can also send them to syslog and to a
// webhook.
//
// Anybody can cause refusals without end, and any user changes of their own. Each kind of record
// therefore has its own files and queues, and cannot displace the others.
package audit

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Result is how a request ended.
type Result string

// The results of requests.
const (
	Done    Result = "done"    // or accepted, if the request starts an operation
	Failed  Result = "failed"  // for another reason than a rule
	Unknown Result = "unknown" // the client left or the server failed; the request may have had its effect
	Refused Result = "refused" // by a rule, or for wrong credentials
)

// Record is one request. It has no value of a header, a query or a body, because those can be
// secrets.
type Record struct {
	Time      time.Time `json:"time"`
	Server    string    `json:"server"`
	RequestID string    `json:"request_id"`
	Caller    *Caller   `json:"caller,omitempty"` // nil without a token
	// Account is the user whom a failed login or a password reset names, if that user exists.
	Account structs.UserID `json:"account,omitempty"`
	Address string         `json:"address"`
	Service string         `json:"service"`
	Method  string         `json:"method"`
	Path    string         `json:"path"`
	Action  string         `json:"action,omitempty"`  // of a POST to .../action
	Fields  []string       `json:"fields,omitempty"`  // names in the body
	Created string         `json:"created,omitempty"` // id of the new resource
	Rule    string         `json:"rule,omitempty"`    // that refused the request; if it was allowed, the route's
	Status  int            `json:"status"`
	Result  Result         `json:"result"`
	// ByAdministrator is set for a request of an administrator of the cloud.
	ByAdministrator bool `json:"-"`
}

// Caller describes the token of a request.
type Caller struct {
	UserID                  structs.UserID    `json:"user_id"`
	UserName                string            `json:"user_name"`
	ProjectID               structs.ProjectID `json:"project_id,omitempty"`
	DomainID                structs.DomainID  `json:"domain_id,omitempty"`
	System                  bool              `json:"system,omitempty"`
	TrustID                 string            `json:"trust_id,omitempty"`
	ApplicationCredentialID string            `json:"application_credential_id,omitempty"`
	AuditID                 string            `json:"audit_id,omitempty"` // names the token, and cannot be used as one
}
