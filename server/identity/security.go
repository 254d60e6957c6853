package identity

import (
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const day = 24 * time.Hour

func isTrue(b *bool) bool { return b != nil && *b }

func optionsOf(u *identities.User) identities.UserOptions {
	if u.Options == nil {
		return identities.UserOptions{}
	}
	return *u.Options
}

// Locked reports whether a user is locked out after too many failed logins. The user then cannot
// log in with the right password either.
func (s *Security) Locked(u *identities.User, now structs.Time) bool {
	return s.tooManyFailures(u) && !s.lockoutOver(u, now)
}

// LockoutExpired reports whether a user was locked out and no longer is. The next failed login then
// starts a new count.
func (s *Security) LockoutExpired(u *identities.User, now structs.Time) bool {
	return s.tooManyFailures(u) && s.lockoutOver(u, now)
}

func (s *Security) tooManyFailures(u *identities.User) bool {
	return s.LockoutFailures > 0 && u.Failures >= s.LockoutFailures && !isTrue(optionsOf(u).IgnoreLockout)
}

func (s *Security) lockoutOver(u *identities.User, now structs.Time) bool {
	return s.LockoutDuration > 0 && u.FailedAt.Add(s.LockoutDuration) <= now
}

// PasswordExpired reports whether a user has to change the password before logging in. With
// ChangeAtFirstUse, passwords that an administrator sets expire at once (see Expiry). Passwords
// that were set before the option was enabled keep their expiry, so that enabling it locks nobody
// out.
func (s *Security) PasswordExpired(u *identities.User, now structs.Time) bool {
	return len(u.PasswordHash) > 0 && !isTrue(optionsOf(u).IgnorePasswordExpiry) && !u.PasswordExpires.IsZero() &&
		u.PasswordExpires <= now
}

// Expiry returns when a password that is set now expires, 0 for never. self says that the user sets
// it, not an administrator.
func (s *Security) Expiry(u *identities.User, now structs.Time, self bool) structs.Time {
	switch {
	case !self && s.ChangeAtFirstUse && !isTrue(optionsOf(u).IgnoreChangeUponFirstUse):
		return now
	case s.PasswordExpiresDays <= 0 || isTrue(optionsOf(u).IgnorePasswordExpiry):
		return 0
	}
	return structs.TimeOf(now.Time().Add(time.Duration(s.PasswordExpiresDays) * day).Truncate(time.Second))
}

// Inactive reports whether a user has not logged in for InactiveDays and so counts as disabled.
// Days are in UTC. For a user who never logged in, the days count from the user's creation.
func (s *Security) Inactive(u *identities.User, now structs.Time) bool {
	active := u.ActiveAt
	if active.IsZero() {
		active = u.CreatedAt
	}
	if s.InactiveDays <= 0 || active.IsZero() || isTrue(optionsOf(u).IgnoreInactivity) {
		return false
	}
	return now.Time().Truncate(day).Sub(active.Time().Truncate(day)) >= time.Duration(s.InactiveDays)*day
}

// CheckPasswordChange returns an error if users may not change their own password now, because it
// is locked or younger than MinimumAgeDays. A password that an administrator set has no minimum
// age.
func (s *Security) CheckPasswordChange(u *identities.User, now structs.Time) error {
	if isTrue(optionsOf(u).LockPassword) {
		return structs.Errorf(structs.KindInvalid, "You cannot change your password at this time due to password "+
			"policy disallowing "+
			"password changes. Please contact your administrator to reset your password.")
	}
	if s.MinimumAgeDays <= 0 || u.PasswordSelfAt.IsZero() {
		return nil
	}
	left := u.PasswordSelfAt.Add(time.Duration(s.MinimumAgeDays) * day).Sub(now)
	if left <= 0 {
		return nil
	}
	return structs.Errorf(structs.KindInvalid, "You cannot change your password at this time due to the minimum "+
		"password age. Once "+
		"you change your password, it must be used for %d day(s) before it can be changed. Please try again in %d "+
		"day(s) or contact your administrator to reset your password.",
		s.MinimumAgeDays, left/day)
}

// PreviousPasswords returns the hashes of the passwords that a user may not choose again, newest
// first, beginning with the current one.
func (s *Security) PreviousPasswords(u *identities.User) [][]byte {
	return newestHashes(u, s.UniquePasswords)
}

// newestHashes returns up to n password hashes of a user, newest first.
func newestHashes(u *identities.User, n int) [][]byte {
	if n <= 0 {
		return nil
	}
	var all [][]byte
	if len(u.PasswordHash) > 0 {
		all = append(all, u.PasswordHash)
	}
	all = append(all, u.PasswordsBefore...)
	return all[:min(n, len(all))]
}

// SetPassword stores a new password hash and clears any lockout. An empty hash removes the
// password. The user's tokens become invalid. self says that the user chose the password, not an
// administrator.
func (s *Security) SetPassword(u *identities.User, hash []byte, now structs.Time, self bool) {
	u.PasswordsBefore = newestHashes(u, s.UniquePasswords-1)
	u.PasswordHash, u.PasswordAt, u.PasswordSelfAt, u.PasswordExpires = hash, now, 0, 0
	if self {
		u.PasswordSelfAt = now
	}
	if len(hash) > 0 {
		u.PasswordExpires = s.Expiry(u, now, self)
	}
	u.Failures, u.FailedAt = 0, 0
}

// errUsedBefore returns the error for a password that is one of PreviousPasswords.
func (s *Security) errUsedBefore() error {
	return structs.Errorf(structs.KindInvalid, "The new password cannot be identical to a previous password. The "+
		"total number which "+
		"includes the new password must be unique is %d.", s.UniquePasswords)
}

// CheckStrength returns an error if a password does not match PasswordRegex. As in Keystone, the
// match has to begin at the start of the password.
func (s *Security) CheckStrength(password string) error {
	if s.PasswordRegex == "" {
		return nil
	}
	// the configuration accepts valid expressions only
	if e, err := parseExpression(s.PasswordRegex); err == nil && e.match(password) {
		return nil
	}
	return structs.Errorf(structs.KindInvalid, "The password does not match the requirements: %s.",
		s.PasswordRegexWords)
}

// CheckPasswordRegex returns an error if text cannot be used as PasswordRegex.
func CheckPasswordRegex(text string) error {
	_, err := parseExpression(text)
	return err
}
