package identity

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ErrUnauthorized is returned for every failed login, whatever the cause, so that callers cannot
// probe for accounts.
var ErrUnauthorized = structs.Errorf(structs.KindUnauthorized, "The request you have made requires authentication.")

// hashTimeout is how long a login waits for its turn to hash a password before it fails with
// ErrBusy.
const hashTimeout = 10 * time.Second

// CheckPassword returns ErrUnauthorized unless the password is the user's and the user may log in.
// u is nil for an unknown user. Every refusal costs the same work, so that response times do not
// reveal accounts. A wrong password counts towards the user's lockout.
func (s *Service) CheckPassword(ctx context.Context, st state.Reader, u *identities.User, password string,
	now structs.Time) error {
	var hash []byte
	if u != nil {
		hash = u.PasswordHash
	}
	matches, err := s.CompareSecret(ctx, st, hash, password)
	if err != nil {
		return err
	}
	if !matches || !s.CanLogIn(st, u, now) {
		return s.RecordFailure(ctx, st, u, now)
	}
	return nil
}

// RecordFailure counts a failed login towards the user's lockout and returns ErrUnauthorized, or
// another error if the failure could not be recorded. If lockouts are enabled it writes to the
// state for unknown users too, so that response times do not reveal accounts.
func (s *Service) RecordFailure(ctx context.Context, st state.Reader, u *identities.User, now structs.Time) error {
	if s.Security.LockoutFailures <= 0 {
		return ErrUnauthorized
	}
	req := &identities.UserLoginRequest{At: now, Wrong: true}
	if s.CanLogIn(st, u, now) {
		req.ID, req.Anew = u.ID, s.Security.LockoutExpired(s.newest(u), now)
	}
	if _, err := identities.UserLogin.Propose(ctx, s.core, req); err != nil {
		return err // an attempt that is not counted must not tell whether the password is right
	}
	return ErrUnauthorized
}

// CanLogIn reports whether a user may log in with a password or passcode: the user is active and
// not locked out.
func (s *Service) CanLogIn(st state.Reader, u *identities.User, now structs.Time) bool {
	return s.IsActive(st, u, now) && !s.Security.Locked(s.newest(u), now)
}

// newest returns the user with the failures that were counted while a request waited for its hash.
func (s *Service) newest(u *identities.User) *identities.User {
	if x := identities.GetUser(s.core.Stale(), u.ID); x != nil && x.ModifyIndex > u.ModifyIndex {
		return x
	}
	return u
}

// IsActive reports whether a user exists, is enabled together with its domain, and has logged in
// recently enough.
func (s *Service) IsActive(st state.Reader, u *identities.User, now structs.Time) bool {
	return u != nil && EnabledUser(st, u.ID) != nil && !s.Security.Inactive(u, now)
}

// CompareSecret reports whether a secret has the hash. Without a hash it returns false after as
// much work as for most users. It returns ErrBusy if too many secrets are being hashed.
func (s *Service) CompareSecret(ctx context.Context, st state.Reader, hash []byte, secret string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, hashTimeout)
	defer cancel()
	return s.Passwords.Matches(ctx, hash, secret, usualCost(st))
}

// usualCost returns the bcrypt cost of the first user's password, which stands for all users, or 0
// if no user has a password.
func usualCost(st state.Reader) int {
	for u := range identities.Users(st) {
		if c := HashCost(u.PasswordHash); c > 0 {
			return c
		}
	}
	return 0
}
