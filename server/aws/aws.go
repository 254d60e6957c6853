// Package aws has what the EC2 and S3 APIs share: it finds the service that a request is signed for,
// verifies the signature with Identity's EC2 credentials, and limits the failures of an address.
package aws

import (
	"fmt"
	"net/http"
	"net/netip"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/time/rate"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Keys knows access keys. token.Authenticator is one.
type Keys interface {
	AccessKey(access string) (secret string, t *policy.Token, err error)
}

// The Reason of the errors of Verify, which are S3's codes.
const (
	Malformed  = "AuthorizationHeaderMalformed"
	UnknownKey = "InvalidAccessKeyId"
	Mismatch   = "SignatureDoesNotMatch"
	Skewed     = "RequestTimeTooSkewed"
	Expired    = "AccessDenied"
	Throttled  = "SlowDown"
)

// Errorf returns an error with one of AWS's codes, which becomes the Reason of the httpapi.Fault.
func Errorf(status int, code, format string, args ...any) error {
	return &httpapi.StatusError{Status: status, Reason: code, Message: fmt.Sprintf(format, args...)}
}

// An address may fail failureBurst times at once, and then failureRate times in a second.
const (
	failureBurst = 200
	failureRate  = 10
)

// Verifier verifies signatures. Safe for concurrent use.
type Verifier struct {
	keys     Keys
	now      func() time.Time
	failures *lru.Cache[netip.Addr, *rate.Limiter]
}

// NewVerifier returns a verifier with the clock now; nil is time.Now.
func NewVerifier(keys Keys, now func() time.Time) *Verifier {
	if now == nil {
		now = time.Now
	}
	failures, _ := lru.New[netip.Addr, *rate.Limiter](4096) // fails only for a size below 1
	return &Verifier{keys, now, failures}
}

// Now returns the verifier's time.
func (v *Verifier) Now() time.Time { return v.now() }

// Verify returns the Verify function of httpapi.Opened. Its first call checks the signature and its time.
// Later ones check that the key still has its secret, so that a transfer may outlast the signature.
func (v *Verifier) Verify(r *http.Request, s *Signature) func() (*policy.Token, error) {
	return func() (*policy.Token, error) {
		if s.secret != "" {
			return v.rights(s)
		}
		peer, _ := netip.ParseAddrPort(r.RemoteAddr) // all invalid ones share a limit
		address := peer.Addr().Unmap()
		if address.Is6() {
			address = netip.PrefixFrom(address, 64).Masked().Addr()
		}
		limit, failed := v.failures.Get(address)
		if failed && limit.TokensAt(v.now()) < 1 {
			return nil, Errorf(http.StatusServiceUnavailable, Throttled,
				"Too many requests from your address had a wrong key or signature. Try again later.")
		}
		t, err := v.rights(s)
		if err != nil && !structs.IsKind(err, structs.KindUnavailable) {
			if !failed {
				limit = rate.NewLimiter(failureRate, failureBurst)
				v.failures.Add(address, limit)
			}
			limit.AllowN(v.now(), 1)
		}
		return t, err
	}
}

// Rights returns those of an access key, for work that goes on after its request.
func (v *Verifier) Rights(access string) (*policy.Token, error) {
	_, t, err := v.keys.AccessKey(access)
	if err != nil && !structs.IsKind(err, structs.KindUnavailable) {
		return nil, structs.Errorf(structs.KindForbidden, "The access key was deleted, or has lost its roles.")
	}
	return t, err
}

func (v *Verifier) rights(s *Signature) (*policy.Token, error) {
	secret, t, err := v.keys.AccessKey(s.Access)
	switch {
	case structs.IsKind(err, structs.KindUnavailable):
		return nil, err
	case err != nil || t.ProjectID == "" || s.secret != "" && s.secret != secret:
		return nil, Errorf(http.StatusForbidden, UnknownKey,
			"The access key does not exist, its user or project is disabled, or the user has no role there.")
	case s.secret != "":
		return t, nil
	case !s.Matches(secret):
		return nil, Errorf(http.StatusForbidden, Mismatch, "The signature does not match the request. Check the "+
			"secret key, and that no proxy changes the host, path or headers.")
	}
	if err := s.checkTime(v.now()); err != nil {
		return nil, err
	}
	s.secret = secret
	return t, nil
}
