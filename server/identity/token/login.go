package token

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
)

// LoginRequest asks for a token. Every authentication method that is set has to succeed, and all of
// them have to identify the same user.
type LoginRequest struct {
	Password              *Password
	Token                 string // an earlier token
	TOTP                  *TOTP
	ApplicationCredential *ApplicationCredential

	Scope ScopeRequest
	// Receipt is that of an earlier PartialLoginError. Its methods count as if they had been
	// repeated.
	Receipt string
	// CutOff says that the credentials may have changed without this server's knowledge. The token
	// then ends with any change of its user, and with the token that it was made from.
	CutOff bool
}

// Account returns the user whom the request's password or passcode is for, or "" if there is no such
// user. A name that no user has may be a mistyped password.
func (r *LoginRequest) Account(st state.Reader) structs.UserID {
	var u *identities.User
	if r.Password != nil {
		u = r.Password.User.findUser(st)
	} else if r.TOTP != nil {
		u = r.TOTP.User.findUser(st)
	}
	if u == nil {
		return ""
	}
	return u.ID
}

// Password authenticates a user by password.
type Password struct {
	User     Ref
	Password string
}

// TOTP authenticates a user by a passcode of one of the user's totp credentials.
type TOTP struct {
	User     Ref
	Passcode string
}

// ApplicationCredential authenticates by the secret of an application credential, which is named by
// its id, or by its name and its user.
type ApplicationCredential struct {
	ID, Name string
	User     Ref
	Secret   string
}

type lifetimeKey struct{}

// WithLifetime returns a context in which Login issues tokens for life instead of the service's
// TokenTTL. A token still expires with the token or credential that it was made from.
func WithLifetime(ctx context.Context, life time.Duration) context.Context {
	return context.WithValue(ctx, lifetimeKey{}, life)
}

// Lifetime returns the argument of WithLifetime, if ctx has one.
func Lifetime(ctx context.Context) (time.Duration, bool) {
	life, ok := ctx.Value(lifetimeKey{}).(time.Duration)
	return life, ok
}

// attempt checks a login with one state.
type attempt struct {
	*Service
	ctx context.Context
	st  state.Reader
	req *LoginRequest
	now structs.Time
	*progress
	// recordFailure counts a wrong password or passcode towards the user's lockout and returns the
	// error of the login; nil if there is nothing to count. Login calls it once, after the last
	// attempt.
	recordFailure func() error
	claims
}

// progress is shared by the attempts of a login, so that the second one neither hashes a secret
// again nor needs another passcode.
type progress struct {
	compared map[string]bool // results by hash and secret
	totp     string          // id of the credential whose passcode the login has used
}

// Login returns a token, or a *PartialLoginError if the user's multi-factor rules require further
// methods. Whatever is wrong with the user, password, token or project, the error is
// identity.ErrUnauthorized, so that callers cannot probe for them.
//
// Login uses this server's own state, so that users can log in while the server is cut off from the
// leader. That state may lack a user, password or role that was just created. So if the login
// fails, Login repeats it with a newer state, if there is one.
func (s *Service) Login(ctx context.Context, req *LoginRequest) (*Issued, error) {
	if err := s.auth.core.Synced(ctx); err != nil {
		return nil, err
	}
	st := s.auth.core.Stale()
	if err := ready(st); err != nil {
		return nil, err
	}
	a := &attempt{Service: s, ctx: ctx, st: st, req: req, now: s.users.Time(),
		progress: &progress{compared: map[string]bool{}}}
	issued, err := a.run()
	if newerStateMayHelp(err) {
		if newer, ok := s.auth.core.Newer(ctx, st); ok {
			a = &attempt{Service: s, ctx: ctx, st: newer, req: req, now: a.now, progress: a.progress}
			issued, err = a.run()
		}
	}
	if err != nil && a.recordFailure != nil {
		return nil, a.recordFailure()
	}
	return issued, err
}

// newerStateMayHelp reports whether a login failed because the state may lack something.
func newerStateMayHelp(err error) bool {
	if errors.As(err, new(*PartialLoginError)) {
		return false
	}
	return structs.IsKind(err, structs.KindUnauthorized) || structs.IsKind(err, structs.KindForbidden) ||
		structs.IsKind(err, structs.KindNotFound)
}

// run authenticates the user, determines the scope and issues the token.
func (a *attempt) run() (*Issued, error) {
	life, ok := Lifetime(a.ctx)
	if !ok {
		life = a.users.TokenTTL
	}
	a.claims = claims{issued: a.now, expires: a.now.Add(life), audit: newAuditID()}
	if err := a.authenticate(); err != nil {
		return nil, err
	}
	if a.req.Receipt != "" {
		if err := a.addReceipt(); err != nil {
			return nil, err
		}
	}
	u := identities.GetUser(a.st, a.user)
	if !identity.SufficientMethods(u, a.methods...) {
		if a.req.CutOff { // other servers would believe the receipt
			return nil, structs.Errorf(structs.KindUnavailable, "A login in several steps needs the cluster's leader.")
		}
		return nil, a.partialLogin()
	}
	if a.req.CutOff && u != nil {
		a.userIndex = u.ModifyIndex
	}
	if err := a.req.Scope.apply(a.st, &a.claims); err != nil {
		return nil, err
	}
	issued, err := a.issue(a.ctx, a.st, a.claims)
	if err != nil {
		return nil, err
	}
	a.recordSuccess()
	return issued, nil
}

// authenticate checks all methods of the request. TOTP comes after the password, so that a wrong
// password does not use up a passcode.
func (a *attempt) authenticate() error {
	if a.req.ApplicationCredential != nil && a.req.Scope.Explicit {
		return structs.Errorf(structs.KindUnauthorized,
			"Error authenticating with application credential: Application credentials cannot request a scope.")
	}
	if a.req.Password != nil {
		if err := a.checkPassword(a.req.Password); err != nil {
			return err
		}
	}
	if a.req.Token != "" {
		if err := a.checkToken(a.req.Token); err != nil {
			return err
		}
	}
	if a.req.TOTP != nil {
		if err := a.checkTOTP(a.req.TOTP); err != nil {
			return err
		}
	}
	if a.req.ApplicationCredential != nil {
		if err := a.checkApplicationCredential(a.req.ApplicationCredential); err != nil {
			return err
		}
	}
	if a.user == "" {
		return errInvalid // the request has no method
	}
	return nil
}

// authenticated records the user that a method has authenticated. All methods have to agree.
func (a *attempt) authenticated(u structs.UserID, method string) error {
	if a.user != "" && a.user != u {
		return errInvalid
	}
	a.user = u
	a.methods = append(a.methods, method)
	return nil
}

// refuse returns the error for a wrong password or passcode of a user, nil for an unknown one, and
// has Login count it.
func (a *attempt) refuse(u *identities.User) error {
	a.recordFailure = func() error { return a.users.RecordFailure(a.ctx, a.st, u, a.now) }
	return errInvalid
}

// compare is identity.Service.CompareSecret, but hashes a secret once per login.
func (a *attempt) compare(account string, hash []byte, secret string) (bool, error) {
	key := string(hash) + "\x00" + secret
	if matches, ok := a.compared[key]; ok {
		return matches, nil
	}
	matches, err := a.users.CompareSecret(identity.WithAccount(a.ctx, account), a.st, hash, secret)
	if err == nil {
		a.compared[key] = matches
	}
	return matches, err
}

// checkPassword authenticates by password. That a password has expired is revealed only to a client
// that knows it.
func (a *attempt) checkPassword(p *Password) error {
	u := p.User.findUser(a.st)
	var hash []byte // without a hash, the comparison takes as long
	if u != nil {
		hash = u.PasswordHash
	}
	matches, err := a.compare(p.User.ID+p.User.Name, hash, p.Password)
	if err != nil {
		return err
	}
	if !matches || !a.users.CanLogIn(a.st, u, a.now) {
		return a.refuse(u)
	}
	if a.users.Security.PasswordExpired(u, a.now) {
		return structs.Errorf(structs.KindUnauthorized, "The password is expired and needs to be changed for user: %s.",
			u.ID)
	}
	return a.authenticated(u.ID, "password")
}

// checkToken authenticates by an earlier token. The new token expires no later than the earlier one
// and lists its methods too. A delegated token cannot be exchanged for another scope, because that
// would be more than was delegated.
func (a *attempt) checkToken(text string) error {
	v, err := a.auth.verify(text)
	if err == nil && v.outdated(a.st) { // verify may have used another state
		err = errInvalid
	}
	if structs.IsKind(err, structs.KindUnauthorized) { // Keystone answers 404 here
		return structs.Errorf(structs.KindNotFound, "Failed to validate token")
	}
	if err != nil {
		return err
	}
	scope := &a.req.Scope
	switch {
	case v.confined:
		return identity.Forbidden("Using the token of a job to create another token is not allowed.")
	case v.trust != "":
		return identity.Forbidden("Using trust-scoped token to create another token. Create a new trust-scoped " +
			"token instead")
	case v.system && (scope.Project != nil || scope.Domain != nil):
		return identity.Forbidden(
			"Using a system-scoped token to create a project-scoped or domain-scoped token is not allowed.")
	case slices.Contains(v.token.Methods, "ec2credential"): // its key is for one project
		return identity.Forbidden("Using an EC2 credential token to create another token is not allowed.")
	case a.users.ForbidRescoping && (v.project != "" || v.domain != "" || v.system):
		return identity.Forbidden("rescope a scoped token")
	case v.appCred != "" && scope.Explicit:
		return identity.Forbidden("Using an application credential token to create a scoped token is not allowed.")
	}
	if v.appCred != "" {
		a.appCred, a.project = v.appCred, v.project
	}
	a.expires, a.parent = min(a.expires, v.token.ExpiresAt), v.chain()
	if a.req.CutOff {
		a.audit, a.issued = v.audit, v.issued
	}
	a.methods = append(a.methods, v.token.Methods...)
	return a.authenticated(v.user, "token")
}

// checkApplicationCredential authenticates by the secret of an application credential. An unknown
// credential costs the same work as a wrong secret.
func (a *attempt) checkApplicationCredential(in *ApplicationCredential) error {
	c := in.find(a.st)
	var hash []byte
	if c != nil {
		hash = c.SecretHash
	}
	matches, err := a.compare(in.ID+in.Name, hash, in.Secret)
	if err != nil {
		return err
	}
	if !matches || !a.users.IsActive(a.st, identities.GetUser(a.st, c.UserID), a.now) ||
		!c.ExpiresAt.IsZero() && c.ExpiresAt <= a.now {
		return errInvalid
	}
	a.appCred, a.project = c.ID, c.ProjectID
	return a.authenticated(c.UserID, "application_credential")
}

// find returns the credential, or nil if there is none.
func (in *ApplicationCredential) find(st state.Reader) *identities.ApplicationCredential {
	if in.ID != "" {
		return identities.GetApplicationCredential(st, in.ID)
	}
	u := in.User.findUser(st)
	if u == nil {
		return nil
	}
	for c := range identities.ApplicationCredentialsOfUser(st, u.ID) {
		if c.Name == in.Name {
			return c
		}
	}
	return nil
}

// recordSuccess clears the user's failed logins and, if inactivity disables users, stores the day
// of the login. Other logins write nothing. Errors are ignored, because the login is valid anyway.
func (a *attempt) recordSuccess() {
	if a.req.CutOff || a.req.Password == nil && a.req.TOTP == nil {
		return
	}
	u := identities.GetUser(a.st, a.user)
	if u == nil {
		return
	}
	day := func(t structs.Time) int64 { return t.Time().Unix() / int64(24*time.Hour/time.Second) }
	if u.Failures > 0 || a.users.Security.InactiveDays > 0 && day(u.ActiveAt) != day(a.now) {
		_, _ = identities.UserLogin.Propose(a.ctx, a.auth.core, &identities.UserLoginRequest{ID: u.ID, At: a.now})
	}
}

// SortedMethods returns authentication methods in the order in which Keystone lists them.
func SortedMethods(methods []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(methods)))
}
