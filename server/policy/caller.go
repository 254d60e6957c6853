package policy

import (
	"cmp"
	"sync/atomic"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Caller is the user that something is done for, as their token describes them, together with the
// rules in force. Logic takes a Caller to authorize what it does, whether an HTTP request, a job or
// an EC2 request asks for it. The zero Caller has no token: every rule refuses it.
type Caller struct {
	Authenticated bool   // has a valid token
	Claims        *Token // all that the token says; nil for a caller that does not come from a request
	UserID        structs.UserID
	UserDomain    structs.DomainID
	ProjectID     structs.ProjectID // "" unless the token is for a project
	ProjectDomain structs.DomainID
	DomainID      structs.DomainID // "" unless the token is for a domain
	System        bool             // the token is for the whole system
	Roles         []string         // names, including implied roles

	TrustID           string // "" unless the token comes from a trust
	ApplicationCredID string // "" unless the token comes from an application credential

	// Token is the token itself, for requests to external services on behalf of the caller; "" if
	// there is none.
	Token Secret
	// RequestID names the request in instance actions, notifications and logs.
	RequestID string

	// Rules are the rules in force; nil means the defaults. A request keeps the same rules until it
	// ends, even if the policy file is reloaded meanwhile.
	Rules *Set
	// WrongScope makes every rule refuse the caller, because the service does not accept tokens for
	// a domain or for the system.
	WrongScope bool
	// Refusal is the format of the error of Authorize, with %s for the rule's name; "" is Nova's.
	Refusal string
	// Refused, if not nil, receives the rule whenever Authorize fails.
	Refused *atomic.Pointer[Rule]

	required *requirement
}

// Target describes the object that a rule is applied to.
type Target struct {
	UserID    structs.UserID    // owner
	ProjectID structs.ProjectID // project of the owner
	// Attributes are further attributes by their names in checks, such as target.user.domain_id. An
	// attribute that is present but "" is null, which None: matches.
	Attributes map[string]string
	// Object, if set, has the attributes that Attributes lacks. Use it for the elements of lists: a
	// pointer to the element needs no map, and only the attributes that a check needs are computed.
	Object Object
}

// Object is a target that knows its attributes.
type Object interface {
	// PolicyAttribute returns an attribute in the vocabulary of the service: one of Attributes,
	// Flags or Fields. The value of a flag is Flag(b).
	PolicyAttribute(name string) (value string, present bool)
}

// Relative is an Object with further fields, whose values depend on the project of the caller.
type Relative interface {
	PolicyFieldFor(name string, project structs.ProjectID) (value string, present bool)
}

// Flag returns the value of a boolean attribute.
func Flag(b bool) string {
	if b {
		return "True"
	}
	return "False"
}

// Can reports whether a rule allows the caller to act on the target.
func (c Caller) Can(rule *Rule, target Target) bool {
	if !c.Authenticated || c.WrongScope || !c.inScope(rule.block, rule.name) {
		return false
	}
	return c.rules().check(rule).holds(&c, &target)
}

// Authorize returns an error of KindForbidden if a rule does not allow the caller to act on the
// target.
func (c Caller) Authorize(rule *Rule, target Target) error {
	if c.required != nil && c.required.rule == rule {
		c.required.checked.Store(true)
	}
	if c.Can(rule, target) {
		return nil
	}
	if c.Refused != nil {
		c.Refused.Store(rule)
	}
	return structs.Errorf(structs.KindForbidden, cmp.Or(c.Refusal, "Policy doesn't allow %s to be performed."),
		rule.name)
}

// Own returns a target that belongs to the caller. Use it for rules that do not depend on an
// object.
func (c Caller) Own() Target { return Target{UserID: c.UserID, ProjectID: c.ProjectID} }

// Delegated reports whether the caller acts with a trust or an application credential, and so may
// do less than the user.
func (c Caller) Delegated() bool { return c.TrustID != "" || c.ApplicationCredID != "" }

// Restricted reports whether the caller acts with an application credential that must not create
// further credentials.
func (c Caller) Restricted() bool {
	return c.ApplicationCredID != "" && (c.Claims == nil || !c.Claims.ApplicationCredFree)
}

// IsAdmin reports whether the caller is an administrator, which context_is_admin defines for all
// services.
func (c Caller) IsAdmin() bool { return c.Authenticated && c.rules().admin.holds(&c, c.own()) }

func (c Caller) rules() *Set {
	if c.Rules != nil {
		return c.Rules
	}
	return Builtin()
}

// requirement records whether Authorize was called with a rule.
type requirement struct {
	rule    *Rule
	checked atomic.Bool
}

// Require returns the caller with a rule that has to be passed to Authorize before the request is
// answered. Copies of the returned caller share the requirement.
func (c Caller) Require(rule *Rule) Caller {
	c.required = &requirement{rule: rule}
	return c
}

// RequireInstead replaces the required rule, for a request to which another rule applies, and
// returns the new one.
func (c Caller) RequireInstead(rule *Rule) *Rule {
	if c.required != nil {
		c.required.rule = rule
		c.required.checked.Store(false)
	}
	return rule
}

// Checked reports whether Authorize was called with the required rule.
func (c Caller) Checked() bool { return c.required == nil || c.required.checked.Load() }

func (c *Caller) own() *Target { return &Target{UserID: c.UserID, ProjectID: c.ProjectID} }

// attribute returns an attribute by its name in checks, which is that of oslo.context or of
// Keystone's token model.
func (c *Caller) attribute(name string) string {
	switch name {
	case "user_id", "token.user.id":
		return string(c.UserID)
	case "user_domain_id", "token.user.domain.id":
		return string(c.UserDomain)
	case "project_id", "token.project.id":
		return string(c.ProjectID)
	case "project_domain_id", "token.project.domain.id":
		return string(c.ProjectDomain)
	case "domain_id", "token.domain.id":
		return string(c.DomainID)
	case "system_scope":
		if c.System {
			return "all"
		}
	}
	return ""
}

// callerAttributes are the names that attribute knows.
var callerAttributes = []string{"user_id", "user_domain_id", "project_id", "project_domain_id", "domain_id",
	"system_scope", "token.user.id", "token.user.domain.id", "token.project.id", "token.project.domain.id",
	"token.domain.id"}

func (t *Target) attribute(name string) (value string, present bool) {
	switch name {
	case "user_id":
		return string(t.UserID), true
	case "project_id":
		return string(t.ProjectID), true
	}
	if value, present = t.Attributes[name]; !present && t.Object != nil {
		return t.Object.PolicyAttribute(name)
	}
	return value, present
}

// OwnerAttributes returns the names by which the rules of the services refer to the owner of a target.
func (t *Target) OwnerAttributes() map[string]string {
	attributes := map[string]string{}
	if t.ProjectID != "" {
		for _, name := range []string{"owner", "target.project.id", "target.limit.project_id",
			"network:project_id", "security_group:project_id", "ext_parent:project_id"} {
			attributes[name] = string(t.ProjectID)
		}
	}
	if t.UserID != "" {
		for _, name := range []string{"target.user.id", "target.credential.user_id", "target.token.user_id",
			"target.trust.trustor_user_id"} {
			attributes[name] = string(t.UserID)
		}
	}
	return attributes
}
