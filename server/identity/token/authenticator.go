package token

import (
	"context"
	"crypto/sha256"
	"math"
	"time"

	"github.com/fernet/fernet-go"
	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// errInvalid is the error for every invalid token, whatever the cause.
var errInvalid = identity.ErrUnauthorized

// ready returns an error of KindUnavailable while the state has no users, because no token and no
// password can be checked yet. That is so until the cluster has an administrator, and on a new
// server until it has received the state from the leader.
func ready(st state.Reader) error {
	if settings.GetClusterSettings(st).Bootstrapped {
		return nil
	}
	return structs.Errorf(structs.KindUnavailable, "This server knows no users yet: it has not heard from the "+
		"cluster's leader, or the cluster has no administrator (kilonova identity bootstrap makes it).")
}

// The cache has several parts, so that concurrent requests do not contend for one lock.
const (
	cacheShards = 16
	cachePerLRU = 1024
)

type tokenHash [sha256.Size]byte

// cached is a verified token. If its reads have changed, the user, a role or another object that
// the token depends on may have changed, and the token is verified again. So a change takes effect
// with its commit.
type cached struct {
	verified
	reads *state.WatchSet
}

// Authenticator verifies and signs tokens with the state of this server. It asks the leader only
// before it refuses a token that may be newer than this state. Safe for concurrent use.
type Authenticator struct {
	// Copy is set before the first use if the identities can be those of another region.
	Copy Copy

	core  nomadlike.Core
	now   func() time.Time
	cache [cacheShards]tokenCache
}

// tokenCache hides a generic cache, which Go would compile again in each package that imports this one.
type tokenCache interface {
	Get(tokenHash) (*cached, bool)
	Add(tokenHash, *cached) bool
	Remove(tokenHash) bool
}

// NewAuthenticator returns an authenticator on a core's state. now is its clock; nil is time.Now.
func NewAuthenticator(core nomadlike.Core, now func() time.Time) *Authenticator {
	if now == nil {
		now = time.Now
	}
	a := &Authenticator{core: core, now: now}
	for i := range a.cache {
		c, err := lru.New[tokenHash, *cached](cachePerLRU)
		if err != nil {
			panic("identity: " + err.Error()) // the size is a constant
		}
		a.cache[i] = c
	}
	return a
}

// Verify returns a valid token. It implements httpapi.Authenticator. The result is shared: do not
// change it. Verify returns KindUnavailable while this server has no state to verify tokens with.
func (a *Authenticator) Verify(token string) (*policy.Token, error) {
	v, err := a.verify(token)
	if err != nil {
		return nil, err
	}
	return a.unlessOutdated(v.token)
}

// Recheck returns a token that Verify has accepted as it is now, ignoring its expiry. It implements
// revocation.Rechecker.
func (a *Authenticator) Recheck(t *policy.Token) (*policy.Token, error) {
	st := a.core.Stale()
	return bind(st, lasting(st, t), structs.TimeOf(a.now()))
}

// Renew signs a token like one that Recheck has returned, which is valid for life from now on.
func (a *Authenticator) Renew(t *policy.Token, life time.Duration) (string, error) {
	st := a.core.Stale()
	c := lasting(st, t)
	c.issued, c.audit, c.methods = structs.TimeOf(a.now()), newAuditID(), []string{"token"}
	c.expires = c.issued.Add(life)
	return a.sign(st, c)
}

// lasting returns the claims of a token without its expiry.
func lasting(st state.Reader, t *policy.Token) claims {
	c := claims{user: t.UserID, project: t.ProjectID, domain: t.DomainID, system: t.System, trust: t.TrustID,
		appCred: t.ApplicationCredID, issued: t.IssuedAt, expires: math.MaxInt64, audit: t.AuditID, stamp: t.Stamp,
		confined: t.Confined}
	if trust := identities.GetTrust(st, t.TrustID); trust != nil {
		c.user = trust.TrusteeID
	}
	return c
}

func (a *Authenticator) verify(token string) (verified, error) {
	hash := tokenHash(sha256.Sum256([]byte(token)))
	shard := a.cache[hash[0]%cacheShards]
	now := structs.TimeOf(a.now())
	if c, ok := shard.Get(hash); ok {
		switch {
		case c.token.ExpiresAt <= now:
			shard.Remove(hash)
			return verified{}, errInvalid
		case !c.reads.Changed():
			return c.verified, nil
		}
	}
	if err := a.core.Synced(context.Background()); err != nil {
		return verified{}, err
	}
	st := a.core.Stale()
	c, err := check(st, token, now)
	if err != nil && !finallyInvalid(st, token, now) {
		r, behind := a.newer(st)
		if r.Index() > st.Index() {
			st = r
			c, err = check(st, token, now)
		}
		if err != nil && behind != nil && unseal(st, token) == nil {
			return verified{}, behind // it may have a key that this region has missed
		}
	}
	if err != nil {
		shard.Remove(hash)
		if unready := ready(st); unready != nil {
			err = unready
		}
		return verified{}, err
	}
	shard.Add(hash, c)
	return c.verified, nil
}

// finallyInvalid reports whether a newer state cannot make an invalid token valid, because the
// token is malformed, expired or revoked.
func finallyInvalid(st state.Reader, token string, now structs.Time) bool {
	if !cleanBase64(token) {
		return true
	}
	msg := unseal(st, token)
	if msg == nil {
		return false // it may be sealed with a key that this server does not have yet
	}
	p, err := decodePayload(msg)
	if err != nil {
		return true
	}
	c := p.claims()
	return c.expires <= now || identities.Revoked(st, c.audit)
}

// check verifies a token without the cache: its signature, expiry and revocation, and that its user
// still has roles on its scope.
func check(st state.Reader, token string, now structs.Time) (*cached, error) {
	ws := state.NewWatchSet()
	r := st.Watching(ws)
	msg := unseal(r, token)
	if msg == nil {
		return nil, errInvalid
	}
	p, err := decodePayload(msg)
	if err != nil {
		return nil, errInvalid
	}
	claimed := p.claims()
	t, err := bind(r, claimed, now)
	if err != nil {
		return nil, err
	}
	return &cached{verified{t, claimed}, ws}, nil
}

// unseal decrypts a token or receipt. It returns nil unless one of the cluster's keys encrypted it.
func unseal(r state.Reader, text string) []byte {
	if !cleanBase64(text) {
		return nil
	}
	for len(text)%4 != 0 {
		text += "=" // tokens have no padding, as in Keystone
	}
	return fernet.VerifyAndDecrypt([]byte(text), 0, verifyKeys(r))
}

// IssueScoped is Issue for any scope.
func (a *Authenticator) IssueScoped(user structs.UserID, s Scope, life time.Duration,
	methods ...string) (string, error) {
	now := structs.TimeOf(a.now())
	return a.sign(a.core.Stale(), claims{user: user, project: s.Project, domain: s.Domain, system: s.System,
		methods: methods, issued: now, expires: now.Add(life), audit: newAuditID()})
}

// Issue signs a token for a user, on a project unless that is "", valid for life. It authenticates
// nobody: that is up to the caller. methods are those that authenticated the user.
func (a *Authenticator) Issue(user structs.UserID, project structs.ProjectID, life time.Duration,
	methods ...string) (string, error) {
	return a.IssueScoped(user, Scope{Project: project}, life, methods...)
}

func (a *Authenticator) sign(r state.Reader, c claims) (string, error) {
	b, err := encodePayload(c.payload())
	if err != nil {
		return "", structs.Errorf(structs.KindInternal, "encode token: %w", err)
	}
	return a.seal(r, b)
}

// seal encrypts and signs a token or receipt.
func (a *Authenticator) seal(r state.Reader, b []byte) (string, error) {
	now := structs.TimeOf(a.now())
	key, err := signingKey(r, now)
	if err != nil {
		return "", err
	}
	tok, err := fernet.EncryptAndSignAtTime(b, key, now.Time())
	if err != nil {
		return "", structs.Errorf(structs.KindInternal, "sign token: %w", err)
	}
	for len(tok) > 0 && tok[len(tok)-1] == '=' {
		tok = tok[:len(tok)-1]
	}
	return string(tok), nil
}
