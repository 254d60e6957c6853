package policy

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The tests use the words of these services, which other packages register in a server.
var (
	_ = Register(Service{Project: "Nova", Names: "os_compute_api:os-evacuate"})
	_ = Register(Service{Project: "Keystone",
		Common: []Entry{{Name: "domain_managed_target_role", Check: "'manager':%(target.role.name)s or " +
			"'member':%(target.role.name)s or 'reader':%(target.role.name)s"}},
		Attributes: []string{"target.user.id", "target.user.domain_id", "target.role.name", "target.role.domain_id"}})
)

var defaults = []Entry{
	{Name: "os_compute_api:servers:create", Check: MemberOrAdmin, Operations: []string{"POST /servers"}},
	{Name: "os_compute_api:servers:show", Check: ReaderOrAdmin},
	{Name: "os_compute_api:os-aggregates:index", Check: Admin},
	{Name: "os_compute_api:os-keypairs:show", Check: SelfOrAdmin},
	{Name: "os_compute_api:limits", Check: Anybody},
}

// The people of the tests.
var (
	nobody  = Caller{}
	reader  = Caller{UserID: "r", ProjectID: "p", Roles: []string{"reader"}}
	member  = Caller{UserID: "m", ProjectID: "p", Roles: []string{"member", "reader"}}
	manager = Caller{UserID: "g", ProjectID: "p", Roles: []string{"manager", "member", "reader"}}
	admin   = Caller{UserID: "a", ProjectID: "q", Roles: []string{"Admin", "manager", "member", "reader"}}
	service = Caller{UserID: "s", ProjectID: "q", Roles: []string{"service"}}
	persons = []Caller{nobody, reader, member, manager, admin, service}
)

// allows reports whether a set lets a caller with a token act on a target.
func allows(s *Set, name, check string, who Caller, what Target) bool {
	who.Authenticated, who.Rules = true, s
	return who.Can(&Rule{name: name, check: check}, what)
}

// allowed says for each of persons whether a check lets it do something with what belongs to member
// in project p.
func allowed(t testing.TB, text string) string {
	t.Helper()
	s, err := New([]Entry{{Name: "x", Check: text}})
	require.NoError(t, err, text)
	var b strings.Builder
	for _, who := range persons {
		b.WriteString(map[bool]string{true: "1",
			false: "0"}[allows(s, "x", "", who, Target{UserID: "m", ProjectID: "p"})])
	}
	return b.String()
}

func TestLanguage(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"": "111111", "  ": "111111", "@": "111111", "!": "000000", "not !": "111111", "NOT not @": "111111",
		"role:reader": "011110", "role:ADMIN": "000010", "role:member and not role:manager": "001000",
		"is_admin:True": "000010", "is_admin:False": "111101",
		"project_id:%(project_id)s": "011100", "user_id:%(user_id)s": "001000", "user_id:g": "000100",
		"'m':%(user_id)s": "111111", `"p":%(project_id)s`: "111111", "'x':%(user_id)s": "000000", "'a':a": "111111",
		Admin: "000010", ReaderOrAdmin: "011110", MemberOrAdmin: "001110", ManagerOrAdmin: "000110",
		ServiceOrAdmin: "000011", SelfOrAdmin: "001010",
		"rule:admin_api": "000010", "rule:admin_or_owner": "011110",
		// and binds tighter, wherever it stands
		"role:service or role:member and user_id:m":                         "001001",
		"role:member and user_id:m or role:service":                         "001001",
		"(role:service or role:member) and user_id:m":                       "001000",
		"((role:service) or (rule:context_is_admin and (not role:reader)))": "000001",
		"not role:reader and not role:service":                              "100000",
		"not (role:reader or role:service)":                                 "100000",
	} {
		assert.Equal(t, want, allowed(t, text), text)
	}
}

// What has no project belongs to nobody, and a token without one owns nothing.
func TestMissingAttributes(t *testing.T) {
	t.Parallel()
	s, err := New([]Entry{{Name: "x", Check: "project_id:%(project_id)s or user_id:%(user_id)s or '':%(user_id)s"}})
	require.NoError(t, err)
	assert.False(t, allows(s, "x", "", Caller{}, Target{}))
	assert.False(t, allows(s, "unknown", "unknown", admin, Target{}), "a rule that nobody knows is refused")
	assert.True(t, allows(s, "unknown", Admin, admin, Target{}), "a default check is known")
}

// The words of Keystone's rules: the token's scope, attributes of the target, and None for what is
// missing.
func TestScopes(t *testing.T) {
	t.Parallel()
	onDomain := Caller{UserID: "u", UserDomain: "d", DomainID: "d", Roles: []string{"manager", "reader"}}
	onSystem := Caller{UserID: "u", UserDomain: "d", System: true, Roles: []string{"reader"}}
	onProject := Caller{UserID: "u", UserDomain: "d", ProjectID: "p", ProjectDomain: "d", Roles: []string{
		"reader"}}
	user := Target{Attributes: map[string]string{"target.user.id": "u", "target.user.domain_id": "d"}}
	for _, c := range []struct {
		check                   string
		what                    Target
		domain, system, project bool
	}{
		{"role:reader and system_scope:all", Target{}, false, true, false},
		{"token.domain.id:%(target.user.domain_id)s", user, true, false, false},
		{"domain_id:%(target.user.domain_id)s", user, true, false, false},
		{"token.project.domain.id:%(target.user.domain_id)s", user, false, false, true},
		{"user_id:%(target.user.id)s", user, true, true, true},
		{"user_id:%(target.user.id)s", Target{}, false, false, false},
		{"domain_id:%(target.user.domain_id)s", Target{Attributes: map[string]string{"target.user.domain_id": ""}},
			false,
			false, false},
		{"None:%(target.role.domain_id)s", Target{Attributes: map[string]string{"target.role.domain_id": ""}}, true,
			true,
			true},
		{"None:%(target.role.domain_id)s", Target{Attributes: map[string]string{"target.role.domain_id": "d"}}, false,
			false,
			false},
		{"None:%(target.role.domain_id)s", Target{}, false, false, false},
		{"not None:%(target.role.domain_id)s", Target{}, true, true, true},
		{"role:reader and not domain_id:None", Target{}, true, false, false},
		{"role:manager and rule:domain_managed_target_role",
			Target{Attributes: map[string]string{"target.role.name": "member"}}, true, false, false},
		{"role:manager and rule:domain_managed_target_role",
			Target{Attributes: map[string]string{"target.role.name": "admin"}}, false, false, false},
	} {
		for i, want := range []bool{c.domain, c.system, c.project} {
			who := []Caller{onDomain, onSystem, onProject}[i]
			assert.Equal(t, want, allows(Builtin(), "x", c.check, who, c.what), "%s %v %d", c.check, c.what, i)
			parsed, err := vocabularies[""].parse(c.check)
			require.NoError(t, err)
			again, err := vocabularies[""].parse(parsed.String())
			require.NoError(t, err)
			assert.Equal(t, parsed, again)
		}
	}
}

func TestOldForm(t *testing.T) {
	t.Parallel()
	for list, want := range map[string]string{
		`[]`: "@", `[[]]`: "!", `["role:a"]`: "role:a", `[["role:a"]]`: "role:a",
		`[["role:a", "role:b"], "rule:admin_api", []]`: "(role:a and role:b) or rule:admin_api",
		`[["role:a", "project_id:%(project_id)s"]]`:    "role:a and project_id:%(project_id)s",
	} {
		s, err := Parse("p.yaml", []byte(`os_compute_api:limits: `+list), defaults)
		require.NoError(t, err, list)
		for _, r := range s.Rules() {
			if r.Name == "os_compute_api:limits" {
				assert.Equal(t, want, r.Check, list)
				assert.Equal(t, "p.yaml:1", r.Where)
			}
		}
	}
}

// Errors name the file and line, and what is accepted.
func TestRefusals(t *testing.T) {
	t.Parallel()
	limits := func(check string) string { return "\n\"os_compute_api:limits\": \"" + check + "\"\n" }
	for text, want := range map[string]string{
		limits(
			"role:a or"): `p.yaml:2: rule os_compute_api:limits: unexpected end (want a check such as role:member)`,
		limits(
			"role:a role:b"): `unexpected "role:b" (want "and" or "or" before it)`,
		limits("and role:a"):      `unexpected "and"`,
		limits("(role:a"):         `unmatched (`,
		limits("(role:a role:b)"): `unexpected "role:b" (want )`,
		limits("role:a)"):         `unmatched )`,
		limits("()"):              `unexpected ")"`,
		limits(
			"member"): `invalid check "member" (want role:member for a role or rule:member for another rule)`,
		limits("'role:a'"):               `invalid check`,
		limits("role:"):                  `invalid role`,
		limits("role:%(user_id)s"):       `invalid role`,
		limits("rule:"):                  `missing rule name`,
		limits("is_admin:yes"):           `(want is_admin:True or is_admin:False)`,
		limits("http://acl.example.org"): `checks by another server are not supported`,
		limits("https:x"):                `checks by another server are not supported`,
		limits("None:None"):              `has no attribute`,
		limits(
			"tenant_id:%(tenant_id)s"): `unknown kind "tenant_id" (want role:, rule:, is_admin:, None:, 'literal':, user_id:, `,
		limits(
			"project_id:%(target.owner)s"): `unknown attribute %(target.owner)s (want %(project_id)s, %(user_id)s or`,
		limits("user_id:"): `has no value`,
		limits(
			"rule:project_member"): `p.yaml:2: rule os_compute_api:limits: unknown rule "project_member"; did you mean "project_member_api"?`,
		limits(strings.Repeat("(", 99) + "@"):                    `nested more than 64 deep`,
		limits(strings.Repeat("not ", 99) + "@"):                 `nested more than 64 deep`,
		"servers:create: '@'":                                    `p.yaml:1: unknown rule "servers:create", to which no other rule refers; did you mean "os_compute_api:servers:create"?`,
		"os_compute_api:servers:creat: '@'":                      `did you mean "os_compute_api:servers:create"?`,
		"zzz: '@'":                                               `; 'kilonova policy list' prints all names`,
		"a: rule:b\nb: rule:a\n":                                 `p.yaml:1: rule a: cyclic reference a -> b -> a`,
		"context_is_admin: is_admin:True":                        `p.yaml:1: rule context_is_admin: cyclic reference context_is_admin -> context_is_admin`,
		"project_reader_api: rule:project_reader_or_admin":       `p.yaml:1: rule project_reader_api: cyclic reference project_reader_api -> project_reader_or_admin -> project_reader_api`,
		"os_compute_api:limits: '@'\nos_compute_api:limits: '!'": `p.yaml:2: rule os_compute_api:limits: duplicate of the rule in line 1`,
		"os_compute_api:limits:":                                 `p.yaml:1: rule os_compute_api:limits: invalid check (want a string such as "role:admin"`,
		"os_compute_api:limits: true":                            `invalid check`,
		"os_compute_api:limits: {a: b}":                          `invalid check`,
		"os_compute_api:limits: [[['@']]]":                       `a list may only have single checks`,
		"os_compute_api:limits: ['a b']":                         `a list may only have single checks`,
		"1: '@'":                                                 `p.yaml:1: invalid rule name`,
		"- '@'":                                                  `p.yaml:1: the file is not a map of rules`,
		"a: '@'\n b: [":                                          `: invalid YAML`,
		"a: '@'\n---\nb: '@'":                                    `more than one document`,
		"a: \"@":                                                 `invalid YAML`,
		bomb():                                                   `more than 10000 checks`,
		strings.Repeat("#", maxFile+1):                           `larger than`,
	} {
		_, err := Parse("p.yaml", []byte(text), defaults)
		if assert.Error(t, err, "%.200s", text) {
			assert.Contains(t, err.Error(), want, "%.200s", text)
		}
	}
	_, err := Parse("p.yaml", []byte("os_compute_api:limits: member\nzzz: '@'\nos_compute_api:servers:show: http:x\n"),
		defaults)
	assert.Equal(t, 2, strings.Count(err.Error(), "p.yaml:"), "all that is wrong is said at once: %v", err)
}

// bomb are rules that each refer to the one before twice.
func bomb() string {
	var b strings.Builder
	b.WriteString("r0: role:a and role:b\n")
	for i := range 40 {
		fmt.Fprintf(&b, "r%d: rule:r%d and rule:r%d\n", i+1, i, i)
	}
	b.WriteString("os_compute_api:limits: rule:r40\n")
	return b.String()
}

func TestFile(t *testing.T) {
	t.Parallel()
	yaml := "# ours\n\"os_compute_api:os-aggregates:index\": " +
		"rule:project_reader_or_admin\n\"os_compute_api:servers:create\": \"role:boss or\n  rule:ours\"\n" +
		"ours: role:service\nproject_reader_api: role:auditor\n\"os_compute_api:os-evacuate\": '!'\n"
	path := filepath.Join(t.TempDir(), "policy.yaml")
	require.NoError(t, os.WriteFile(path, []byte(yaml), 0o600))
	s, err := Load(path, defaults, Strict)
	require.NoError(t, err)
	auditor := Caller{UserID: "x", ProjectID: "z", Roles: []string{"auditor"}}
	assert.True(t, allows(s, "os_compute_api:os-aggregates:index", Admin, auditor, Target{}))
	assert.False(t, allows(s, "os_compute_api:servers:create", MemberOrAdmin, manager, Target{ProjectID: "p"}))
	assert.True(t, allows(s, "os_compute_api:servers:create", MemberOrAdmin, service, Target{ProjectID: "p"}))
	assert.True(t, allows(s, "os_compute_api:servers:show", ReaderOrAdmin, auditor, Target{ProjectID: "p"}),
		"base rules hold for the defaults")
	assert.True(t, allows(s, "ad-hoc", ReaderOrAdmin, auditor, Target{ProjectID: "p"}), "and for rules without a name")
	assert.Equal(t, []string{path + ":7: rule os_compute_api:os-evacuate of Nova has no effect here"},
		s.Notes())
	for _, r := range s.Rules() {
		if r.Name == "os_compute_api:servers:create" {
			assert.Equal(t, Entry{Name: r.Name, Check: "role:boss or rule:ours", Operations: []string{"POST /servers"},
				Where: path + ":3"}, r)
		}
	}
	_, err = Load(path+"x", defaults, Strict)
	assert.ErrorContains(t, err, "policy.yamlx: no such file")
}

func TestJSONAndEmpty(t *testing.T) {
	t.Parallel()
	s, err := Parse("p.json", []byte("{\n\t\"context_is_admin\":\t\"role:boss\",\n\t\"os_compute_api:limits\": "+
		"[[\"is_admin:True\"]]\n}"), defaults)
	require.NoError(t, err)
	assert.False(t, Caller{Authenticated: true, Roles: admin.Roles, Rules: s}.IsAdmin())
	assert.True(t, Caller{Authenticated: true, Roles: []string{"boss"}, Rules: s}.IsAdmin())
	assert.True(t, allows(s, "os_compute_api:limits", Anybody, Caller{Roles: []string{"boss"}}, Target{}))
	for _, text := range []string{"", "# nothing\n", "{}", "---\n"} {
		s, err := Parse("p.yaml", []byte(text), defaults)
		require.NoError(t, err, text)
		assert.Equal(t, len(vocabularies[""].common)+len(defaults), len(s.Rules()))
	}
}

// TestAgreesWithTruthTable compares random checks with a judgement of their own, and with
// themselves written out and read again.
func TestAgreesWithTruthTable(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var held [4]bool
		who := Caller{UserID: "u", ProjectID: "p"}
		for i := range held {
			if held[i] = random.IntN(2) == 0; held[i] {
				who.Roles = append(who.Roles, fmt.Sprint("r", i))
			}
		}
		text, want := randomCheck(random, held, 4)
		c, err := vocabularies[""].parse(text)
		require.NoError(t, err, text)
		require.Equal(t, want, c.holds(&who, &Target{}), text)
		again, err := vocabularies[""].parse(c.String())
		require.NoError(t, err, c.String())
		require.Equal(t, c.String(), again.String())
		require.Equal(t, want, again.holds(&who, &Target{}), c.String())
	}
}

// randomCheck writes a check of roles r0 to r3, with no more parentheses than it needs, and says
// whether it holds for those who have held.
func randomCheck(random *rand.Rand, held [4]bool, depth int) (text string, holds bool) {
	kind := random.IntN(5)
	if depth == 0 {
		kind = 0
	}
	a, x := "", false
	if kind > 0 {
		a, x = randomCheck(random, held, depth-1)
	}
	switch kind {
	case 1:
		return "not (" + a + ")", !x
	case 2:
		b, y := randomCheck(random, held, depth-1)
		return a + " or " + b, x || y
	case 3:
		b, y := randomCheck(random, held, depth-1)
		return "(" + a + ") AND (" + b + ")", x && y
	case 4:
		return "( " + a + " )", x
	}
	i := random.IntN(4)
	return fmt.Sprint("role:r", i), held[i]
}

func TestNoAllocation(t *testing.T) {
	for _, r := range defaults {
		require.Zero(t, testing.AllocsPerRun(100, func() { judgeOnce(r) }), r.Name)
	}
}

var benchmarked = func() *Set {
	s, err := New(defaults)
	if err != nil {
		panic(err)
	}
	return s
}()

func judgeOnce(r Entry) bool {
	who, what := Caller{UserID: "m", ProjectID: "p", Roles: member.Roles}, Target{UserID: "m", ProjectID: "p"}
	return allows(benchmarked, r.Name, r.Check, who, what)
}

func BenchmarkAllows(b *testing.B) {
	rules := []*Rule{SeeProject}
	for _, r := range defaults {
		rules = append(rules, Define(r.Name, r.Check))
	}
	set, err := New(defaults)
	require.NoError(b, err)
	who := Caller{Authenticated: true, UserID: "m", ProjectID: "p", Roles: member.Roles, Rules: set}
	for _, r := range rules {
		b.Run(r.Check(), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				who.Can(r, Target{UserID: "m", ProjectID: "p"})
			}
		})
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{"", "os_compute_api:limits: '@'", "a: rule:b\nb: rule:a",
		`{"os_compute_api:limits": [["role:a", "rule:admin_api"], "!"]}`,
		"x: &a 'role:b'\nos_compute_api:limits: *a", "os_compute_api:limits: (not role:a) or 'b':%(user_id)s and " +
			"is_admin:True", "<<: {a: b}", "? [a]\n: b", bomb()} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		s, err := Parse("p.yaml", []byte(text), defaults)
		if err != nil {
			require.Contains(t, err.Error(), "p.yaml:")
			return
		}
		for _, r := range s.Rules() {
			again, err := vocabularies[""].parse(r.Check)
			require.NoError(t, err, "%s: what is printed can be read", r.Check)
			require.Equal(t, s.rules[key{"", r.Name}].check.String(), again.String())
			for _, who := range persons {
				allows(s, r.Name, r.Check, who, Target{UserID: "m", ProjectID: "p"})
			}
		}
	})
}

func FuzzCheck(f *testing.F) {
	for _, seed := range []string{"role:a and (role:b or not rule:c)", "'x':%(user_id)s", "@ or !", "((role:a)",
		"not not is_admin:False", `"a":b`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		c, err := vocabularies[""].parse(text)
		if err != nil {
			return
		}
		again, err := vocabularies[""].parse(c.String())
		require.NoError(t, err, "%q written as %q", text, c.String())
		require.Equal(t, c.String(), again.String())
	})
}

func TestDefine(t *testing.T) {
	t.Parallel()
	r := Define("test:define", Admin)
	assert.Same(t, r, Define("test:define", Admin), "route tables are built more than once")
	assert.Panics(t, func() { Define("test:define", MemberOrAdmin) })
	assert.Panics(t, func() { DefineForTarget("test:define", Admin) })
	Fixed("test:fixed", Admin)
	var names []string
	for _, e := range Registered() {
		names = append(names, e.Name())
	}
	assert.Contains(t, names, "test:define")
	assert.NotContains(t, names, "test:fixed")
}

func TestAuthorize(t *testing.T) {
	t.Parallel()
	r := Define("test:authorize", MemberOrAdmin)
	err := Caller{Authenticated: true, ProjectID: "p", Roles: []string{"reader"}}.Authorize(r, Target{ProjectID: "p"})
	assert.EqualError(t, err, "Policy doesn't allow test:authorize to be performed.")
	assert.Equal(t, structs.KindForbidden, structs.KindOf(err))
	caller := Caller{Authenticated: true, ProjectID: "p", Roles: []string{"member"}, Refusal: "no %s"}
	assert.NoError(t, caller.Authorize(r, caller.Own()))
	assert.EqualError(t, caller.Authorize(r, Target{ProjectID: "q"}), "no test:authorize")
	assert.True(t, caller.Can(SeeProject, Target{ProjectID: "p"}))
	assert.False(t, caller.Can(SeeProject, Target{ProjectID: "q"}))
	assert.False(t, Caller{Authenticated: true}.Can(SeeProject, Target{}), "an unscoped token has no project")
	assert.False(t, Caller{}.Can(Define("test:anybody", Anybody), Target{}), "the zero Caller has no token")
	caller.WrongScope = true
	assert.False(t, caller.Can(r, caller.Own()))
}

func TestRequire(t *testing.T) {
	t.Parallel()
	a, b := Define("test:require:a", Anybody), Define("test:require:b", Anybody)
	c := Caller{Authenticated: true}.Require(a)
	_ = c.Authorize(b, Target{})
	assert.True(t, c.Can(a, Target{}))
	assert.False(t, c.Checked(), "neither another rule nor Can is enough")
	shared := c
	_ = shared.Authorize(a, Target{})
	assert.True(t, c.Checked(), "copies share the requirement")
	c.RequireInstead(b)
	assert.False(t, c.Checked())
	_ = c.Authorize(b, Target{})
	assert.True(t, c.Checked())
}

func TestRegisterRefusesTwoMeaningsOfARule(t *testing.T) { // not parallel: it registers
	ours := Service{Project: "Test", Common: []Entry{{Name: "admin_api", Check: "is_admin:True"}}}
	require.NotPanics(t, func() { Register(ours) })
	ours.Common[0].Check = "role:admin"
	require.PanicsWithValue(t, `policy: rule admin_api of Test is already registered with the check "is_admin:True"`,
		func() { Register(ours) })
}

func TestLenientFile(t *testing.T) {
	t.Parallel()
	const name = "os_compute_api:servers:create"
	rule := func(check string) string { return fmt.Sprintf("%q: %s\n", name, check) }
	for text, allowed := range map[string]bool{
		`"compute:start": "role:admin"`:          true,
		`"unused": "role:admin"`:                 true,
		rule(`"role:member or site_flag:True"`):  true,
		rule(`"role:member and site_flag:True"`): false,
		rule(`[["site_flag:True"]]`):             false,
		rule(`"project_id:%(site)s"`):            false,
		rule(`"is_admin:1"`):                     false,
		rule(`"rule:gone"`):                      false,
		rule(`"rule:gone or role:member"`):       true,
		rule(`"@"`) + rule(`"!"`):                false,
	} {
		_, err := Parse("p", []byte(text), defaults)
		require.Error(t, err, text)
		s, err := Lenient.Parse("p", []byte(text), defaults)
		require.NoError(t, err, text)
		require.Len(t, s.Notes(), 1, text)
		require.Regexp(t, `^p:\d: `, s.Notes()[0])
		require.Equal(t, allowed, allows(s, name, MemberOrAdmin, member, Target{ProjectID: "p"}), text)
	}
	for _, check := range []string{`"role:a or"`, `"http://example.org"`, `"rule:` + name + `"`,
		`"not site_flag:True"`, `"not rule:gone"`, `"not rule:own"` + "\n" + `"own": "roles:contractor"`} {
		_, err := Lenient.Parse("p", []byte(rule(check)), defaults)
		require.Error(t, err, check)
	}
}
