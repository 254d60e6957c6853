package policy

import (
	"regexp"
	"slices"
	"strings"
)

type op uint8

const (
	never op = iota
	always
	all
	some
	not
	role
	rule    // another rule
	isAdmin // context_is_admin, or its negation
	compare
	field // of the target: equal to a value, beginning with it, or matching a pattern
)

// operand is one side of a comparison.
type operand uint8

const (
	literal   operand = iota
	attribute         // of the caller on the left, of the target on the right
	none              // None: a missing attribute
)

// check is a node of a rule's tree.
type check struct {
	op          op
	kids        []*check
	name        string // of a role or a rule
	to          *check // rule, isAdmin: the referenced rule, set by link
	want        bool   // isAdmin
	unknown     bool   // never: it stands for a check that cannot be made
	left, right operand
	l, r        string // literals, or attributes' names; field: the value as it is written, and to compare with

	prefix  bool           // field: r only has to be the value's beginning
	pattern *regexp.Regexp // field: instead of r
}

// holds evaluates a tree that was linked.
func (c *check) holds(who *Caller, what *Target) bool {
	switch c.op {
	case always:
		return true
	case all:
		for _, k := range c.kids {
			if !k.holds(who, what) {
				return false
			}
		}
		return true
	case some:
		for _, k := range c.kids {
			if k.holds(who, what) {
				return true
			}
		}
		return false
	case not:
		return !c.kids[0].holds(who, what)
	case role:
		for _, r := range who.Roles {
			if r == c.name || strings.EqualFold(r, c.name) {
				return true
			}
		}
		return false
	case rule:
		return c.to.holds(who, what)
	case isAdmin: // depends on the caller only
		return c.to.holds(who, who.own()) == c.want
	case compare:
		return c.equal(who, what)
	case field:
		return c.matches(who, what)
	}
	return false
}

// matches evaluates a field check. A target without the field does not match.
func (c *check) matches(who *Caller, what *Target) bool {
	value, present := what.attribute(c.name)
	if r, ok := what.Object.(Relative); ok && !present {
		value, present = r.PolicyFieldFor(c.name, who.ProjectID)
	}
	switch {
	case !present:
		return false
	case c.pattern != nil:
		return c.pattern.MatchString(value)
	case c.prefix:
		return strings.HasPrefix(value, c.r)
	}
	return value == c.r
}

// equal evaluates a comparison. A missing attribute equals only None, so that a token without a
// project does not own objects without a project. None on the left matches an attribute of the
// target that is present but empty.
func (c *check) equal(who *Caller, what *Target) bool {
	l, r := c.l, c.r
	if c.left == attribute {
		l = who.attribute(c.l)
	}
	has := true
	if c.right == attribute {
		r, has = what.attribute(c.r)
	}
	switch {
	case c.left == none:
		return has && c.right == attribute && r == ""
	case c.right == none:
		return l == ""
	}
	return l == r && (l != "" || c.left == literal && c.right == literal)
}

// String returns the check in the form that parse accepts.
func (c *check) String() string {
	switch c.op {
	case always:
		return "@"
	case role:
		return "role:" + c.name
	case rule:
		return "rule:" + c.name
	case isAdmin:
		if c.want {
			return "is_admin:True"
		}
		return "is_admin:False"
	case compare:
		return [...]string{"'" + c.l + "'", c.l, "None"}[c.left] + ":" + [...]string{
			c.r, "%(" + c.r + ")s", "None"}[c.right]
	case field:
		return "field:" + c.name + "=" + c.l
	case not:
		return "not " + c.kids[0].within()
	case all, some:
		words := make([]string, len(c.kids))
		for i, k := range c.kids {
			words[i] = k.within()
		}
		return strings.Join(words, map[op]string{all: " and ", some: " or "}[c.op])
	}
	return "!"
}

// within returns the check as an operand of another one.
func (c *check) within() string {
	if c.op == all || c.op == some || c.op == not {
		return "(" + c.String() + ")"
	}
	return c.String()
}

// references calls f for every node that refers to another rule.
func (c *check) references(f func(*check)) {
	if c.op == rule || c.op == isAdmin {
		f(c)
	}
	for _, k := range c.kids {
		k.references(f)
	}
}

type visited struct {
	*check
	negated bool
}

// negatesUnknown reports whether an unknown check is below an odd number of nots, also in other rules.
func (c *check) negatesUnknown(defs definitions, block string, negated bool, seen map[visited]bool) bool {
	if seen[visited{c, negated}] {
		return false
	}
	seen[visited{c, negated}] = true
	kids := c.kids
	if c.op == rule || c.op == isAdmin {
		if d := defs.find(block, c.name); d != nil {
			kids = []*check{d.check}
		}
	}
	turns := c.op == not || c.op == isAdmin && !c.want
	return c.unknown && negated || slices.ContainsFunc(kids, func(k *check) bool {
		return k.negatesUnknown(defs, block, negated != turns, seen)
	})
}

func (c *check) size() int {
	n := 1
	for _, k := range c.kids {
		n += k.size()
	}
	return n
}

// definition is a rule while a set is built.
type definition struct {
	Entry
	check          *check
	linked, failed bool
	size           int // number of checks, including those of referenced rules
}

func (d *definition) where() string {
	if d.Where == "" {
		return "default of " + d.Path()
	}
	return d.Where + ": rule " + d.Path()
}

// key identifies a rule. Rules of different blocks may have the same name.
type key struct{ block, name string }

type definitions map[key]*definition

// find returns the rule that a check in a block refers to, or nil.
func (defs definitions) find(block, name string) *definition {
	if name == adminRule {
		block = ""
	}
	return defs[key{block, name}]
}

// names returns the names that a check in a block can refer to, sorted.
func (defs definitions) names(block string) (names []string) {
	for k := range defs {
		if k.block == block || k.name == adminRule {
			names = append(names, k.name)
		}
	}
	slices.Sort(names)
	return names
}

// link resolves a rule's references. path has the rules that led to this one; a rule that is
// already in it is part of a cycle.
func link(defs definitions, d *definition, path []*definition, wrong *problems) {
	if d.linked || d.failed {
		return
	}
	if i := slices.Index(path, d); i >= 0 {
		ring := path[i:]
		// report a rule of the file, because the defaults have no cycle
		first := max(0, slices.IndexFunc(ring, func(p *definition) bool { return p.Where != "" }))
		var names []string
		for k := range len(ring) + 1 {
			p := ring[(first+k)%len(ring)]
			p.failed = true
			names = append(names, p.Name)
		}
		wrong.add(ring[first].where(), "cyclic reference %s", strings.Join(names, " -> "))
		return
	}
	path = append(path[:len(path):len(path)], d)
	d.size = d.check.size()
	d.check.references(func(c *check) {
		to := defs.find(d.Block, c.name)
		if to == nil {
			d.failed = true
			wrong.add(d.where(), "unknown rule %q; %s", c.name, hint(c.name, defs.names(d.Block)))
			return
		}
		link(defs, to, path, wrong)
		c.to = to.check
		d.size = min(d.size+to.size, 2*maxEvaluated)
		d.failed = d.failed || to.failed
	})
	if d.size > maxEvaluated && !d.failed {
		d.failed = true
		wrong.add(d.where(), "more than %d checks, including those of the rules that it refers to", maxEvaluated)
	}
	d.linked = !d.failed
}
