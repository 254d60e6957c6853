package simulator

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

const pathProperty = "__PATH"

type query struct {
	class    *class
	event    string   // the class of events in upper case, or ""
	selected []string // nil for all
	where    condition
}

// condition tests an object. For an event, previous has its values before the change.
type condition func(current, previous props) bool

// token matches a word, a string, an operator, or else one character that no rule accepts.
var token = regexp.MustCompile(`[\w.]+|'(?:[^'\\]|\\[\\'"])*'|"(?:[^"\\]|\\[\\'"])*"|<>|[!<>]=|\S`)

var unescape = strings.NewReplacer(`\\`, `\`, `\'`, `'`, `\"`, `"`)

// comparisons has the results of a comparison that each operator accepts.
var comparisons = map[string][]int{
	"=": {0}, "<>": {-1, 1}, "!=": {-1, 1}, "<": {-1}, "<=": {-1, 0}, ">": {1}, ">=": {0, 1},
}

// parser reads WQL. After the first error it has no more tokens.
type parser struct {
	query
	tokens []string
	err    error
}

func parseQuery(namespace wmi.Namespace, wql string, event bool) (*query, error) {
	p := &parser{tokens: token.FindAllString(wql, -1)}
	p.expect("SELECT")
	var names []string
	for more := !p.accept("*"); more; more = p.accept(",") {
		names = append(names, p.next())
	}
	p.expect("FROM")
	name, filtered := p.next(), "WHERE"
	if event {
		if p.event = strings.ToUpper(name); p.accept("WITHIN") {
			p.next()
		}
		p.expect("WHERE", "TargetInstance", "ISA")
		name, filtered = p.quoted(), "AND"
	}
	if p.err != nil {
		return nil, p.err
	}
	if p.class, p.err = findClass(namespace, name); p.err != nil {
		return nil, p.err
	}
	for _, name := range names {
		if name != pathProperty {
			name = p.property(name).name
		}
		p.selected = append(p.selected, name)
	}
	if p.where = func(_, _ props) bool { return true }; p.accept(filtered) {
		p.where = p.or()
	}
	if len(p.tokens) > 0 {
		p.fail("unexpected %s", p.tokens[0])
	}
	return &p.query, p.err
}

func (p *parser) fail(format string, args ...any) {
	if p.tokens = nil; p.err == nil {
		p.err = violation{comError(wmi.InvalidQuery, "invalid query: "+format, args...)}
	}
}

func (p *parser) next() (word string) {
	if len(p.tokens) == 0 {
		p.fail("unexpected end")
		return ""
	}
	word, p.tokens = p.tokens[0], p.tokens[1:]
	return word
}

func (p *parser) accept(word string) bool {
	return len(p.tokens) > 0 && strings.EqualFold(p.tokens[0], word) && p.next() != ""
}

func (p *parser) expect(words ...string) {
	for _, word := range words {
		if !p.accept(word) {
			p.fail("want %s", word)
		}
	}
}

func isQuoted(word string) bool { return len(word) > 1 && (word[0] == '\'' || word[0] == '"') }

func (p *parser) quoted() string {
	word := p.next()
	if !isQuoted(word) {
		p.fail("want a string, not %s", word)
		return ""
	}
	return unescape.Replace(word[1 : len(word)-1])
}

func (p *parser) property(name string) property {
	found, ok := p.class.properties[strings.ToLower(name)]
	if !ok {
		p.fail("%s has no property %s", p.class.name, name)
	}
	return found
}

func (p *parser) or() condition {
	a := p.and()
	if !p.accept("OR") {
		return a
	}
	b := p.or()
	return func(c, prev props) bool { return a(c, prev) || b(c, prev) }
}

func (p *parser) and() condition {
	a := p.term()
	if !p.accept("AND") {
		return a
	}
	b := p.and()
	return func(c, prev props) bool { return a(c, prev) && b(c, prev) }
}

func (p *parser) term() condition {
	if p.accept("NOT") {
		a := p.term()
		return func(c, prev props) bool { return !a(c, prev) }
	}
	if p.accept("(") {
		defer p.expect(")")
		return p.or()
	}
	left, cimType := p.field()
	if p.accept("IS") {
		null := !p.accept("NOT")
		p.expect("NULL")
		return func(c, prev props) bool { return (left(c, prev) == nil) == null }
	}
	if p.accept("LIKE") {
		pattern := p.pattern()
		return func(c, prev props) bool { text, ok := left(c, prev).(string); return ok && pattern.MatchString(text) }
	}
	accepted := comparisons[p.next()]
	if accepted == nil {
		p.fail("want an operator")
	}
	right := p.operand(cimType)
	return func(c, prev props) bool {
		a, b := left(c, prev), right(c, prev)
		return a != nil && b != nil && slices.Contains(accepted, compare(a, b))
	}
}

func (p *parser) field() (value func(current, previous props) any, cimType string) {
	name, instance := p.next(), "TARGETINSTANCE"
	if p.event != "" {
		instance, name, _ = strings.Cut(strings.ToUpper(name), ".")
	}
	found := p.property(name)
	if strings.HasSuffix(found.cimType, "[]") {
		p.fail("%s is a list", found.name)
	}
	if instance == "PREVIOUSINSTANCE" && p.event == modificationEvent {
		return func(_, previous props) any { return previous[found.name] }, found.cimType
	}
	if instance != "TARGETINSTANCE" {
		p.fail("the event has no %s", instance)
	}
	return func(current, _ props) any { return current[found.name] }, found.cimType
}

func (p *parser) operand(cimType string) func(current, previous props) any {
	var text string
	switch word := append(p.tokens, "")[0]; {
	case isQuoted(word):
		text = p.quoted()
	case p.event != "" && strings.Contains(word, "."):
		value, _ := p.field()
		return value
	default:
		text = p.next()
		if _, err := strconv.Atoi(text); err != nil && cimType == "string" {
			p.fail("want a string, not %s", text)
		}
	}
	value, err := parseValue(text, cimType)
	if err != nil {
		p.fail("%v", err)
	}
	return func(_, _ props) any { return value }
}

var likePart = regexp.MustCompile(`(?s)\[[^\]]+\]|.`)

func (p *parser) pattern() *regexp.Regexp {
	expression := likePart.ReplaceAllStringFunc(p.quoted(), func(part string) string {
		switch {
		case part == "%":
			return ".*"
		case part == "_":
			return "."
		case part[0] == '[':
			return "[" + strings.NewReplacer(`\`, `\\`, `[`, `\[`).Replace(part[1:])
		}
		return regexp.QuoteMeta(part)
	})
	pattern, err := regexp.Compile("(?is)^" + expression + "$")
	if err != nil {
		p.fail("%v", err)
	}
	return pattern
}

func compare(a, b any) int {
	x, isNumber := a.(uint64)
	if y, ok := b.(uint64); ok && isNumber {
		return cmp.Compare(x, y)
	}
	return strings.Compare(strings.ToLower(fmt.Sprint(a)), strings.ToLower(fmt.Sprint(b)))
}
