package policy

import "strings"

// Scope is a set of token scopes. Tokens for a project, and unscoped ones, belong to every set.
type Scope uint8

// The scopes besides projects.
const (
	DomainScope Scope = 1 << iota
	SystemScope
)

// Accepts reports whether the caller's token has one of the scopes.
func (s Scope) Accepts(c *Caller) bool {
	return (c.DomainID == "" || s&DomainScope != 0) && (!c.System || s&SystemScope != 0)
}

// ScopeTypes are the scopes that the rules of a service accept, whatever their checks say. A policy
// file cannot change them.
type ScopeTypes struct {
	Prefix  string // of the names of the service's rules
	Default Scope
	// Other has the remaining rules, without the prefix and separated by white space.
	Other map[Scope]string
}

// scopeTypes is a ScopeTypes by the names of the rules.
type scopeTypes struct {
	prefix string
	rest   Scope
	byName map[string]Scope
}

func (t *ScopeTypes) index() scopeTypes {
	index := scopeTypes{t.Prefix, t.Default, map[string]Scope{}}
	for scope, names := range t.Other { // order-free: each name is listed once
		for name := range strings.FieldsSeq(names) {
			index.byName[name] = scope
		}
	}
	return index
}

// inScope reports whether the scope types of a rule accept the caller. A rule without them leaves
// that to Caller.WrongScope.
func (c *Caller) inScope(block, rule string) bool {
	if c.DomainID == "" && !c.System || vocabularies[block] == nil {
		return true
	}
	for _, t := range vocabularies[block].scopes {
		if name, ok := strings.CutPrefix(rule, t.prefix); ok {
			if scope, ok := t.byName[name]; ok {
				return scope.Accepts(c)
			}
			return t.rest.Accepts(c)
		}
	}
	return true
}
