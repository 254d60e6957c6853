package walk

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// rulebook has the rules of the real services by "service/name". It evaluates them without package
// policy, so that a mistake there or in Kilonova's defaults cannot hide itself.
type rulebook map[string]rule

type rule struct {
	scopes []string // empty accepts every token
	words  []string // of the check
}

var checkWord = regexp.MustCompile(`[()]|[^\s()]*%\([^)]*\)s|[^\s()]+`)

func readRules(t *testing.T) rulebook {
	t.Helper()
	b := rulebook{}
	for _, l := range append(readLines(t, "rules.tsv", 3), readLines(t, "checks.tsv", 3)...) {
		name := l.section + "/" + l.fields[0]
		require.NotContains(t, b, name, l.place)
		b[name] = rule{strings.Fields(l.fields[1]), checkWord.FindAllString(l.fields[2], -1)}
	}
	return b
}

// find returns a rule and its service. The name may begin with another service.
func (b rulebook) find(service, name string) (rule, string) {
	if other, rest, ok := strings.Cut(name, "/"); ok {
		service, name = other, rest
	}
	for _, s := range []string{service, "all"} {
		if r, ok := b[s+"/"+name]; ok {
			return r, service
		}
	}
	panic(fmt.Sprintf("neither rules.tsv nor checks.tsv has the rule %q of %s", name, service))
}

// allows reports whether the real service lets a user send a request about the objects of a side.
func (b rulebook) allows(r *row, u *user, side string) bool {
	if slices.Equal(r.rules, []string{"anyone"}) {
		return true
	}
	if u.scope == "" || u.onlyRoute != "" && u.onlyRoute != r.route && !slices.Contains(r.rules, "any_access_rule") {
		return false
	}
	for _, name := range r.rules {
		found, service := b.find(r.upstream, name)
		// oslo.policy counts a token without a scope as one for a project.
		scope := strings.Replace(u.scope, "unscoped", "project", 1)
		if len(found.scopes) > 0 && !slices.Contains(found.scopes, scope) {
			return false
		}
		if !(&evaluation{b, service, u, side, found.words}).all() {
			return false
		}
	}
	return true
}

// evaluation parses a check while it evaluates it. The name of a side stands for the ids of its
// domain, project and user.
type evaluation struct {
	book    rulebook
	service string
	user    *user
	side    string
	words   []string // not yet read
}

func (e *evaluation) all() bool {
	ok := len(e.words) == 0 || e.or()
	if len(e.words) > 0 {
		panic(fmt.Sprintf("unexpected %q in a check", e.words))
	}
	return ok
}

func (e *evaluation) take(word string) bool {
	if len(e.words) == 0 || e.words[0] != word {
		return false
	}
	e.words = e.words[1:]
	return true
}

func (e *evaluation) or() bool {
	ok := e.and()
	for e.take("or") {
		ok = e.and() || ok
	}
	return ok
}

func (e *evaluation) and() bool {
	ok := e.term()
	for e.take("and") {
		ok = e.term() && ok
	}
	return ok
}

func (e *evaluation) term() bool {
	switch {
	case e.take("not"):
		return !e.term()
	case e.take("("):
		ok := e.or()
		e.take(")")
		return ok
	}
	word := e.words[0]
	e.words = e.words[1:]
	kind, value, _ := strings.Cut(word, ":")
	if name, ok := strings.CutPrefix(value, "%("); ok {
		value = e.target(strings.TrimSuffix(name, ")s"))
	}
	switch kind {
	case "@":
		return true
	case "!", "field": // no object of a side is shared or external
		return false
	case "rule":
		r, service := e.book.find(e.service, value)
		return (&evaluation{e.book, service, e.user, e.side, r.words}).all()
	case "role":
		return slices.Contains(e.user.roles, value)
	case "is_admin": // Nova sets True for administrators; Keystone's 1 is for its bootstrap token
		return value == "True" && slices.Contains(e.user.roles, "admin")
	case "system_scope":
		return e.user.scope == "system"
	case "delegated": // only in checks.tsv
		return e.user.delegated == value
	case "user_id":
		return value == own
	case "project_id", "tenant_id", "token.project.domain.id":
		return e.user.scope == "project" && value == own
	case "domain_id", "token.domain.id":
		return e.user.scope == "domain" && value == own || e.user.scope != "domain" && value == "None"
	}
	if kind != "None" && !strings.HasPrefix(kind, "'") {
		panic(fmt.Sprintf("unknown check %q", word))
	}
	return strings.Trim(kind, "'") == value
}

// target returns an attribute of the objects that setup.tsv creates.
func (e *evaluation) target(name string) string {
	switch name {
	case "visibility":
		return "private"
	case "target.role.name":
		return "member"
	case "target.role.domain_id", "member_id", "target.trust.trustee_user_id":
		return "None"
	case "target.limit.domain.id": // absent from the limit of a project
		return ""
	}
	return e.side
}

func TestEvaluation(t *testing.T) {
	t.Parallel()
	reader := &user{scope: "project", roles: []string{"reader"}}
	for check, want := range map[string]bool{
		"":                                     true,
		"!":                                    false,
		"role:reader or role:admin and !":      true,
		"(role:reader or role:admin) and !":    false,
		"not role:admin and not (! or !)":      true,
		"(project_id:%(project_id)s)":          false,
		"'private':%(visibility)s":             true,
		"system_scope:all or is_admin:True":    false,
		"None:%(target.role.domain_id)s and @": true,
	} {
		e := &evaluation{user: reader, side: foreign, words: checkWord.FindAllString(check, -1)}
		require.Equal(t, want, e.all(), check)
	}
}
