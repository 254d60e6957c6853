// Package policy decides what callers may do, with rules in oslo.policy's language that operators
// can override in a policy file. Services define the rules and their default checks. The package
// knows no HTTP.
package policy

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/agext/levenshtein"
)

// The default checks that most rules share (nova/policies/base.py).
const (
	Anybody        = "@" // every valid token
	Admin          = "rule:" + adminRule
	ReaderOrAdmin  = "rule:project_reader_or_admin"
	MemberOrAdmin  = "rule:project_member_or_admin"
	ManagerOrAdmin = "rule:project_manager_or_admin"
	ServiceOrAdmin = "rule:service_or_admin"
	SelfOrAdmin    = "rule:" + adminRule + " or user_id:%(user_id)s"
	adminRule      = "context_is_admin"
	maxEvaluated   = 10000   // checks of one rule, including those of referenced rules
	maxDepth       = 64      // of parentheses and nots
	maxFile        = 1 << 20 // bytes
)

// Entry is a rule of a Set.
type Entry struct {
	Block string // of the policy file; "" is the top level
	Name  string
	Check string // in oslo.policy's language
	// Operations are the routes that the rule protects, such as "GET /os-aggregates". A rule that
	// only handlers ask has none.
	Operations []string
	// Base marks a rule that only other rules refer to.
	Base bool
	// Where is the file:line of an override; "" for a default.
	Where string
}

// Path returns the name for people. For a rule in a block it is BLOCK/NAME.
func (e *Entry) Path() string {
	if e.Block == "" {
		return e.Name
	}
	return e.Block + "/" + e.Name
}

// common are the rules of the top level that the default checks of all services may refer to
// (nova/policies/base.py).
var common = []Entry{
	{Name: adminRule, Check: "role:admin", Base: true},
	{Name: "admin_api", Check: "is_admin:True", Base: true},
	{Name: "admin_or_owner", Check: "is_admin:True or project_id:%(project_id)s", Base: true},
	{Name: "project_manager_api", Check: "role:manager and project_id:%(project_id)s", Base: true},
	{Name: "project_manager_or_admin", Check: "rule:project_manager_api or rule:context_is_admin", Base: true},
	{Name: "project_member_api", Check: "role:member and project_id:%(project_id)s", Base: true},
	{Name: "project_member_or_admin", Check: "rule:project_member_api or rule:context_is_admin", Base: true},
	{Name: "project_reader_api", Check: "role:reader and project_id:%(project_id)s", Base: true},
	{Name: "project_reader_or_admin", Check: "rule:project_reader_api or rule:context_is_admin", Base: true},
	{Name: "service_api", Check: "role:service", Base: true},
	{Name: "service_or_admin", Check: "rule:service_api or rule:context_is_admin", Base: true},
}

// Set is an immutable set of rules with the checks in force. It is safe for concurrent use.
type Set struct {
	rules definitions
	// found has the checks that check has returned, by the ids of the rules.
	found []atomic.Pointer[check]
	list  []Entry
	admin *check // context_is_admin
	notes []string

	mu     sync.Mutex
	byText map[key]*check // parsed default checks of rules that are not in the set, by their block and text
}

// check returns the check in force for a rule. A rule that the set lacks keeps its default check.
func (s *Set) check(r *Rule) *check {
	if r.id >= len(s.found) { // the rule was made after the set
		return s.find(r)
	}
	if c := s.found[r.id].Load(); c != nil {
		return c
	}
	c := s.find(r)
	if r.id > 0 {
		s.found[r.id].Store(c)
	}
	return c
}

func (s *Set) find(r *Rule) *check {
	if !r.fixed {
		if d := s.rules[key{r.block, r.name}]; d != nil {
			return d.check
		}
	}
	return s.read(key{r.block, r.check})
}

// read parses a default check and resolves the rules that it refers to. Each text is parsed once:
// they are constants of the program. An invalid check denies access.
func (s *Set) read(text key) *check {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.byText[text]; c != nil {
		return c
	}
	c := &check{op: never}
	if v := vocabularies[text.block]; v != nil {
		if parsed, err := v.parse(text.name); err == nil {
			var wrong problems
			d := &definition{Entry: Entry{Block: text.block, Name: text.name}, check: parsed}
			if link(s.rules, d, nil, &wrong); wrong.err() == nil {
				c = d.check
			}
		}
	}
	s.byText[text] = c
	return c
}

// Evaluate reports whether a rule of the set allows a caller to act on a target. It is for tools
// that print answers; code that enforces a rule calls Caller.Authorize or Caller.Can. A rule that
// the set lacks denies access.
func (s *Set) Evaluate(rule Entry, c Caller, target Target) bool {
	d := s.rules[key{rule.Block, rule.Name}]
	return d != nil && c.Authenticated && c.inScope(rule.Block, rule.Name) && d.check.holds(&c, &target)
}

// Rules returns all rules with the checks in force, sorted by block and name.
func (s *Set) Rules() []Entry { return slices.Clone(s.list) }

// Notes returns warnings about a valid policy file.
func (s *Set) Notes() []string { return s.notes }

// New returns a set with the default checks.
func New(defaults []Entry) (*Set, error) { return build(defaults, nil) }

// Builtin returns a set with the common rules only, so that every rule keeps its default check.
var Builtin = sync.OnceValue(func() *Set {
	s, err := New(nil)
	if err != nil {
		panic("policy: " + err.Error()) // the rules are constants
	}
	return s
})

// build returns a set of the defaults with the overrides of a file, which may be nil.
func build(defaults []Entry, file *file) (*Set, error) {
	var wrong problems
	all := definitions{}
	for _, v := range vocabularies { // order-free: errors of constants
		for _, r := range v.common {
			all.add(r, &wrong)
		}
	}
	for _, r := range defaults {
		if old := all[key{r.Block, r.Name}]; old != nil {
			r.Base = r.Base || old.Base
		}
		all.add(r, &wrong)
	}
	s := &Set{rules: all, found: make([]atomic.Pointer[check], ruleCount()+1), byText: map[key]*check{}}
	if file != nil {
		s.notes = file.overlay(all, &wrong)
	}
	keys := slices.SortedFunc(maps.Keys(all), func(a, b key) int {
		return cmp.Or(strings.Compare(a.block, b.block), strings.Compare(a.name, b.name))
	})
	for _, k := range keys {
		link(all, all[k], nil, &wrong)
	}
	if err := wrong.err(); err != nil {
		return nil, err
	}
	for _, k := range keys {
		s.list = append(s.list, all[k].Entry)
	}
	s.admin = all[key{"", adminRule}].check
	return s, nil
}

// add parses a default check.
func (defs definitions) add(r Entry, wrong *problems) {
	v := vocabularies[r.Block]
	if v == nil {
		wrong.add("default of "+r.Path(), "no service has registered the block")
		return
	}
	c, err := v.parse(r.Check)
	if err != nil {
		wrong.add("default of "+r.Path(), "%v", err)
		return
	}
	defs[key{r.Block, r.Name}] = &definition{Entry: r, check: c}
}

// Live holds the set in force, which a reload replaces. A request keeps the set that it began with.
type Live struct{ set atomic.Pointer[Set] }

// NewLive returns a Live with a set; nil means Builtin.
func NewLive(s *Set) *Live {
	l := &Live{}
	l.set.Store(s)
	return l
}

// Set returns the set in force. It is Builtin if l is nil or has no set.
func (l *Live) Set() *Set {
	if l == nil {
		return Builtin()
	}
	if s := l.set.Load(); s != nil {
		return s
	}
	return Builtin()
}

// Replace sets the set in force.
func (l *Live) Replace(s *Set) { l.set.Store(s) }

// nearest returns the known name that is most similar to an unknown one, or "".
func nearest(name string, known []string) string {
	best, at := "", len(name)/3+1
	for _, k := range known {
		if strings.HasSuffix(k, ":"+name) {
			return k
		}
		if d := levenshtein.Distance(name, k, nil); d < at {
			best, at = k, d
		}
	}
	return best
}
