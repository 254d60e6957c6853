package token

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Service logs users in and issues their tokens. Safe for concurrent use.
type Service struct {
	auth  *Authenticator
	users *identity.Service
}

// NewService returns a service that issues tokens which auth verifies.
func NewService(auth *Authenticator, users *identity.Service) *Service { return &Service{auth, users} }

// Issued is a new token.
type Issued struct {
	Text  string // for X-Auth-Token
	Token *policy.Token
	// State is the state that the token was issued with. Describe the token with it: another state
	// of this server may be older and lack its user or project.
	State state.Reader
}

// Bearer identifies whom a token is issued for, after the caller has authenticated them.
type Bearer struct {
	User    structs.UserID // of a trust the trustee
	Project structs.ProjectID
	// Trust and AppCred are the trust or application credential that the bearer acts with, or "".
	Trust, AppCred string
	Methods        []string // by which the bearer was authenticated
}

// IssueFor issues a token for a bearer. As after a login, the token has the bearer's roles at the
// time of each use, so it needs at least one role on the project.
func (s *Service) IssueFor(ctx context.Context, st state.Reader, b Bearer) (*Issued, error) {
	now := s.users.Time()
	return s.issue(ctx, st, claims{user: b.User, project: b.Project, trust: b.Trust, appCred: b.AppCred,
		methods: b.Methods, issued: now, expires: now.Add(s.users.TokenTTL), audit: newAuditID()})
}

// issue returns a token with the claims, after checking that they hold. A token of a trust consumes
// one of the trust's uses.
func (s *Service) issue(ctx context.Context, st state.Reader, c claims) (*Issued, error) {
	c.expires, c.stamp = expiry(st, c), c.stampIn(st)
	t, err := bind(st, c, c.issued)
	if err != nil {
		if c.trust != "" && structs.IsKind(err, structs.KindUnauthorized) { // Keystone answers 403 here
			err = identity.ErrForbidden
		}
		return nil, err
	}
	if _, err := s.auth.unlessOutdated(t); err != nil {
		return nil, err
	}
	text, err := s.auth.sign(st, c)
	if err != nil {
		return nil, err
	}
	if trust := identities.GetTrust(st, c.trust); trust != nil && trust.RemainingUses != nil {
		_, err := identities.TrustUse.Propose(ctx, s.auth.core, &identities.TrustUseRequest{ID: trust.ID, At: c.issued})
		if structs.IsKind(err, structs.KindNotFound) {
			err = errInvalid
		}
		if err != nil {
			return nil, err
		}
	}
	return &Issued{Text: text, Token: t, State: st}, nil
}

// expiry returns when a token expires: not after its trust or application credential.
func expiry(st state.Reader, c claims) structs.Time {
	at := c.expires
	if a := identities.GetApplicationCredential(st, c.appCred); a != nil && !a.ExpiresAt.IsZero() {
		at = min(at, a.ExpiresAt)
	}
	if t := identities.GetTrust(st, c.trust); t != nil && !t.ExpiresAt.IsZero() {
		at = min(at, t.ExpiresAt)
	}
	return at
}

// Revoke makes a token invalid. Tokens that were made from it stay valid, as in Keystone.
func (s *Service) Revoke(ctx context.Context, t *policy.Token) error {
	_, err := identities.TokenRevoke.Propose(ctx, s.auth.core, &identities.TokenRevokeRequest{
		Revocation: identities.Revocation{AuditID: t.AuditID, ExpiresAt: t.ExpiresAt}})
	return err
}
