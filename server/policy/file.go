package policy

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// problems are the errors in a file. All are reported, so that the operator can fix them at once.
type problems []string

func (p *problems) add(where, format string, args ...any) {
	*p = append(*p, where+": "+fmt.Sprintf(format, args...))
}

func (p problems) err() error {
	if len(p) == 0 {
		return nil
	}
	return structs.Errorf(structs.KindInvalid, "%s", strings.Join(p, "\n"))
}

// override is a rule in a policy file.
type override struct {
	Entry
	check *check
}

// file is a parsed policy file.
type file struct {
	rules   []override
	lenient bool
	notes   []string
}

// Strictness says what becomes of the mistakes in a file that oslo.policy accepts.
type Strictness bool

const (
	// Strict makes them errors.
	Strict Strictness = true
	// Lenient makes them notes. An unknown rule has no effect, a check with an unknown name is false,
	// and the last of two rules with one name counts.
	Lenient Strictness = false
)

// doubt records a mistake that oslo.policy accepts. effect says what a lenient reading makes of it.
func (f *file) doubt(wrong *problems, where, effect, format string, args ...any) {
	if f.lenient {
		f.notes = append(f.notes, where+": "+effect+": "+fmt.Sprintf(format, args...))
	} else {
		wrong.add(where, format, args...)
	}
}

// Load reads a policy file in YAML or JSON. See Parse.
func Load(path string, defaults []Entry, s Strictness) (*Set, error) {
	// Opening a named pipe waits for a writer. One that the shell made for <(command) is a symbolic
	// link here, and has a writer.
	if info, err := os.Lstat(path); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
		return nil, structs.Errorf(structs.KindInvalid, "policy file: %s is a named pipe (want a regular file)", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "policy file: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "policy file: %w", err)
	}
	return s.Parse(path, text, defaults)
}

// Parse returns the defaults with the overrides of a policy file. If the file has errors, the
// returned error lists all of them, with file and line and what would be accepted.
func Parse(name string, text []byte, defaults []Entry) (*Set, error) {
	return Strict.Parse(name, text, defaults)
}

// Parse is the function Parse with this strictness.
func (s Strictness) Parse(name string, text []byte, defaults []Entry) (*Set, error) {
	f, err := read(name, text, s)
	if err != nil {
		return nil, err
	}
	return build(defaults, f)
}

// read parses a policy file and the syntax of its checks.
func read(name string, text []byte, s Strictness) (*file, error) {
	f := &file{lenient: s == Lenient}
	var wrong problems
	if len(text) > maxFile {
		wrong.add(name, "the file is larger than %d bytes (list only rules that differ from the defaults)", maxFile)
		return nil, wrong.err()
	}
	if json.Valid(text) { // YAML does not accept tabs
		text = bytes.ReplaceAll(text, []byte("\t"), []byte(" "))
	}
	root, err := document(text)
	if err != nil {
		wrong.add(yamlPlace(name, err), "invalid YAML: %s (want lines of the form \"RULE\": \"CHECK\")",
			yamlWords(err))
		return nil, wrong.err()
	}
	if root == nil {
		return f, nil
	}
	if root.Kind != yaml.MappingNode {
		wrong.add(place(name, root), "the file is not a map of rules (want lines of the form \"RULE\": \"CHECK\")")
		return nil, wrong.err()
	}
	f.readBlock(name, vocabularies[""], root, &wrong)
	return f, wrong.err()
}

// readBlock reads the rules of a map: the file's top level, or one of its blocks.
func (f *file) readBlock(name string, words *vocabulary, rules *yaml.Node, wrong *problems) {
	seen := map[string]int{}
	for i := 0; i+1 < len(rules.Content); i += 2 {
		key, value := rules.Content[i], rules.Content[i+1]
		at := place(name, key)
		if key.Kind != yaml.ScalarNode || key.Tag != "!!str" || strings.TrimSpace(key.Value) == "" {
			wrong.add(at, "invalid rule name (want a string such as \"os_compute_api:servers:create\")")
			continue
		}
		o := override{Entry: Entry{Block: words.block, Name: key.Value, Where: at}}
		if line, twice := seen[key.Value]; twice {
			f.doubt(wrong, at, "the last one counts", "rule %s: duplicate of the rule in line %d", o.Path(), line)
			if !f.lenient {
				continue
			}
		}
		seen[key.Value] = key.Line
		if block := vocabularies[key.Value]; block != nil && words.block == "" && isBlock(value) {
			f.readBlock(name, block, value, wrong)
			continue
		}
		reader := *words
		if f.lenient {
			reader.warn = func(err error) { f.doubt(wrong, at, isFalse, "rule %s: %v", o.Path(), err) }
		}
		var err error
		if o.check, o.Check, err = reader.checkOf(value); err != nil {
			if advice := words.misplaced(key.Value); advice != "" {
				err = errors.New(advice)
			}
			wrong.add(place(name, value), "rule %s: %v", o.Path(), err)
			continue
		}
		f.rules = append(f.rules, o)
	}
}

const isFalse = "a check is always false"

// isBlock reports whether a value is a map of rules or empty. A block in which every rule is a
// comment is empty.
func isBlock(n *yaml.Node) bool { return n.Kind == yaml.MappingNode || n.Tag == "!!null" }

// document returns the root of the file's only document, or nil if the file is empty.
func document(text []byte) (*yaml.Node, error) {
	d := yaml.NewDecoder(bytes.NewReader(text))
	var doc, more yaml.Node
	if err := d.Decode(&doc); err != nil {
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		return nil, err
	}
	if err := d.Decode(&more); !errors.Is(err, io.EOF) {
		if err == nil {
			err = errors.New("the file has more than one document")
		}
		return nil, err
	}
	if len(doc.Content) == 0 || doc.Content[0].Tag == "!!null" {
		return nil, nil
	}
	return doc.Content[0], nil
}

func place(name string, n *yaml.Node) string { return fmt.Sprintf("%s:%d", name, n.Line) }

var yamlLine = regexp.MustCompile(`^yaml: (?:line (\d+): )?`)

func yamlPlace(name string, err error) string {
	if m := yamlLine.FindStringSubmatch(err.Error()); m != nil && m[1] != "" {
		return name + ":" + m[1]
	}
	return name + ":1"
}

func yamlWords(err error) string { return yamlLine.ReplaceAllString(err.Error(), "") }

// checkOf parses a rule's value: a string, or the old form, a list of lists. In the old form all
// checks of an inner list have to hold, and one of the inner lists.
func (v *vocabulary) checkOf(n *yaml.Node) (c *check, words string, err error) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	switch {
	case n.Kind == yaml.ScalarNode && n.Tag == "!!str":
		c, err = v.parse(n.Value)
		return c, strings.Join(strings.Fields(n.Value), " "), err
	case n.Kind == yaml.SequenceNode:
		if c, err = v.oldForm(n); err != nil {
			return nil, "", err
		}
		return c, c.String(), nil
	}
	return nil, "",
		errors.New(
			`invalid check (want a string such as "role:admin", "@" for any token or "!" for none)`)
}

func (v *vocabulary) oldForm(n *yaml.Node) (*check, error) {
	if len(n.Content) == 0 {
		return &check{op: always}, nil
	}
	either := &check{op: some}
	for _, inner := range n.Content {
		parts := []*yaml.Node{inner}
		if inner.Kind == yaml.SequenceNode {
			if parts = inner.Content; len(parts) == 0 {
				continue // ignored by oslo.policy, too
			}
		}
		both := &check{op: all}
		for _, p := range parts {
			if p.Kind != yaml.ScalarNode || p.Tag != "!!str" || p.Value == "" || len(strings.Fields(p.Value)) != 1 {
				return nil,
					fmt.Errorf(
						`line %d: a list may only have single checks (want [["role:admin"], ["role:member", "project_id:%%(project_id)s"]])`, p.Line)
			}
			c, err := v.single(strings.TrimSpace(p.Value))
			if err != nil {
				return nil, err
			}
			both.kids = append(both.kids, c)
		}
		either.kids = append(either.kids, simpler(both))
	}
	if len(either.kids) == 0 {
		return &check{op: never}, nil
	}
	return simpler(either), nil
}

func simpler(c *check) *check {
	if len(c.kids) == 1 {
		return c.kids[0]
	}
	return c
}

// overlay applies the file's rules to the defaults and returns notes for the operator. An unknown
// rule is an operator's own if another rule refers to it, and otherwise an error.
func (f *file) overlay(defs definitions, wrong *problems) (notes []string) {
	referred := map[key]bool{}
	for _, o := range f.rules {
		o.check.references(func(c *check) { referred[key{o.Block, c.name}] = true })
	}
	const unknownRule = "unknown rule %q, to which no other rule refers; %s"
	var own []override
	for _, o := range f.rules {
		v := vocabularies[o.Block]
		switch old := defs[key{o.Block, o.Name}]; {
		case o.Block != "" && o.Name == adminRule:
			wrong.add(o.Where, "rule %s: all services have the same administrators (put the rule at the top level of "+
				"the file)", o.Path())
		case old != nil:
			old.Check, old.Where, old.check = o.Check, o.Where, o.check
		case referred[key{o.Block, o.Name}]:
			own = append(own, o)
		case v.projects[o.Name] != "":
			notes = append(notes, fmt.Sprintf("%s: rule %s of %s has no effect here", o.Where, o.Name,
				v.projects[o.Name]))
		case o.Name == "default":
			notes = append(notes, o.Where+": rule default has no effect here, because every rule has a default")
		case v.misplaced(o.Name) != "": // ignoring it could drop a restriction
			wrong.add(o.Where, unknownRule, o.Name, v.misplaced(o.Name))
		default:
			f.doubt(wrong, o.Where, "ignored", unknownRule, o.Name, hint(o.Name, defs.names(o.Block)))
		}
	}
	for _, o := range own {
		o.Base = true
		defs[key{o.Block, o.Name}] = &definition{Entry: o.Entry, check: o.check}
	}
	for _, o := range f.rules {
		o.check.references(func(c *check) {
			if f.lenient && defs.find(o.Block, c.name) == nil { // link reports it otherwise
				f.doubt(wrong, o.Where, isFalse, "rule %s: unknown rule %q", o.Path(), c.name)
				c.op, c.unknown = never, true
			}
		})
	}
	for _, o := range f.rules {
		if f.lenient && o.check.negatesUnknown(defs, o.Block, false, map[visited]bool{}) {
			wrong.add(o.Where, "rule %s: `not` would turn a check that is unknown here into a permission (remove "+
				"it, or use a role)", o.Path())
		}
	}
	return append(f.notes, notes...)
}

// hint returns advice for an unknown rule name.
func hint(name string, known []string) string {
	if near := nearest(name, known); near != "" {
		return fmt.Sprintf("did you mean %q? 'kilonova policy list' prints all names", near)
	}
	return "'kilonova policy list' prints all names"
}
