package identities

import (
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// User is a user who can log in. Password hashes are made by bcrypt and must not appear in API
// responses, logs or events.
type User struct {
	structs.Meta
	ID               structs.UserID    `codec:"id"`
	DomainID         structs.DomainID  `codec:"dom"`
	Name             string            `codec:"name"` // unique in its domain, ignoring case
	Enabled          bool              `codec:"on"`
	PasswordHash     []byte            `codec:"hash" json:"-"`
	DefaultProjectID structs.ProjectID `codec:"proj"`
	Email            string            `codec:"mail"`
	// PasswordAt is the time when the password was set. Older tokens are invalid.
	PasswordAt structs.Time `codec:"pwat"`
	// PasswordSelfAt is the time when the user set the password. It is 0 if an administrator did.
	PasswordSelfAt  structs.Time `codec:"pwself,omitempty"`
	PasswordExpires structs.Time `codec:"pwexp,omitempty"`          // 0 means never
	PasswordsBefore [][]byte     `codec:"pwold,omitempty" json:"-"` // hashes of earlier passwords, newest first
	// TokensFrom is the time when the user was last disabled. Older tokens are invalid.
	TokensFrom structs.Time `codec:"from,omitempty"`
	Options    *UserOptions `codec:"opts,omitempty"`   // nil if none was ever set
	Failures   int          `codec:"fails,omitempty"`  // failed logins since the last successful one
	FailedAt   structs.Time `codec:"failat,omitempty"` // time of the last failed login
	// ActiveAt is the day of the last successful login. It is only kept if inactive users get
	// disabled.
	ActiveAt  structs.Time `codec:"active,omitempty"`
	CreatedAt structs.Time `codec:"created,omitempty"`
	Extra     Extra        `codec:"extra,omitempty"`
}

// UserOptions are Keystone's resource options of users. Nil fields were never set.
type UserOptions struct {
	IgnoreChangeUponFirstUse *bool `codec:"first,omitempty"`
	IgnorePasswordExpiry     *bool `codec:"expiry,omitempty"`
	IgnoreLockout            *bool `codec:"lockout,omitempty"`
	IgnoreInactivity         *bool `codec:"idle,omitempty"`
	LockPassword             *bool `codec:"lock,omitempty"`
	MultiFactor              *bool `codec:"mfa,omitempty"`
	// each rule is a list of methods; a login must use all methods of one rule
	MultiFactorRules [][]string `codec:"mfarules,omitempty"`
}

// UserWriteRequest creates a user or replaces an existing one (see Index). It fails with
// KindConflict if the name is taken in the domain, and with ErrChanged if Index is out of date.
type UserWriteRequest struct {
	User  User   `codec:"u"`
	Index uint64 `codec:"ix,omitempty"` // ModifyIndex of the version to replace; 0 creates a new record
}

// UserDeleteRequest removes a user with its grants, memberships, credentials, application
// credentials and trusts.
type UserDeleteRequest struct {
	ID structs.UserID `codec:"id"`
}

// UserLoginRequest records the result of a login. A failure increases the count of failures, a
// success resets it. It does nothing if the user does not exist.
type UserLoginRequest struct {
	ID    structs.UserID `codec:"id"`
	At    structs.Time   `codec:"at"`
	Wrong bool           `codec:"wrong,omitempty"`
	// Anew restarts the count with this failure, because an earlier lockout has expired.
	Anew bool `codec:"anew,omitempty"`
}

var userTable = state.NewTable("users", func(v *User) []string { return []string{string(v.ID)} },
	state.NewIndex("name", func(v *User, keys *state.Keys) { keys.Add(string(v.DomainID), strings.ToLower(v.Name)) }),
	state.NewIndex("project", func(v *User, keys *state.Keys) {
		if v.DefaultProjectID != "" {
			keys.Add(string(v.DefaultProjectID))
		}
	}))

// GetUser returns a user by id, or nil.
func GetUser(r state.Reader, id structs.UserID) *User { return userTable.Get(r, string(id)) }

// UserByName returns a user by name, ignoring case, or nil.
func UserByName(r state.Reader, d structs.DomainID, name string) *User {
	return userTable.First(r, "name", string(d), strings.ToLower(name))
}

// Users iterates over all users by id.
func Users(r state.Reader) iter.Seq[*User] { return userTable.All(r) }

// UsersOfDomain iterates over a domain's users by name.
func UsersOfDomain(r state.Reader, d structs.DomainID) iter.Seq[*User] {
	return userTable.Scan(r, "name", string(d))
}

// UsersOfDefaultProject iterates over the users with this default project, by id.
func UsersOfDefaultProject(r state.Reader, id structs.ProjectID) iter.Seq[*User] {
	return userTable.Scan(r, "project", string(id))
}

// PutUser stores a user.
func PutUser(t *state.Txn, v *User) { userTable.Put(t, v) }

// DeleteUser removes a user and returns it, or nil.
func DeleteUser(t *state.Txn, id structs.UserID) *User { return userTable.Delete(t, string(id)) }

// UserWrite creates or updates a user.
var UserWrite = fsm.RegisterOnce(68, "user-write", func(tx *state.Txn, r *UserWriteRequest) (*User, error) {
	u := &r.User
	old := GetUser(tx, u.ID)
	if err := checkVersion(old, r.Index); err != nil {
		return nil, err
	}
	if GetDomain(tx, u.DomainID) == nil {
		return nil, notFound("domain", u.DomainID)
	}
	if other := UserByName(tx, u.DomainID, u.Name); other != nil && other.ID != u.ID {
		return nil, duplicate("user", u.Name)
	}
	PutUser(tx, u)
	return u, nil
})

// UserDelete removes a user.
var UserDelete = fsm.RegisterOnce(69, "user-delete", func(tx *state.Txn, r *UserDeleteRequest) (fsm.None, error) {
	if GetUser(tx, r.ID) == nil {
		return fsm.None{}, notFound("user", r.ID)
	}
	dropUser(tx, r.ID)
	return fsm.None{}, nil
})

// dropUser removes a user and all identities that refer to it.
func dropUser(tx *state.Txn, id structs.UserID) {
	for _, g := range slices.Collect(GrantsOfUser(tx, id)) {
		DeleteGrant(tx, g)
	}
	for _, m := range slices.Collect(MembershipsOfUser(tx, id)) {
		DeleteMembership(tx, id, m.GroupID)
	}
	for _, c := range slices.Collect(CredentialsOfUser(tx, id)) {
		DeleteCredential(tx, c.ID)
	}
	for _, c := range slices.Collect(ApplicationCredentialsOfUser(tx, id)) {
		DeleteApplicationCredential(tx, c.ID)
	}
	for _, a := range slices.Collect(AccessRulesOfUser(tx, id)) {
		DeleteAccessRule(tx, a.ID)
	}
	for _, t := range slices.Concat(slices.Collect(TrustsOfTrustor(tx, id)), slices.Collect(TrustsOfTrustee(tx, id))) {
		dropTrust(tx, t.ID)
	}
	DeleteUser(tx, id)
}

// UserLogin records a failed or successful login. It changes the user's ModifyIndex, so a
// concurrent UserWrite fails with ErrChanged and must be retried.
var UserLogin = fsm.RegisterOnce(70, "user-login", func(tx *state.Txn, r *UserLoginRequest) (fsm.None, error) {
	old := GetUser(tx, r.ID)
	if old == nil {
		return fsm.None{}, nil
	}
	u := *old
	switch {
	case r.Wrong && r.Anew:
		u.Failures, u.FailedAt = 1, r.At
	case r.Wrong:
		u.Failures, u.FailedAt = u.Failures+1, r.At
	default:
		u.Failures, u.FailedAt, u.ActiveAt = 0, 0, r.At
	}
	PutUser(tx, &u)
	return fsm.None{}, nil
})
