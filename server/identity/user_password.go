package identity

import (
	"bytes"
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ChangePassword sets a new password for a user who knows the current one. It needs no token, so
// that users can replace a password that has expired.
func (s *Service) ChangePassword(ctx context.Context, id structs.UserID, current, password string) error {
	ctx, now := WithAccount(ctx, string(id)), s.Time()
	u, err := s.verifyCurrentPassword(ctx, id, current, now)
	if err != nil {
		return err
	}
	if err := s.Security.CheckStrength(password); err != nil {
		return err
	}
	if err := s.Security.CheckPasswordChange(u, now); err != nil {
		return err
	}
	if err := s.checkUnused(ctx, u, password); err != nil {
		return err
	}
	hash, err := s.Passwords.Hash(ctx, password)
	if err != nil {
		return err
	}
	_, err = fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.User, error) {
		old := EnabledUser(st, id)
		if old == nil || !bytes.Equal(old.PasswordHash, u.PasswordHash) { // changed by another request
			return nil, ErrUnauthorized
		}
		changed := *old
		s.Security.SetPassword(&changed, hash, now, true)
		if !passwordSuffices(old) {
			changed.Failures, changed.FailedAt = old.Failures, old.FailedAt
		}
		return identities.UserWrite.Propose(ctx, s.core, &identities.UserWriteRequest{
			User: changed, Index: old.ModifyIndex})
	})
	return err
}

// ResetPassword gives a user a password without any authorization, for the owner of a server. It also
// enables the user, and ends a lockout and the user's tokens. The password needs no change at first use.
func (s *Service) ResetPassword(ctx context.Context, domain, name, password string) (*identities.User, error) {
	hash, err := s.Passwords.Hash(ctx, password)
	if err != nil {
		return nil, err
	}
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.User, error) {
		var old *identities.User
		if d := identities.DomainByName(st, domain); d != nil {
			old = identities.UserByName(st, d.ID, name)
		}
		if old == nil {
			return nil, structs.Errorf(structs.KindNotFound, "no user %.64q in domain %.64q", name, domain)
		}
		u, now := *old, s.Time()
		s.Security.SetPassword(&u, hash, now, true)
		if u.Enabled, u.PasswordSelfAt = true, 0; s.Security.InactiveDays > 0 {
			u.ActiveAt = now
		}
		_, err := identities.UserWrite.Propose(ctx, s.core, &identities.UserWriteRequest{
			User: u, Index: old.ModifyIndex})
		return &u, err
	})
}

// verifyCurrentPassword returns the user if the password is right. It clears the count of failed
// logins even if the new password is refused afterwards.
func (s *Service) verifyCurrentPassword(ctx context.Context, id structs.UserID, password string,
	now structs.Time) (*identities.User, error) {
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	u := identities.GetUser(st, id)
	if err := s.CheckPassword(ctx, st, u, password, now); err != nil {
		return nil, err
	}
	if u.Failures == 0 || !passwordSuffices(u) || s.Security.PasswordExpired(u, now) {
		return u, nil
	}
	_, err = identities.UserLogin.Propose(ctx, s.core, &identities.UserLoginRequest{ID: id, At: now})
	return u, err
}

// passwordSuffices reports whether the user can log in with the password alone. Only then does the
// right password clear the count of failed logins: otherwise a client that knows the password could
// try passcodes without limit.
func passwordSuffices(u *identities.User) bool { return SufficientMethods(u, "password") }

// checkUnused returns an error if a password is one of the user's last ones.
func (s *Service) checkUnused(ctx context.Context, u *identities.User, password string) error {
	for _, hash := range s.Security.PreviousPasswords(u) {
		used, err := s.Passwords.Matches(ctx, hash, password, 0)
		if err != nil {
			return err
		}
		if used {
			return s.Security.errUsedBefore()
		}
	}
	return nil
}
