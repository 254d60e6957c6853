package policy

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// token is a parenthesis, and, or, not, or a single check.
type token struct {
	text    string
	keyword bool
}

// tokens splits a check at spaces. As in oslo.policy, parentheses count only at the ends of a word.
func tokens(text string) []token {
	var list []token
	for word := range strings.FieldsSeq(text) {
		clean := strings.TrimLeft(word, "(")
		for range len(word) - len(clean) {
			list = append(list, token{"(", true})
		}
		if clean == "" {
			continue
		}
		word = strings.TrimRight(clean, ")")
		switch lower := strings.ToLower(word); lower {
		case "":
		case "and", "or", "not":
			list = append(list, token{lower, true})
		default:
			list = append(list, token{word, false})
		}
		for range len(clean) - len(word) {
			list = append(list, token{")", true})
		}
	}
	return list
}

// parser implements the grammar or := and {"or" and}; and := not {"and" not}; not := "not" not |
// "(" or ")" | check.
type parser struct {
	words *vocabulary
	list  []token
	depth int
}

// parse parses a check in the vocabulary of its block. The empty check allows every valid token.
func (v *vocabulary) parse(text string) (*check, error) {
	p := &parser{words: v, list: tokens(text)}
	if len(p.list) == 0 {
		return &check{op: always}, nil
	}
	c, err := p.several("or", some, func() (*check, error) { return p.several("and", all, p.one) })
	if err == nil && len(p.list) > 0 {
		if t := p.list[0]; t.text == ")" {
			err = fmt.Errorf("unmatched )")
		} else {
			err = fmt.Errorf("unexpected %q (want \"and\" or \"or\" before it)", t.text)
		}
	}
	return c, err
}

func (p *parser) keyword(word string) bool {
	if len(p.list) > 0 && p.list[0].keyword && p.list[0].text == word {
		p.list = p.list[1:]
		return true
	}
	return false
}

func (p *parser) several(word string, o op, part func() (*check, error)) (*check, error) {
	first, err := part()
	if err != nil {
		return nil, err
	}
	kids := []*check{first}
	for p.keyword(word) {
		next, err := part()
		if err != nil {
			return nil, err
		}
		kids = append(kids, next)
	}
	if len(kids) == 1 {
		return first, nil
	}
	return &check{op: o, kids: kids}, nil
}

func (p *parser) one() (*check, error) {
	p.depth++
	defer func() { p.depth-- }()
	if p.depth > maxDepth {
		return nil,
			fmt.Errorf("the check is nested more than %d deep (split it into several rules)",
				maxDepth)
	}
	switch {
	case p.keyword("not"):
		c, err := p.one()
		if err != nil {
			return nil, err
		}
		return &check{op: not, kids: []*check{c}}, nil
	case p.keyword("("):
		c, err := p.several("or", some, func() (*check, error) { return p.several("and", all, p.one) })
		if err == nil && !p.keyword(")") {
			if len(p.list) > 0 {
				return nil, fmt.Errorf("unexpected %q (want ), \"and\" or \"or\" before it)",
					p.list[0].text)
			}
			return nil, fmt.Errorf("unmatched (")
		}
		return c, err
	case len(p.list) == 0:
		return nil, fmt.Errorf("unexpected end (want a check such as role:member)")
	case p.list[0].keyword:
		return nil, fmt.Errorf("unexpected %q (want a check such as role:member)",
			p.list[0].text)
	}
	text := p.list[0].text
	p.list = p.list[1:]
	return p.words.single(text)
}

// unknownError is about a check that oslo.policy accepts, but that no token or target here can meet.
type unknownError struct{ error }

func unknownf(format string, args ...any) error { return unknownError{fmt.Errorf(format, args...)} }

// single parses a check without and, or, not.
func (v *vocabulary) single(text string) (*check, error) {
	c, err := v.strictSingle(text)
	if v.warn != nil && errors.As(err, new(unknownError)) {
		v.warn(err)
		return &check{op: never, unknown: true}, nil
	}
	return c, err
}

func (v *vocabulary) strictSingle(text string) (*check, error) {
	switch text {
	case "@":
		return &check{op: always}, nil
	case "!":
		return &check{op: never}, nil
	}
	kind, match, ok := cutKind(text)
	if !ok {
		return nil, fmt.Errorf("invalid check %q (want role:%s for a role or rule:%s for another rule)", text,
			bare(text), bare(text))
	}
	switch kind {
	case "role":
		if match == "" || strings.ContainsAny(match, `%'"`) {
			return nil, fmt.Errorf("invalid role in %q (want, for example, role:member)", text)
		}
		return &check{op: role, name: match}, nil
	case "rule":
		if match == "" {
			return nil, fmt.Errorf("missing rule name in %q (want, for example, rule:context_is_admin)", text)
		}
		return &check{op: rule, name: match}, nil
	case "is_admin":
		if match != "True" && match != "False" {
			return nil, unknownf("invalid check %q (want is_admin:True or is_admin:False)",
				text)
		}
		return &check{op: isAdmin, name: adminRule, want: match == "True"}, nil
	case "http", "https":
		return nil, fmt.Errorf("%q: checks by another server are not supported", text)
	}
	if kind == "field" && len(v.flags)+len(v.fields) > 0 {
		return v.fieldCheck(text, match)
	}
	return v.comparison(text, v.normal(kind), match)
}

// cutKind splits a check at the first colon, or at the first one after a quoted kind.
func cutKind(text string) (kind, match string, ok bool) {
	if q := text[0]; q == '\'' || q == '"' {
		if end := strings.IndexByte(text[1:], q) + 2; end > 1 && end < len(text) && text[end] == ':' {
			return text[:end], text[end+1:], true
		}
		return "", "", false
	}
	return strings.Cut(text, ":")
}

// bare returns the name that an invalid check may stand for, for the examples in errors.
func bare(text string) string {
	if t := strings.Trim(text, `'"`); t != "" && !strings.ContainsAny(t, `%:'"`) {
		return t
	}
	return "NAME"
}

func (v *vocabulary) comparison(text, kind, match string) (*check, error) {
	c := &check{op: compare}
	switch {
	case slices.Contains(callerAttributes, kind):
		c.left, c.l = attribute, kind
	case kind == "None":
		c.left = none
	case len(kind) >= 2 && (kind[0] == '\'' || kind[0] == '"'):
		c.l = kind[1 : len(kind)-1]
	default:
		return nil, unknownf("%q: unknown kind %q (want role:, rule:, is_admin:, None:, 'literal':, %s)", text, kind,
			strings.Join(callerAttributes, ":, ")+":")
	}
	if c.left == literal && strings.ContainsAny(c.l, "'%") || strings.ContainsAny(match, `'"`) {
		return nil, fmt.Errorf("%q: unexpected quote or percent sign (want 'literal':%%(project_id)s or user_id:ID)",
			text)
	}
	name, found := strings.CutPrefix(match, "%(")
	name, closed := strings.CutSuffix(name, ")s")
	switch {
	case found && closed && v.hasAttribute(v.normal(name)):
		c.right, c.r = attribute, v.normal(name)
	case strings.Contains(match, "%"):
		return nil, unknownf("%q: unknown attribute %s (want %s)", text, match, v.placeholders())
	case match == "None":
		c.right = none
	case match == "":
		return nil, fmt.Errorf("%q has no value (want an id, %%(project_id)s or %%(user_id)s)", text)
	default:
		c.r = match
	}
	if c.left == none && c.right != attribute {
		return nil, fmt.Errorf("%q has no attribute (want, for example, None:%%(target.role.domain_id)s)", text)
	}
	return c, nil
}

// fieldCheck parses the rest of field:NAME=VALUE. As in Neutron, ~ marks a regular expression for
// the beginning of the value.
func (v *vocabulary) fieldCheck(text, match string) (*check, error) {
	name, value, _ := strings.Cut(match, "=")
	c := &check{op: field, name: name, l: value, r: value}
	switch {
	case slices.Contains(v.flags, name):
		b, err := strconv.ParseBool(value)
		if err != nil {
			return nil, fmt.Errorf("%q: invalid value %q (want field:%s=True or field:%s=False)", text, value, name,
				name)
		}
		c.r = Flag(b)
	case !slices.Contains(v.fields, name):
		return nil, unknownf("%q: unknown field %q (want one of %s)", text, name,
			strings.Join(union(v.flags, v.fields), ", "))
	case value == "" || strings.ContainsAny(value, `'"`):
		return nil, fmt.Errorf("%q: invalid value %q (want field:%s=VALUE without quotes)", text, value, name)
	case value[0] == '~':
		return c, c.compile(text)
	}
	return c, nil
}

// compile prepares the pattern of a field check. Most are a literal beginning, which needs no
// regular expression.
func (c *check) compile(text string) (err error) {
	c.r = strings.TrimPrefix(c.l[1:], "^")
	if c.prefix = regexp.QuoteMeta(c.r) == c.r; !c.prefix {
		if c.pattern, err = regexp.Compile("^(?:" + c.l[1:] + ")"); err != nil {
			return fmt.Errorf("%q: invalid regular expression: %w (want, for example, field:%s=~^network:)", text, err,
				c.name)
		}
	}
	return nil
}
