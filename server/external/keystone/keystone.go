// Package keystone uses an existing OpenStack Keystone as the Identity service: it validates the
// tokens of requests there.
//
// Results are cached for Config.CacheTime, as in keystonemiddleware. A token that is revoked in
// Keystone is therefore accepted here until its cache entry expires.
package keystone

import (
	"context"
	"crypto/sha256"
	"net/http"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/hashicorp/go-hclog"
	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/external/serviceuser"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Defaults of the configuration, and fixed limits.
const (
	DefaultCacheTime = 300 * time.Second // keystonemiddleware's token_cache_time
	DefaultTimeout   = 10 * time.Second
	// Unknown tokens are cached as well, so that a client that keeps sending an invalid token does
	// not load Keystone.
	refusalCacheTime = 5 * time.Second
	cacheSize        = 16384
	maxRequests      = 32 // concurrent requests to Keystone
)

// Config describes the Keystone service and the service user. The user needs a role that may
// validate all tokens: admin, service, or reader on the system.
type Config struct {
	AuthURL       string // with or without /v3
	Username      string
	Password      string
	UserDomain    string            // name; "" selects Default
	Project       string            // name
	ProjectDomain string            // name; "" selects Default
	CacheTime     time.Duration     // how long results are cached; 0 disables the cache
	Timeout       time.Duration     // limit for one validation; 0 selects DefaultTimeout
	Transport     http.RoundTripper // nil selects the default transport
	Logger        hclog.Logger
	Now           func() time.Time // nil selects time.Now
}

type hash [sha256.Size]byte

// answer is the cached result of a validation. token is nil if Keystone does not know the token.
type answer struct {
	token *policy.Token
	until time.Time
}

// Authenticator validates tokens with Keystone. It is safe for concurrent use.
type Authenticator struct {
	cfg      Config
	cache    *lru.Cache[hash, answer]
	trusted  *lru.Cache[string, string] // tokens by the ids of their trusts
	inFlight singleflight.Group
	slots    *semaphore.Weighted
	session  session
	system   session // for a service user who may read users only with a role on the system
}

// New returns an authenticator. It does not connect yet, so the agent can start while Keystone is
// down.
func New(c Config) *Authenticator {
	if c.Timeout == 0 {
		c.Timeout = DefaultTimeout
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	cache, err := lru.New[hash, answer](cacheSize)
	if err != nil {
		panic("keystone: " + err.Error()) // the size is a constant
	}
	trusted, _ := lru.New[string, string](cacheSize)
	a := &Authenticator{cfg: c, cache: cache, trusted: trusted, slots: semaphore.NewWeighted(maxRequests)}
	a.session.cfg = &a.cfg
	a.system.cfg, a.system.onSystem = &a.cfg, true
	return a
}

var errInvalid = structs.Errorf(structs.KindUnauthorized, "The request you have made requires authentication.")

// Verify implements httpapi.Authenticator. It returns KindUnavailable if Keystone cannot be reached
// and the token is not cached. Clients then retry; KindUnauthorized would make them discard a valid
// token.
func (a *Authenticator) Verify(token string) (*policy.Token, error) {
	if len(token) == 0 || len(token) > 8192 {
		return nil, errInvalid
	}
	key := hash(sha256.Sum256([]byte(token)))
	if known, ok := a.cached(key); ok {
		return activeToken(known, a.cfg.Now())
	}
	v, err, _ := a.inFlight.Do(string(key[:]), func() (any, error) {
		if known, ok := a.cached(key); ok { // another request got the answer since
			return known, nil
		}
		return a.ask(token, key)
	})
	if err != nil {
		return nil, err
	}
	return activeToken(v.(answer), a.cfg.Now())
}

// Forget removes a token from the cache, so that this server notices its revocation at once.
func (a *Authenticator) Forget(token string) { a.cache.Remove(sha256.Sum256([]byte(token))) }

// URL returns the URL of Keystone's API, which ends in /v3.
func (a *Authenticator) URL() string {
	return strings.TrimSuffix(strings.TrimRight(a.cfg.AuthURL, "/"), "/v3") + "/v3"
}

// RoundTrip sends a request to Keystone as it is, without the service user's token.
func (a *Authenticator) RoundTrip(r *http.Request) (*http.Response, error) {
	if a.cfg.Transport == nil {
		return http.DefaultTransport.RoundTrip(r)
	}
	return a.cfg.Transport.RoundTrip(r)
}

// cached returns Keystone's last answer about a token, unless it is too old.
func (a *Authenticator) cached(key hash) (answer, bool) {
	known, ok := a.cache.Get(key)
	return known, ok && a.cfg.Now().Before(known.until)
}

// activeToken returns the token of a validation unless it is unknown or has expired.
func activeToken(v answer, now time.Time) (*policy.Token, error) {
	if v.token == nil || v.token.ExpiresAt <= structs.TimeOf(now) {
		return nil, errInvalid
	}
	return v.token, nil
}

// ask validates a token with Keystone and caches the result. Several callers can wait for it, so it
// uses its own context: the request must not end when the first caller disconnects.
func (a *Authenticator) ask(text string, key hash) (answer, error) {
	ctx, cancel := context.WithTimeout(context.Background(), a.cfg.Timeout)
	defer cancel()
	if err := a.slots.Acquire(ctx, 1); err != nil {
		return answer{}, a.unavailable(err)
	}
	defer a.slots.Release(1)
	body, err := a.session.validate(ctx, text)
	now := a.cfg.Now()
	switch {
	case gophercloud.ResponseCodeIs(err, http.StatusNotFound):
		refused := answer{until: now.Add(min(refusalCacheTime, a.cfg.CacheTime))}
		a.cache.Add(key, refused)
		return refused, nil
	case err != nil:
		return answer{}, a.unavailable(err)
	}
	t, err := body.token()
	if err != nil {
		return answer{}, a.unavailable(err)
	}
	v := answer{t, now.Add(a.cfg.CacheTime)}
	a.cache.Add(key, v)
	return v, nil
}

// unavailable logs the error and returns one without details for the client, whose token may be
// valid.
func (a *Authenticator) unavailable(err error) error {
	a.cfg.Logger.Warn("token validation in Keystone failed", "auth_url", a.cfg.AuthURL,
		"error", serviceuser.Reason(err))
	return structs.Errorf(structs.KindUnavailable, "The Identity service is unavailable. Try again later.")
}

// Check logs in and validates the token of that login, so that a wrong address or password is
// reported when the agent starts.
func (a *Authenticator) Check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Timeout)
	defer cancel()
	if _, err := a.session.client(ctx); err != nil {
		return structs.Errorf(structs.KindUnavailable, "Keystone at %s: %s", a.cfg.AuthURL, serviceuser.Reason(err))
	}
	return nil
}

// options returns the credentials of the service user.
func (c *Config) options() gophercloud.AuthOptions {
	account := serviceuser.Account{AuthURL: c.AuthURL, Username: c.Username, Password: c.Password,
		UserDomain: c.UserDomain, Project: c.Project, ProjectDomain: c.ProjectDomain}
	return account.Login()
}

func (c *Config) provider() (*gophercloud.ProviderClient, error) {
	return serviceuser.NewProvider(c.AuthURL, c.Transport)
}
