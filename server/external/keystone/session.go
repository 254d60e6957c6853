package keystone

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"
	"github.com/gophercloud/gophercloud/v2/openstack/identity/v3/tokens"

	"github.com/kilonova-cloud/kilonova/server/external/serviceuser"
)

var errLogin = errors.New("log in")

// session is the login of the service user. It is renewed when Keystone rejects it.
type session struct {
	cfg      *Config
	onSystem bool // its scope is the system, and not the configured project

	mu  sync.Mutex
	own *gophercloud.ServiceClient // nil before the first login and after a rejected one; guarded by mu
}

// client returns the logged-in client and logs in if necessary. The lock is held meanwhile, so
// there is one login at a time.
func (s *session) client(ctx context.Context) (*gophercloud.ServiceClient, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.own != nil {
		return s.own, nil
	}
	provider, err := s.cfg.provider()
	if err != nil {
		return nil, err
	}
	login := s.cfg.options()
	if s.onSystem {
		login.Scope = &gophercloud.AuthScope{System: true}
	}
	err = openstack.AuthenticateV3(ctx, provider, &login, gophercloud.EndpointOpts{})
	if err != nil {
		// Without the status: a 404 of the login must not pass for an unknown token.
		return nil, fmt.Errorf("%w: %s", errLogin, serviceuser.Reason(err))
	}
	own, err := openstack.NewIdentityV3(provider, gophercloud.EndpointOpts{}) // the endpoint of the login
	if err != nil {
		return nil, err
	}
	// do renews the login itself. The library would also do so when the 401 is about the
	// token under validation.
	provider.ReauthFunc = nil
	// Keystone omits a token's access rules without this header, and we could not enforce them.
	own.MoreHeaders = map[string]string{"OpenStack-Identity-Access-Rules": "1.0"}
	// After this, a 404 means an unknown token and not a wrong address.
	if err := tokens.Get(ctx, own, provider.Token()).Err; err != nil {
		return nil, fmt.Errorf("validate the token of %s at %s: %s", s.cfg.Username, own.Endpoint,
			serviceuser.Reason(err))
	}
	s.own = own
	return own, nil
}

// drop discards a rejected login unless a new one has replaced it.
func (s *session) drop(c *gophercloud.ServiceClient) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.own == c {
		s.own = nil
	}
}

// validate asks Keystone about a token.
func (s *session) validate(ctx context.Context, text string) (*validated, error) {
	out := new(validated)
	err := s.do(ctx, func(c *gophercloud.ServiceClient) error { return tokens.Get(ctx, c, text).ExtractInto(out) })
	return out, err
}

// do sends a request. If the login has expired, it logs in again and retries once.
func (s *session) do(ctx context.Context, request func(*gophercloud.ServiceClient) error) error {
	for again := false; ; again = true {
		c, err := s.client(ctx)
		if err != nil {
			return err
		}
		err = request(c)
		if gophercloud.ResponseCodeIs(err, http.StatusUnauthorized) && !again {
			s.drop(c)
			continue
		}
		return err
	}
}
