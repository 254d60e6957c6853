package schema

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/pattern"
)

// explain returns a validation error with Nova's message (nova/api/validation/validators.py). Of
// several errors it reports the one closest to the root, then the first by path and keyword, so
// that equal requests get equal answers.
func (c *variant) explain(err error, text []byte, u use, invalidField func([]string, string) string) error {
	var ve *jsonschema.ValidationError
	if !errors.As(err, &ve) {
		return structs.Errorf(structs.KindInternal, "validate: %w", err)
	}
	leaves := leavesOf(ve, nil)
	e := slices.MinFunc(leaves, func(a, b *jsonschema.ValidationError) int {
		return cmp.Or(cmp.Compare(len(a.InstanceLocation), len(b.InstanceLocation)),
			slices.Compare(a.InstanceLocation, b.InstanceLocation),
			cmp.Compare(rank(a.ErrorKind), rank(b.ErrorKind)), cmp.Compare(a.SchemaURL, b.SchemaURL))
	})
	value := newInstance(text, e.InstanceLocation)
	if f, ok := e.ErrorKind.(*kind.Format); ok {
		if errors.Is(f.Err, pattern.ErrTooLarge) || errors.Is(f.Err, pattern.ErrCostly) {
			return structs.Errorf(structs.KindInvalid, "Invalid input for query parameters %s: %v.",
				strings.Join(e.InstanceLocation[:min(1, len(e.InstanceLocation))], ""), f.Err)
		}
		var ne *nameError
		if errors.As(f.Err, &ne) {
			return structs.Errorf(structs.KindInvalid, "%s", ne.Error())
		}
	}
	msg := c.sentence(e, value)
	if invalidField != nil {
		return structs.Errorf(structs.KindInvalid, "%s", invalidField(e.InstanceLocation, msg))
	}
	if len(e.InstanceLocation) == 0 {
		return structs.Errorf(structs.KindInvalid, "%s", msg)
	}
	if u == useQuery {
		return structs.Errorf(structs.KindInvalid, "Invalid input for query parameters %s. Value: %s. %s",
			e.InstanceLocation[0], value.str(), msg)
	}
	last := e.InstanceLocation[len(e.InstanceLocation)-1]
	return structs.Errorf(structs.KindInvalid, "Invalid input for field/attribute %s. Value: %s. %s", last, value.str(),
		msg)
}

// leavesOf appends the errors that have a message of their own. Groups, references and allOf have
// none; anyOf and oneOf have one for all their alternatives.
func leavesOf(e *jsonschema.ValidationError, out []*jsonschema.ValidationError) []*jsonschema.ValidationError {
	switch e.ErrorKind.(type) {
	case *kind.Group, *kind.Schema, *kind.Reference, *kind.AllOf, *kind.PropertyNames:
		if len(e.Causes) == 0 {
			return append(out, e)
		}
		for _, c := range e.Causes {
			out = leavesOf(c, out)
		}
		return out
	}
	return append(out, e)
}

var ranks = []string{"type", "const", "enum", "minLength", "maxLength", "pattern", "format", "minimum", "maximum",
	"exclusiveMinimum", "exclusiveMaximum", "multipleOf",
	"minItems", "maxItems", "uniqueItems", "minProperties", "maxProperties", "required", "additionalProperties"}

func rank(k jsonschema.ErrorKind) int {
	p := k.KeywordPath()
	if len(p) == 0 {
		return len(ranks)
	}
	if i := slices.Index(ranks, p[0]); i >= 0 {
		return i
	}
	return len(ranks)
}

// sentence returns python-jsonschema's message for an error.
func (c *variant) sentence(e *jsonschema.ValidationError, v instance) string {
	node := asMap(lookup(c.doc, e.SchemaURL))
	switch k := e.ErrorKind.(type) {
	case *kind.Type:
		return v.repr() + " is not of type " + quoted(typesOf(node), k.Want)
	case *kind.Required:
		return pyString(k.Missing[0]) + " is a required property"
	case *kind.AdditionalProperties:
		return unexpected(k.Properties, asMap(node["patternProperties"]))
	case *kind.Enum:
		return v.repr() + " is not one of " + pyRepr(node["enum"])
	case *kind.Const:
		return pyRepr(node["const"]) + " was expected"
	case *kind.Format:
		return v.repr() + " is not a " + pyString(strings.Replace(k.Want, "filter", "regex", 1))
	case *kind.Pattern:
		return v.repr() + " does not match " + pyString(k.Want)
	case *kind.MinLength, *kind.MinItems:
		return v.repr() + " is too short"
	case *kind.MaxLength, *kind.MaxItems:
		return v.repr() + " is too long"
	case *kind.MinProperties:
		return v.repr() + " does not have enough properties"
	case *kind.MaxProperties:
		return v.repr() + " has too many properties"
	case *kind.UniqueItems:
		return v.repr() + " has non-unique elements"
	case *kind.AnyOf:
		return v.repr() + " is not valid under any of the given schemas"
	case *kind.OneOf:
		return v.repr() + oneOf(k.Subschemas, asList(node["oneOf"]))
	case *kind.Not:
		return v.repr() + " should not be valid under " + pyRepr(node["not"])
	case *kind.Dependency:
		return pyString(k.Missing[0]) + " is a dependency of " + pyString(k.Prop)
	case *kind.AdditionalItems:
		return "Additional items are not allowed in " + v.repr()
	case *kind.Contains:
		return v.repr() + " does not contain items matching the given schema"
	case *kind.FalseSchema:
		return "False schema does not allow " + v.repr()
	}
	return numberSentence(e.ErrorKind, v)
}

func numberSentence(k jsonschema.ErrorKind, v instance) string {
	switch k := k.(type) {
	case *kind.Minimum:
		return fmt.Sprintf("%s is less than the minimum of %s", v.number(k.Got), ratText(k.Want))
	case *kind.Maximum:
		return fmt.Sprintf("%s is greater than the maximum of %s", v.number(k.Got), ratText(k.Want))
	case *kind.ExclusiveMinimum:
		return fmt.Sprintf("%s is less than or equal to the minimum of %s", v.number(k.Got), ratText(k.Want))
	case *kind.ExclusiveMaximum:
		return fmt.Sprintf("%s is greater than or equal to the maximum of %s", v.number(k.Got), ratText(k.Want))
	case *kind.MultipleOf:
		return fmt.Sprintf("%s is not a multiple of %s", v.number(k.Got), ratText(k.Want))
	}
	return v.repr() + " is not valid"
}

func ratText(r *big.Rat) string {
	if r.IsInt() {
		return r.Num().String()
	}
	f, _ := r.Float64()
	return pyFloat(f)
}

func quoted(types, otherwise []string) string {
	if len(types) == 0 {
		types = otherwise
	}
	out := make([]string, len(types))
	for i, t := range types {
		out[i] = pyString(t)
	}
	return strings.Join(out, ", ")
}

// unexpected returns the message for unknown keys. It names the patterns of patternProperties, if
// any.
func unexpected(props []string, patterns map[string]any) string {
	slices.Sort(props)
	names := quoted(props, nil)
	if len(patterns) > 0 {
		verb := "does"
		if len(props) > 1 {
			verb = "do"
		}
		return fmt.Sprintf("%s %s not match any of the regexes: %s", names, verb,
			quoted(slices.Sorted(maps.Keys(patterns)), nil))
	}
	verb := "was"
	if len(props) > 1 {
		verb = "were"
	}
	return fmt.Sprintf("Additional properties are not allowed (%s %s unexpected)", names, verb)
}

func oneOf(matched []int, schemas []any) string {
	if len(matched) == 0 {
		return " is not valid under any of the given schemas"
	}
	var parts []string
	for _, i := range slices.Backward(matched) {
		if i < len(schemas) {
			parts = append(parts, pyRepr(schemas[i]))
		}
	}
	return " is valid under each of " + strings.Join(parts, ", ")
}

// lookup returns the subschema at a location, which is a URL with a JSON pointer as its fragment.
func lookup(doc any, location string) any {
	_, frag, _ := strings.Cut(location, "#")
	if frag == "" {
		return doc
	}
	for tok := range strings.SplitSeq(strings.TrimPrefix(frag, "/"), "/") {
		if p, err := url.PathUnescape(tok); err == nil {
			tok = p
		}
		doc = child(doc, strings.ReplaceAll(strings.ReplaceAll(tok, "~1", "/"), "~0", "~"))
	}
	return doc
}

// child returns the value under a key of an object or an index of a list, or nil.
func child(value any, step string) any {
	if i, err := strconv.Atoi(step); err == nil && i >= 0 && i < len(asList(value)) {
		return asList(value)[i]
	}
	return asMap(value)[step]
}
