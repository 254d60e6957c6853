package policy

import (
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Token is a verified token. Tokens are cached and shared: do not change one.
type Token struct {
	UserID        structs.UserID
	UserName      string
	UserDomain    structs.DomainID
	ProjectID     structs.ProjectID // "" unless the token is for a project
	ProjectName   string
	ProjectDomain structs.DomainID
	DomainID      structs.DomainID // "" unless the token is for a domain
	DomainName    string
	System        bool     // the token is for the whole system
	Roles         []string // names, including implied roles
	RoleIDs       []structs.RoleID
	IssuedAt      structs.Time
	ExpiresAt     structs.Time
	AuditID       string
	ParentAuditID string   // of the first token of the chain that this one was made from, or ""
	Methods       []string // password, token, ...
	Stamp         uint32   // by which its issuer notices new passwords and disabled owners; 0 for none

	TrustID             string // "" unless the token comes from a trust
	ApplicationCredID   string // "" unless the token comes from an application credential
	ApplicationCredFree bool   // the application credential is unrestricted
	// TrustorID is set for the trusts of an external Keystone, which are not in the state.
	TrustorID structs.UserID
	// Confined marks the token that a job sends to external services. It has no role that ReachesBeyondProject,
	// and gives no other token or credential.
	Confined bool
	// AccessRules are the only requests that the token may be used for; nil allows all.
	AccessRules []AccessRule
}

// AccessRule is Keystone's access rule: a kind of request that the tokens of an application
// credential may be used for. It is unrelated to policy rules. The zero AccessRule matches nothing.
type AccessRule struct {
	Service string // service type: compute, identity, image, placement
	Method  string
	// Path is the request's path, with or without the part before the service's version. * and
	// {name} match one or more characters other than slashes, ** matches anything.
	Path string
}

// Has reports whether the token has a role.
func (t *Token) Has(role string) bool { return t != nil && slices.Contains(t.Roles, role) }

// Caller returns the token's user with the rules in force; nil means the defaults. Without a token
// every rule refuses the caller.
func (t *Token) Caller(rules *Set) Caller {
	if t == nil {
		return Caller{Rules: rules}
	}
	return Caller{Authenticated: true, Claims: t, UserID: t.UserID, UserDomain: t.UserDomain, ProjectID: t.ProjectID,
		ProjectDomain: t.ProjectDomain, DomainID: t.DomainID, System: t.System, Roles: t.Roles, TrustID: t.TrustID,
		ApplicationCredID: t.ApplicationCredID, Rules: rules}
}

// ReachesBeyondProject reports whether a role on one project gives rights in others.
func ReachesBeyondProject(role string) bool {
	return strings.EqualFold(role, "admin") || strings.EqualFold(role, "service")
}
