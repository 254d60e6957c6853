package schema

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Field describes a key of a body or query in a range of microversions.
type Field struct {
	Path     string       // as in Change
	Min, Max Microversion // a Max of 0 is unbounded
	Required bool
	Values   string // the accepted values, in words and Markdown
}

// Fields returns the keys in the microversions lo to hi (0: unbounded), by path. A key has one Field for each
// range in which it does not change. The documentation is generated from them. A nil schema has none.
func (s *Schema) Fields(lo, hi Microversion) (all []Field) {
	if s == nil {
		return nil
	}
	starts := []Microversion{lo}
	for _, at := range s.parsed().cuts {
		if at > lo && Within(at, lo, hi) {
			starts = append(starts, at)
		}
	}
	last := map[string]int{} // index in all, by path
	for i, at := range starts {
		end := hi
		if i+1 < len(starts) {
			end = starts[i+1] - 1
		}
		keys := s.keysAt(at)
		delete(keys, "")
		for _, path := range slices.Sorted(maps.Keys(keys)) {
			f := Field{path, at, end, keys[path].required, strings.Join(keys[path].values, "; or ")}
			if j, ok := last[path]; ok && all[j] == (Field{path, all[j].Min, at - 1, f.Required, f.Values}) {
				all[j].Max = end
			} else {
				last[path], all = len(all), append(all, f)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b Field) int { return cmp.Compare(a.Path, b.Path) })
	return all
}

// valueWords are the keywords that Describe prints, with their formats.
var valueWords = [][2]string{{"format", "format `%v`"}, {"minimum", "at least %v"}, {"maximum", "at most %v"},
	{"exclusiveMinimum", "more than %v"}, {"minLength", "length at least %v"}, {"maxLength", "length at most %v"},
	{"minItems", "%v or more items"}, {"maxItems", "up to %v items"}, {"minProperties", "%v or more keys"},
	{"maxProperties", "up to %v keys"}, {"pattern", "pattern `%v`"}}

// Describe returns the values that one alternative of a schema accepts, or "" if it names none.
func Describe(node map[string]any) string {
	var words, choices []string
	for _, v := range asList(node["enum"]) {
		text, _ := json.Marshal(v) // decoded JSON can always be encoded
		choices = append(choices, "`"+string(text)+"`")
	}
	if choices != nil {
		return strings.Join(choices, ", ")
	}
	if t, ok := node["type"].(string); ok {
		choices = []string{t}
	}
	for _, t := range asList(node["type"]) {
		choices = append(choices, fmt.Sprint(t))
	}
	if choices != nil {
		words = []string{strings.Join(choices, " or ")}
	}
	for _, w := range valueWords {
		if v, ok := node[w[0]]; ok {
			words = append(words, fmt.Sprintf(w[1], v))
		}
	}
	return strings.Join(words, ", ")
}
