package identities

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ApplicationCredential lets a program act for a user on a project, with some of the user's roles.
// SecretHash must not appear in API responses, logs or events.
type ApplicationCredential struct {
	structs.Meta
	ID           string            `codec:"id"`
	UserID       structs.UserID    `codec:"u"`
	ProjectID    structs.ProjectID `codec:"p"`
	Name         string            `codec:"name"` // unique for its user
	Description  string            `codec:"desc,omitempty"`
	SecretHash   []byte            `codec:"hash" json:"-"`
	RoleIDs      []structs.RoleID  `codec:"roles"` // sorted
	ExpiresAt    structs.Time      `codec:"exp,omitempty"`
	Unrestricted bool              `codec:"free,omitempty"` // may create application credentials and trusts
	// ids of the allowed requests; empty allows everything that the roles do
	AccessRules []string     `codec:"rules,omitempty"`
	CreatedAt   structs.Time `codec:"created"`
}

// AccessRule is a request that application credentials of a user may make.
type AccessRule struct {
	structs.Meta
	ID      string         `codec:"id"`
	UserID  structs.UserID `codec:"u"`
	Service string         `codec:"svc"` // type of the service
	Method  string         `codec:"m"`
	Path    string         `codec:"path"` // * and {name} match one segment, ** matches the rest
}

// ApplicationCredentialCreateRequest creates a credential and its new access rules. If the user
// already has a rule with the same content, the credential uses that one. It fails with
// KindConflict if the user has a credential with the same name.
type ApplicationCredentialCreateRequest struct {
	Credential ApplicationCredential `codec:"c"`
	Rules      []AccessRule          `codec:"rules,omitempty"`
}

// ApplicationCredentialDeleteRequest removes a credential. Its access rules stay.
type ApplicationCredentialDeleteRequest struct {
	ID string `codec:"id"`
}

// AccessRuleDeleteRequest removes an access rule. It fails with KindForbidden if an application
// credential uses the rule.
type AccessRuleDeleteRequest struct {
	ID string `codec:"id"`
}

var applicationCredentialTable = state.NewTable("application_credentials", func(v *ApplicationCredential) []string {
	return []string{v.ID}
},
	state.NewIndex("user", func(v *ApplicationCredential, keys *state.Keys) { keys.Add(string(v.UserID), v.Name) }),
	state.NewIndex("project", func(v *ApplicationCredential, keys *state.Keys) { keys.Add(string(v.ProjectID)) }))

// GetApplicationCredential returns an application credential by id, or nil.
func GetApplicationCredential(r state.Reader, id string) *ApplicationCredential {
	return applicationCredentialTable.Get(r, id)
}

// ApplicationCredentials iterates over all application credentials by id.
func ApplicationCredentials(r state.Reader) iter.Seq[*ApplicationCredential] {
	return applicationCredentialTable.All(r)
}

// ApplicationCredentialsOfUser iterates over the application credentials of a user, by name.
func ApplicationCredentialsOfUser(r state.Reader, u structs.UserID) iter.Seq[*ApplicationCredential] {
	return applicationCredentialTable.Scan(r, "user", string(u))
}

// ApplicationCredentialsOnProject iterates over the application credentials on a project, by id.
func ApplicationCredentialsOnProject(r state.Reader, p structs.ProjectID) iter.Seq[*ApplicationCredential] {
	return applicationCredentialTable.Scan(r, "project", string(p))
}

// PutApplicationCredential stores an application credential.
func PutApplicationCredential(t *state.Txn, v *ApplicationCredential) {
	applicationCredentialTable.Put(t, v)
}

// DeleteApplicationCredential removes an application credential and returns it, or nil.
func DeleteApplicationCredential(t *state.Txn, id string) *ApplicationCredential {
	return applicationCredentialTable.Delete(t, id)
}

// ApplicationCredentialCreate creates an application credential.
var ApplicationCredentialCreate = fsm.RegisterOnce(90, "application-credential-create",
	func(tx *state.Txn, r *ApplicationCredentialCreateRequest) (*ApplicationCredential, error) {
		c := &r.Credential
		switch {
		case GetApplicationCredential(tx, c.ID) != nil:
			return nil, structs.Errorf(structs.KindConflict,
				"Conflict occurred attempting to store application_credential - Duplicate entry found with ID %s.",
				c.ID)
		case GetUser(tx, c.UserID) == nil:
			return nil, notFound("user", c.UserID)
		case GetProject(tx, c.ProjectID) == nil:
			return nil, notFound("project", c.ProjectID)
		case len(c.RoleIDs) == 0:
			return nil, structs.Errorf(structs.KindInvalid,
				"Invalid application credential: at least one role is required")
		}
		for _, id := range c.RoleIDs {
			if GetRole(tx, id) == nil {
				return nil, notFound("role", id)
			}
		}
		n := 0
		for other := range ApplicationCredentialsOfUser(tx, c.UserID) {
			if n++; other.Name == c.Name {
				return nil, duplicate("application_credential", c.Name)
			}
		}
		if n >= maxCredentials {
			return nil, structs.Errorf(structs.KindForbidden,
				"Unable to create additional application credentials, maximum of %d already exceeded for user.",
				maxCredentials)
		}
		if err := addAccessRules(tx, c, r.Rules); err != nil {
			return nil, err
		}
		PutApplicationCredential(tx, c)
		return c, nil
	})

// addAccessRules stores the new access rules of c and replaces those that the user already has by
// the existing ones. It refuses rules of other users.
func addAccessRules(tx *state.Txn, c *ApplicationCredential, rules []AccessRule) error {
	var ids []string
	for _, id := range c.AccessRules {
		i := slices.IndexFunc(rules, func(x AccessRule) bool { return x.ID == id })
		if have := GetAccessRule(tx, id); i < 0 && (have == nil || have.UserID != c.UserID) {
			return notFound("Access Rule", id)
		}
		if i >= 0 {
			id = addAccessRule(tx, c.UserID, &rules[i])
		}
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	c.AccessRules = ids
	return nil
}

// addAccessRule returns the id of the user's rule that equals x, which it stores if there is none.
func addAccessRule(tx *state.Txn, user structs.UserID, x *AccessRule) string {
	for have := range AccessRulesOfUser(tx, user) {
		if have.Service == x.Service && have.Method == x.Method && have.Path == x.Path {
			return have.ID
		}
	}
	x.UserID = user
	PutAccessRule(tx, x)
	return x.ID
}

// ApplicationCredentialDelete removes an application credential.
var ApplicationCredentialDelete = fsm.RegisterOnce(91, "application-credential-delete",
	func(tx *state.Txn, r *ApplicationCredentialDeleteRequest) (fsm.None, error) {
		if DeleteApplicationCredential(tx, r.ID) == nil {
			return fsm.None{}, notFound("Application Credential", r.ID)
		}
		return fsm.None{}, nil
	})

// AccessRuleDelete removes an access rule that is not in use. An application credential that lost
// its last rule would be allowed to do everything.
var AccessRuleDelete = fsm.RegisterOnce(92, "access-rule-delete",
	func(tx *state.Txn, r *AccessRuleDeleteRequest) (fsm.None, error) {
		x := GetAccessRule(tx, r.ID)
		if x == nil {
			return fsm.None{}, notFound("Access Rule", r.ID)
		}
		for c := range ApplicationCredentialsOfUser(tx, x.UserID) {
			if slices.Contains(c.AccessRules, x.ID) {
				return fsm.None{}, structs.Errorf(structs.KindForbidden, "May not delete access rule in use")
			}
		}
		DeleteAccessRule(tx, x.ID)
		return fsm.None{}, nil
	})
