package policy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Service is the vocabulary of an OpenStack service in policy files.
//
// The rules of a service without a Block are at the top level of the file, like those of Nova,
// Keystone and Glance. They can refer to each other, so no two of these services may have different
// rules of one name. A service with a Block has its rules in a map of that name. They refer to the
// rules of the block only, and to context_is_admin, which is the same for all services. So Neutron
// can have an "owner" of its own, and an operator can paste Neutron's policy file below "network:".
type Service struct {
	Project string // of OpenStack, for messages: Neutron
	Block   string // network; "" for the top level
	// Common are the rules that the default checks of other rules refer to.
	Common []Entry
	// Attributes are the names that checks may use in %(...)s, besides user_id and project_id. Each
	// target provides those that it has.
	Attributes []string
	// Flags and Fields are the names that checks of the form field:NAME=VALUE may use, such as
	// networks:shared. The value of a flag is True or False.
	Flags, Fields []string
	// TenantID accepts tenant_id as an old name of project_id.
	TenantID bool
	// Names are the project's rules, separated by white space. Those that no code here defines are
	// accepted in a policy file and have no effect.
	Names string
	// Scopes is nil for a service whose rules all accept the same scopes.
	Scopes *ScopeTypes
}

// vocabulary is what the checks of one block can contain. The top level is the block "".
type vocabulary struct {
	block         string
	common        []Entry
	attributes    []string
	flags, fields []string
	tenantID      bool
	scopes        []scopeTypes
	projects      map[string]string // by the names of their rules
	// warn is set in a copy that reads a file leniently. It gets the checks that count as false.
	warn func(error)
}

// vocabularies has an element for each block. It needs no lock, because services register while
// packages are initialized.
var vocabularies = map[string]*vocabulary{"": {common: common, projects: map[string]string{}}}

// Register adds a service to the vocabulary of policy files. Call it in the declaration of a
// package variable. It panics if a common rule is already registered with another check.
func Register(s Service) *Service {
	v := vocabularies[s.Block]
	if v == nil {
		v = &vocabulary{block: s.Block, projects: map[string]string{}}
		vocabularies[s.Block] = v
	}
	for _, e := range s.Common {
		e.Block, e.Base = s.Block, true
		i := slices.IndexFunc(v.common, func(other Entry) bool { return other.Name == e.Name })
		if i >= 0 && v.common[i].Check != e.Check {
			panic(fmt.Sprintf("policy: rule %s of %s is already registered with the check %q", e.Name, s.Project,
				v.common[i].Check))
		}
		if i < 0 {
			v.common = append(v.common[:len(v.common):len(v.common)], e)
		}
	}
	v.attributes = union(v.attributes, s.Attributes)
	v.flags, v.fields = union(v.flags, s.Flags), union(v.fields, s.Fields)
	v.tenantID = v.tenantID || s.TenantID
	if s.Scopes != nil {
		v.scopes = append(v.scopes, s.Scopes.index())
	}
	for name := range strings.FieldsSeq(s.Names) {
		v.projects[name] = s.Project
	}
	return &s
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// Define is the function Define for a rule of the service.
func (s *Service) Define(name, check string) *Rule {
	return define(Rule{block: s.Block, name: name, check: check})
}

// DefineForTarget is the function DefineForTarget for a rule of the service.
func (s *Service) DefineForTarget(name, check string) *Rule {
	return define(Rule{block: s.Block, name: name, check: check, forTarget: true})
}

// Fixed is the function Fixed for a check that refers to rules of the service.
func (s *Service) Fixed(name, check string) *Rule {
	return fixed(Rule{block: s.Block, name: name, check: check})
}

// misplaced returns advice for a rule at the top level that only a block can have, or "".
func (v *vocabulary) misplaced(name string) string {
	if v.block != "" || v.knows(name) {
		return ""
	}
	for _, block := range slices.Sorted(maps.Keys(vocabularies)) {
		if project := vocabularies[block].projects[name]; project != "" {
			return fmt.Sprintf("rules of %s go into the map %q", project, block)
		}
	}
	return ""
}

// knows reports whether a rule of this name belongs to the block.
func (v *vocabulary) knows(name string) bool {
	registry.Lock()
	defer registry.Unlock()
	return v.projects[name] != "" || registry.rules[key{v.block, name}] != nil ||
		slices.ContainsFunc(v.common, func(e Entry) bool { return e.Name == name })
}

// normal returns the current name of a token's or target's attribute.
func (v *vocabulary) normal(name string) string {
	if rest, old := strings.CutSuffix(name, "tenant_id"); old && v.tenantID &&
		(rest == "" || rest[len(rest)-1] == ':') {
		return rest + "project_id"
	}
	return name
}

func (v *vocabulary) hasAttribute(name string) bool {
	return name == "user_id" || name == "project_id" || slices.Contains(v.attributes, name)
}

// placeholders returns the attributes as they are written in checks, for errors.
func (v *vocabulary) placeholders() string {
	const always = "%(project_id)s, %(user_id)s"
	if len(v.attributes) == 0 {
		return always
	}
	return always + " or, depending on the resource, %(" + strings.Join(v.attributes, ")s, %(") + ")s"
}
