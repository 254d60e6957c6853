package schema

import (
	"encoding/json"
	"slices"
	"unicode/utf8"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// checker validates a value without collecting error details, on which package jsonschema spends
// most of its time even for a valid value. Subschemas with rare keywords are passed to jsonschema.
// BenchmarkValidateServers measures it.
type checker struct {
	schema     *jsonschema.Schema
	common     bool // the schema has only common keywords; otherwise the fields below are unset
	types      []string
	properties map[string]*checker
	items      *checker
	oneOf      []*checker
}

// newChecker returns the checker for a document. s is its compiled form.
func newChecker(doc any, s *jsonschema.Schema) *checker {
	node := asMap(doc)
	if node == nil {
		return &checker{schema: s}
	}
	for keyword := range node {
		if !isCommon(keyword, s) {
			return &checker{schema: s}
		}
	}
	c := &checker{schema: s, common: true, types: typesOf(node), properties: map[string]*checker{}}
	for name, property := range s.Properties {
		c.properties[name] = newChecker(asMap(node["properties"])[name], property)
	}
	if items, ok := s.Items.(*jsonschema.Schema); ok {
		c.items = newChecker(node["items"], items)
	}
	for i, alternative := range s.OneOf {
		c.oneOf = append(c.oneOf, newChecker(asList(node["oneOf"])[i], alternative))
	}
	return c
}

// isCommon reports whether checker implements a keyword in the form that s has it.
func isCommon(keyword string, s *jsonschema.Schema) (ok bool) {
	switch keyword {
	case "type", "enum", "format", "oneOf", "properties", "required", "minLength", "maxLength", "pattern":
		ok = true
	case "title", "contentEncoding": // they only describe
		ok = true
	case "additionalProperties":
		_, ok = s.AdditionalProperties.(bool)
	case "items":
		_, ok = s.Items.(*jsonschema.Schema)
	case "minimum":
		ok = s.Minimum != nil && s.Minimum.IsInt() && s.Minimum.Num().IsInt64()
	case "maximum":
		ok = s.Maximum != nil && s.Maximum.IsInt() && s.Maximum.Num().IsInt64()
	}
	return ok
}

// accepts reports whether a value from decodeJSON is valid.
func (c *checker) accepts(value any) bool {
	if c.common {
		if valid, known := c.checkByType(value); known {
			format := c.schema.Format
			return valid && (format == nil || format.Validate(value) == nil) && c.matchesOne(value)
		}
	}
	return c.schema.Validate(value) == nil
}

// checkByType checks the keywords that depend on the type of a value. known is false for a value
// that must be passed to jsonschema.
func (c *checker) checkByType(value any) (valid, known bool) {
	s := c.schema
	switch v := value.(type) {
	case bool:
		return c.allows("boolean") && c.inEnum(value), true
	case string:
		if s.Minimum == nil && s.Maximum == nil { // see numbersVocabulary
			return c.allows("string") && c.inEnum(value) && c.acceptsString(v), true
		}
	case json.Number:
		if n, err := v.Int64(); err == nil && s.Enum == nil {
			return (c.allows("integer") || c.allows("number")) && c.inRange(n), true
		}
	case []any:
		if s.Enum == nil || !c.allows("array") {
			return c.allows("array") && c.acceptsItems(v), true
		}
	case map[string]any:
		if s.Enum == nil {
			return c.allows("object") && c.acceptsProperties(v), true
		}
	}
	return false, false
}

func (c *checker) allows(typ string) bool { return len(c.types) == 0 || slices.Contains(c.types, typ) }

// inEnum is for strings and booleans, which have only one spelling.
func (c *checker) inEnum(value any) bool {
	return c.schema.Enum == nil || slices.Contains(c.schema.Enum.Values, value)
}

func (c *checker) inRange(n int64) bool {
	s := c.schema
	return (s.Minimum == nil || n >= s.Minimum.Num().Int64()) && (s.Maximum == nil || n <= s.Maximum.Num().Int64())
}

func (c *checker) acceptsString(text string) bool {
	s, length := c.schema, utf8.RuneCountInString(text)
	if s.MinLength != nil && length < *s.MinLength || s.MaxLength != nil && length > *s.MaxLength {
		return false
	}
	return s.Pattern == nil || s.Pattern.MatchString(text)
}

func (c *checker) acceptsItems(list []any) bool {
	return c.items == nil || !slices.ContainsFunc(list, func(item any) bool { return !c.items.accepts(item) })
}

func (c *checker) acceptsProperties(object map[string]any) bool {
	for _, name := range c.schema.Required {
		if _, ok := object[name]; !ok {
			return false
		}
	}
	closed := c.schema.AdditionalProperties == false
	for name, value := range object {
		property, known := c.properties[name]
		if known && !property.accepts(value) || !known && closed {
			return false
		}
	}
	return true
}

func (c *checker) matchesOne(value any) bool {
	matches := 0
	for _, alternative := range c.oneOf {
		if alternative.accepts(value) {
			matches++
		}
	}
	return len(c.oneOf) == 0 || matches == 1
}
