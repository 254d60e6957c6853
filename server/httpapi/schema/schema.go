// Package schema validates JSON bodies and queries that depend on the microversion, with the error
// messages of Nova.
package schema

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/url"
	"regexp"
	"slices"
	"sort"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

// Microversion is the minor number of a service's API version: 53 is Compute's 2.53. 0 as a bound
// means unbounded.
type Microversion int

// Schema is a JSON schema (draft 7) for all microversions of a route. Besides the standard keywords
// it supports:
//
//   - "x-min", "x-max" in a subschema: the range of microversions that the subschema applies to.
//     Outside it a property is unknown, and an alternative of anyOf, oneOf or allOf is left out.
//   - "x-required": {"networks": {"min": 37, "max": 60}}: properties that are required in a range.
//   - "x-closed-from": 75 in an object: unknown properties are accepted before that microversion and
//     refused from it on. Accepted unknown query parameters are dropped.
//   - "x-when": [{"min": 2, "max": 18, "schema": {...}}, ...]: the first schema that applies to the
//     microversion is merged into the object.
//
// As in Nova, a number with a fraction, such as 1.0, is not an integer, and minimum and maximum
// also apply to digits in a string.
type Schema struct {
	parsed func() *document // parses at the first call
}

// document is the decoded text of a schema.
type document struct {
	root any
	cuts []Microversion // sorted: the first version of every range but the first

	mu       sync.Mutex
	compiled [2][]*variant // by use, then by range; made when first needed
}

// use is what a schema is applied to: a body, or a query, whose values are lists of strings.
type use int

const (
	useBody use = iota
	useQuery
)

// variant is a schema for one range of microversions.
type variant struct {
	doc     any // quoted in messages
	schema  *jsonschema.Schema
	checker *checker // nil for a query
	open    bool     // unknown properties are accepted
	known   []string // sorted top-level properties
}

// Must returns a schema from JSON text (string or []byte) or from a value that encodes to it. It does no
// work until the schema is used, because every command and driver runs the initializers of all packages. Invalid
// JSON then panics: schemas are constants of the program. A server compiles those of its routes when it starts.
func Must(doc any) *Schema {
	return &Schema{parsed: sync.OnceValue(func() *document { return parse(doc) })}
}

// MarshalJSON returns the schema as it was written.
func (s *Schema) MarshalJSON() ([]byte, error) { return json.Marshal(s.parsed().root) }

// documents has a *document for each text, so that equal schemas are compiled once.
var documents sync.Map

func parse(doc any) *document {
	var text []byte
	switch d := doc.(type) {
	case string:
		text = []byte(d)
	case []byte:
		text = d
	default:
		b, err := json.Marshal(doc)
		if err != nil {
			panic("schema: " + err.Error())
		}
		text = b
	}
	v, err := decodeJSON(text)
	if err != nil {
		panic(fmt.Sprintf("schema: %v in %.80s", err, text))
	}
	cuts := map[Microversion]bool{}
	findCuts(v, cuts)
	shared, _ := documents.LoadOrStore(string(text), &document{root: v, cuts: slices.Sorted(maps.Keys(cuts))})
	return shared.(*document)
}

// rangeOf returns the index of the range that a version is in.
func (d *document) rangeOf(v Microversion) int {
	return sort.Search(len(d.cuts), func(i int) bool { return d.cuts[i] > v })
}

// at returns the variant for a version. It is compiled when first needed.
func (s *Schema) at(v Microversion, u use) (*variant, error) {
	doc := s.parsed()
	i := doc.rangeOf(v)
	doc.mu.Lock()
	defer doc.mu.Unlock()
	if doc.compiled[u] == nil {
		doc.compiled[u] = make([]*variant, len(doc.cuts)+1)
	}
	if c := doc.compiled[u][i]; c != nil {
		return c, nil
	}
	first := Microversion(0)
	if i > 0 {
		first = doc.cuts[i-1]
	}
	c, err := compile(doc.root, first, u)
	if err != nil {
		return nil, err
	}
	doc.compiled[u][i] = c
	return c, nil
}

// CompileBody compiles the schema as that of a body for the versions lo to hi.
func (s *Schema) CompileBody(lo, hi Microversion) error { return s.compileRange(lo, hi, useBody) }

// CompileQuery compiles the schema as that of a query for the versions lo to hi.
func (s *Schema) CompileQuery(lo, hi Microversion) error { return s.compileRange(lo, hi, useQuery) }

// compileRange compiles every variant of the versions min..max (0: unbounded).
func (s *Schema) compileRange(lo, hi Microversion, u use) error {
	if hi == 0 {
		hi = math.MaxInt32
	}
	if _, err := s.at(lo, u); err != nil {
		return err
	}
	for _, c := range s.parsed().cuts {
		if c > lo && c <= hi {
			if _, err := s.at(c, u); err != nil {
				return err
			}
		}
	}
	return nil
}

// Validate checks a JSON body. The error has Nova's message.
func (s *Schema) Validate(body []byte, v Microversion) error {
	value, err := decodeJSON(body)
	if err != nil {
		return ErrMalformed
	}
	return s.ValidateValue(value, body, v, nil)
}

// DropUnknown is Validate, but removes unknown keys instead of refusing them, and returns the rest of
// the body. It does not remove them from the alternatives of anyOf and oneOf.
func (s *Schema) DropUnknown(body []byte, v Microversion) ([]byte, error) {
	value, err := decodeJSON(body)
	if err != nil {
		return nil, ErrMalformed
	}
	c, err := s.at(v, useBody)
	if err != nil {
		return nil, err
	}
	var refusal *jsonschema.ValidationError
	if !c.checker.accepts(value) && errors.As(c.schema.Validate(value), &refusal) && dropUnknown(value, refusal) {
		if body, err = json.Marshal(value); err != nil {
			return nil, err
		}
	}
	return body, s.ValidateValue(value, body, v, nil)
}

// dropUnknown removes the keys that a validation has found unknown, and reports whether there were any.
func dropUnknown(value any, refusal *jsonschema.ValidationError) (dropped bool) {
	for _, e := range leavesOf(refusal, nil) {
		unknown, ok := e.ErrorKind.(*kind.AdditionalProperties)
		if !ok {
			continue
		}
		object := value
		for _, step := range e.InstanceLocation {
			object = child(object, step)
		}
		for _, key := range unknown.Properties {
			delete(asMap(object), key)
		}
		dropped = true
	}
	return dropped
}

// ValidateValue checks a body that was decoded by Decode. text is the body's text. invalidField
// returns the message for a field, given its path and what is wrong with it; nil is Nova's.
func (s *Schema) ValidateValue(value any, text []byte, v Microversion,
	invalidField func(path []string, reason string) string) error {
	c, err := s.at(v, useBody)
	if err != nil {
		return err
	}
	if c.checker.accepts(value) {
		return nil
	}
	if err := c.schema.Validate(value); err != nil {
		return c.explain(err, text, useBody, invalidField)
	}
	return nil
}

// ValidateQuery checks query parameters. It returns them without the unknown ones that the schema
// accepts.
func (s *Schema) ValidateQuery(q url.Values, v Microversion) (url.Values, error) {
	c, err := s.at(v, useQuery)
	if err != nil {
		return nil, err
	}
	if len(q) == 0 && len(asList(asMap(c.doc)["required"])) == 0 {
		return url.Values{}, nil
	}
	value := make(map[string]any, len(q))
	for k, vs := range q {
		list := make([]any, len(vs))
		for i, v := range vs {
			list[i] = v
		}
		value[k] = list
	}
	if err := c.schema.Validate(value); err != nil {
		text, encErr := json.Marshal(value)
		if encErr != nil {
			return nil, encErr
		}
		return nil, c.explain(err, text, useQuery, nil)
	}
	if c.open {
		return c.drop(q), nil
	}
	return q, nil
}

// drop returns the parameters that the schema knows.
func (c *variant) drop(q url.Values) url.Values {
	var patterns []*regexp.Regexp
	for p := range asMap(asMap(c.doc)["patternProperties"]) {
		if re, err := regexp.Compile(p); err == nil {
			patterns = append(patterns, re)
		}
	}
	out := make(url.Values, len(q))
	for k, v := range q {
		_, known := slices.BinarySearch(c.known, k)
		if known || slices.ContainsFunc(patterns, func(re *regexp.Regexp) bool { return re.MatchString(k) }) {
			out[k] = v
		}
	}
	return out
}
