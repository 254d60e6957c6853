package identity

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const userManager = Admin + " or (role:manager and token.domain.id:%(target.user.domain_id)s)"

// The rules for changes of users.
var (
	RuleCreateUser = policy.DefineForTarget("identity:create_user", userManager)
	RuleUpdateUser = policy.DefineForTarget("identity:update_user", userManager)
	RuleDeleteUser = policy.DefineForTarget("identity:delete_user", userManager)
)

// UserChange has the values of a new user or of a change by an administrator.
type UserChange struct {
	Apply   func(*identities.User) error // sets all values but the following
	Enabled *bool                        // nil keeps the value
	// SetPassword replaces the password by Password; nil removes it.
	SetPassword bool
	Password    *string
}

// FindUser returns a user if a rule allows the caller to act on it. Callers whom the rule refuses
// cannot learn whether the user exists.
func FindUser(st state.Reader, caller policy.Caller, rule *policy.Rule, id structs.UserID) (*identities.User, error) {
	u, target := identities.GetUser(st, id), policy.Target{}
	if u != nil {
		target = NewTarget("target.user.id", string(u.ID), "target.user.domain_id", string(u.DomainID))
		target.UserID = u.ID
	}
	if err := caller.Authorize(rule, target); err != nil {
		return nil, err
	}
	if u == nil {
		return nil, NotFound("user", id)
	}
	return u, nil
}

// CreateUser creates a user in a domain; "" selects the domain of the caller's token.
func (s *Service) CreateUser(ctx context.Context, caller policy.Caller, domain structs.DomainID,
	values UserChange) (*identities.User, error) {
	target := policy.Target{}
	if domain != "" {
		target = NewTarget("target.user.domain_id", string(domain))
	}
	if err := caller.Authorize(RuleCreateUser, target); err != nil {
		return nil, err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	now := s.Time()
	u := identities.User{ID: structs.UserID(nomadlike.NewHexID()), DomainID: homeDomain(caller, domain), Enabled: true,
		CreatedAt: now}
	if identities.GetDomain(st, u.DomainID) == nil {
		return nil, NotFound("domain", u.DomainID)
	}
	if err := values.apply(st, &u); err != nil {
		return nil, err
	}
	hash, err := s.hashNewPassword(ctx, values)
	if err != nil {
		return nil, err
	}
	s.Security.SetPassword(&u, hash, now, false)
	return identities.UserWrite.Propose(ctx, s.core, &identities.UserWriteRequest{User: u})
}

// apply sets all values but the password.
func (c *UserChange) apply(st state.Reader, u *identities.User) error {
	if err := c.Apply(u); err != nil {
		return err
	}
	if c.Enabled != nil {
		u.Enabled = *c.Enabled
	}
	if project := structs.DomainID(u.DefaultProjectID); project != "" && identities.GetDomain(st, project) != nil {
		return structs.Errorf(structs.KindInvalid, "User's default project ID cannot be a domain ID: %s", project)
	}
	return nil
}

// hashNewPassword checks and hashes the password of a change. It returns nil without a password.
func (s *Service) hashNewPassword(ctx context.Context, c UserChange) ([]byte, error) {
	switch {
	case !c.SetPassword || c.Password == nil && s.Security.PasswordRegex == "":
		return nil, nil
	case c.Password == nil:
		return nil, structs.Errorf(structs.KindInvalid, "Password validation error: Password must be a string type.")
	}
	if err := s.Security.CheckStrength(*c.Password); err != nil {
		return nil, err
	}
	return s.Passwords.Hash(ctx, *c.Password)
}

// UpdateUser changes a user. A new password and disabling the user invalidate the user's tokens.
// Enabling the user clears a lockout and restarts the days of inactivity.
func (s *Service) UpdateUser(ctx context.Context, caller policy.Caller, id structs.UserID,
	change UserChange) (*identities.User, error) {
	var hash []byte // hashed once, even if the update is repeated
	return fsm.Retry(ctx, s.core, func(st state.Reader) (*identities.User, error) {
		old, err := FindUser(st, caller, RuleUpdateUser, id)
		if err == nil {
			err = authorizeUserChange(st, caller, id)
		}
		if err != nil {
			return nil, err
		}
		u := *old
		if err := change.apply(st, &u); err != nil {
			return nil, err
		}
		if hash == nil {
			if hash, err = s.hashNewPassword(ctx, change); err != nil {
				return nil, err
			}
		}
		now := s.Time()
		if change.SetPassword {
			s.Security.SetPassword(&u, hash, now, false)
		}
		if old.Enabled && !u.Enabled {
			u.TokensFrom = now
		}
		if u.Enabled && (change.Enabled != nil || !s.Security.Inactive(old, now)) {
			u.Failures, u.FailedAt = 0, 0
			if s.Security.InactiveDays > 0 {
				u.ActiveAt = now
			}
		}
		_, err = identities.UserWrite.Propose(ctx, s.core, &identities.UserWriteRequest{
			User: u, Index: old.ModifyIndex})
		return &u, err
	})
}

// DeleteUser removes a user with the user's credentials and grants.
func (s *Service) DeleteUser(ctx context.Context, caller policy.Caller, id structs.UserID) error {
	st, err := s.core.Read(ctx)
	if err != nil {
		return err
	}
	if _, err := FindUser(st, caller, RuleDeleteUser, id); err != nil {
		return err
	}
	if err := authorizeUserChange(st, caller, id); err != nil {
		return err
	}
	_, err = identities.UserDelete.Propose(ctx, s.core, &identities.UserDeleteRequest{ID: id})
	return err
}
