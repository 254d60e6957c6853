package token

import (
	"cmp"
	"context"
	"encoding/base64"
	"math"
	"net"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// clockSkew is how far the clock of a client that signs requests may be ahead.
const clockSkew = 5 * time.Minute

// SignedRequest describes a request that a client signed with the keys of an ec2 credential, as the
// service that received it reports it. Its fields are named as in Keystone's API.
type SignedRequest struct {
	Access    string            `json:"access"`
	Signature string            `json:"signature"`
	Verb      string            `json:"verb"`
	Host      string            `json:"host"`
	Path      string            `json:"path"`
	Params    map[string]string `json:"params"`
	Headers   map[string]string `json:"headers"`
	BodyHash  string            `json:"body_hash"`
	Token     string            `json:"token"` // S3 only: the signed text in base64
}

// LoginSigned returns a token for the client that signed an EC2 request, with signature version 2
// or 4. The token is for the user and project of the access key, or for the trust or application
// credential that the key was created with.
func (s *Service) LoginSigned(ctx context.Context, q *SignedRequest) (*Issued, error) {
	return s.loginSigned(ctx, q, func(secret string) bool {
		return q.matches(secret, s.users.Now(), s.users.SignatureTTL)
	})
}

// LoginSignedS3 is LoginSigned for a request to S3.
func (s *Service) LoginSignedS3(ctx context.Context, q *SignedRequest) (*Issued, error) {
	return s.loginSigned(ctx, q, q.matchesS3)
}

func (s *Service) loginSigned(ctx context.Context, q *SignedRequest, matches func(secret string) bool) (*Issued,
	error) {
	st, err := s.auth.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	c := identities.GetCredential(st, identity.EC2CredentialID(q.Access))
	if c == nil || !identity.IsEC2(c) {
		return nil, structs.Errorf(structs.KindNotFound, "EC2 access key not found.")
	}
	if secret := identity.EC2KeysOf(c).Secret; secret == "" || !matches(secret) {
		return nil, identity.ErrUnauthorized
	}
	b, err := bearerOfKey(st, c)
	if err != nil {
		return nil, err
	}
	return s.IssueFor(ctx, st, b)
}

func bearerOfKey(st state.Reader, c *identities.Credential) (Bearer, error) {
	b := Bearer{User: c.UserID, Project: c.ProjectID, Trust: c.TrustID, AppCred: c.AppCredID,
		Methods: []string{"ec2credential"}}
	if c.TrustID != "" {
		trust := identities.GetTrust(st, c.TrustID)
		if trust == nil {
			return b, identity.ErrUnauthorized
		}
		if trust.Impersonation && c.UserID == trust.TrustorID { // the trustee created it while impersonating
			b.User = trust.TrusteeID
		}
	}
	return b, nil
}

// AccessKey returns the secret of an access key, and the rights of requests that are signed with it, by
// this server's state. It issues no token, and so refuses the keys of a trust with a number of uses.
// An unknown key is KindNotFound, and one whose user, project or roles are gone KindUnauthorized.
func (a *Authenticator) AccessKey(access string) (secret string, t *policy.Token, err error) {
	st, now := a.core.Stale(), structs.TimeOf(a.now())
	c := identities.GetCredential(st, identity.EC2CredentialID(access))
	if c == nil {
		st, err = a.newer(st)
		if c = identities.GetCredential(st, identity.EC2CredentialID(access)); c == nil && err != nil {
			return "", nil, err // this region may have missed the key
		}
	}
	if c == nil || !identity.IsEC2(c) || identity.EC2KeysOf(c).Secret == "" {
		return "", nil, cmp.Or(ready(st), error(structs.Errorf(structs.KindNotFound, "EC2 access key not found.")))
	}
	b, err := bearerOfKey(st, c)
	if trust := identities.GetTrust(st, c.TrustID); err != nil || trust != nil && trust.RemainingUses != nil {
		return "", nil, errInvalid
	}
	claimed := claims{user: b.User, project: b.Project, trust: b.Trust, appCred: b.AppCred, methods: b.Methods,
		issued: now, expires: math.MaxInt64}
	claimed.stamp = claimed.stampIn(st)
	if t, err = bind(st, claimed, now); err == nil {
		t, err = a.unlessOutdated(t)
	}
	return identity.EC2KeysOf(c).Secret, t, err
}

// matches checks a signature of version 2 or 4, which expires ttl after the request's time. Some
// clients sign the host without its port.
func (q *SignedRequest) matches(secret string, now time.Time, ttl time.Duration) bool {
	req := awssign.Request{Verb: q.Verb, Host: q.Host, Path: q.Path, Params: awssign.Values(q.Params),
		Headers: awssign.Header(q.Headers), BodyHash: q.BodyHash, OmitQuery: strings.EqualFold(q.Verb, "POST")}
	want, at, err := awssign.Sign(secret, req)
	if err != nil || !at.IsZero() && (now.Sub(at) > ttl || at.Sub(now) > clockSkew) {
		return false
	}
	if awssign.Equal(want, q.Signature) {
		return true
	}
	host, _, err := net.SplitHostPort(q.Host)
	if err != nil {
		return false
	}
	req.Host = host
	want, _, err = awssign.Sign(secret, req)
	return err == nil && awssign.Equal(want, q.Signature)
}

// matchesS3 checks a signature of S3. The S3 service checks its age, because such signatures may be
// valid for days.
func (q *SignedRequest) matchesS3(secret string) bool {
	text, err := base64.URLEncoding.DecodeString(strings.NewReplacer("+", "-", "/", "_").Replace(q.Token))
	if err != nil {
		return false
	}
	want, err := awssign.S3(secret, string(text))
	return err == nil && awssign.Equal(want, q.Signature)
}
