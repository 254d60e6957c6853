package ec2

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// listing has the parameters of every Describe action. Embed it in the action's own.
type listing struct {
	Filter     []filter
	MaxResults *int
	NextToken  string

	IncludeManagedResources bool // no service manages resources
	anyPageSize             bool // for the actions whose MaxResults is not from 5 to 1000
}

type filter struct {
	Name  string `form:",required"`
	Value []string
}

// paged is embedded in the answer of a Describe action.
type paged struct {
	NextToken string `xml:"nextToken,omitempty"`
}

const (
	// maxFilterValues bounds the values of all filters of a request, as in AWS.
	maxFilterValues = 200
	// maxPatternBytes bounds those with wildcards together. The time of each match grows with them.
	maxPatternBytes = 1024
)

// describe returns a page of the views of the entities with the ids, or of all if there are none.
func describe[T, V any](c *call, k *kind[T], ids []string, l listing, view func(*call, *T) V) ([]V, paged, error) {
	if len(ids) > 0 && l.MaxResults != nil {
		return nil, paged{}, combination("The parameter MaxResults cannot be used with ids.")
	}
	all, err := k.findAll(c, ids)
	if err != nil {
		return nil, paged{}, err
	}
	list := func() ([]V, paged, error) {
		if len(ids) == 0 {
			all = k.list(c)
		}
		return page(l, all, k.id, func(v *T) V { return view(c, v) })
	}
	if k.ofDefaultVPC && len(ids) == 0 {
		err := provideDefaultVPC(c, l.asksForDefault(), func() bool {
			views, _, _ := list() // the call below returns the error
			return len(views) > 0
		})
		if err != nil {
			return nil, paged{}, err
		}
	}
	return list()
}

// page sorts items by their keys, and returns the views of those that pass the filters. The filters are the
// fields of V, at any depth, with a tag such as `filter:"vpc-id,network-interface.vpc-id"`. A view that embeds
// tagged also has the filters tag:KEY, tag-key and tag-value.
func page[T, V any](l listing, items []T, key func(T) string, view func(T) V) (views []V, p paged, _ error) {
	passes, err := l.compile(reflect.TypeFor[V]())
	if err != nil {
		return nil, p, err
	}
	if n := *cmp.Or(l.MaxResults, new(5)); n < 1 || (!l.anyPageSize && (n < 5 || n > 1000)) {
		return nil, p, invalid("Invalid value %d for MaxResults (want 5 to 1000).", n)
	}
	token, err := base64.RawURLEncoding.DecodeString(l.NextToken)
	after, ok := strings.CutPrefix(string(token), "after ")
	if l.NextToken != "" && (err != nil || !ok) {
		return nil, p, refuse("InvalidPaginationToken", "The NextToken is not from an earlier answer.")
	}
	type keyed struct {
		key  string
		item T
	}
	var rest []keyed
	for _, item := range items {
		if k := key(item); k > after {
			rest = append(rest, keyed{k, item})
		}
	}
	slices.SortFunc(rest, func(a, b keyed) int { return strings.Compare(a.key, b.key) })
	for _, r := range rest {
		v := view(r.item)
		if !passes(reflect.ValueOf(v)) {
			continue
		}
		if l.MaxResults != nil && len(views) == *l.MaxResults {
			return views, paged{base64.RawURLEncoding.EncodeToString([]byte("after " + after))}, nil
		}
		views, after = append(views, v), r.key
	}
	return views, p, nil
}

// compile returns whether a view of type t passes all filters.
func (l listing) compile(t reflect.Type) (func(reflect.Value) bool, error) {
	var tests []func(reflect.Value) bool
	values, patternBytes := 0, 0
	for _, f := range l.Filter {
		patterns := slices.DeleteFunc(slices.Clone(f.Value), isLiteral)
		values, patternBytes = values+len(f.Value), patternBytes+len(strings.Join(patterns, ""))
		switch {
		case len(f.Value) == 0:
			return nil, missing("Value of each filter")
		case values > maxFilterValues || patternBytes > maxPatternBytes:
			return nil, refuse("FilterLimitExceeded", "The filters can have %d values together, and those with "+
				"wildcards %d bytes.", maxFilterValues, maxPatternBytes)
		}
		matches := matcher(f.Value)
		key, byTag := strings.CutPrefix(f.Name, "tag:")
		if byTag && t.Implements(reflect.TypeFor[hasTags]()) {
			tests = append(tests, func(v reflect.Value) bool {
				return slices.ContainsFunc(v.Interface().(hasTags).tags(), func(t tag) bool {
					return t.Key == key && matches(*t.Value)
				})
			})
			continue
		}
		// A wildcard does not match a value that the resource lacks.
		has := func(text string) bool { return matches(text) && (text != "" || slices.Contains(f.Value, "")) }
		if value, ok := fixedFilter(t, f.Name); ok {
			tests = append(tests, func(reflect.Value) bool { return has(value) })
			continue
		}
		paths := filterPaths(t, f.Name)
		if len(paths) == 0 {
			return nil, invalid("The filter '%s' is invalid", f.Name)
		}
		tests = append(tests, func(v reflect.Value) bool {
			return slices.ContainsFunc(paths, func(path []int) bool { return anyAt(v, path, matches, has) })
		})
	}
	return func(v reflect.Value) bool {
		return !slices.ContainsFunc(tests, func(test func(reflect.Value) bool) bool { return !test(v) })
	}, nil
}

// filterPaths returns the indexes of the fields that lead to each field with a filter's name. The tag "-"
// hides the filters below a field, and one such as "attachment." is the beginning of their names.
func filterPaths(t reflect.Type, name string) (paths [][]int) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Tag.Get("filter") == "-":
		case slices.Contains(strings.Split(f.Tag.Get("filter"), ","), name):
			paths = append(paths, []int{i})
		default:
			for prefix := range strings.SplitSeq(f.Tag.Get("filter"), ",") {
				if rest, ok := strings.CutPrefix(name, prefix); ok {
					for _, below := range filterPaths(f.Type, rest) {
						paths = append(paths, append([]int{i}, below...))
					}
				}
			}
		}
	}
	return paths
}

// anyAt reports whether one of the values at a path matches. Fields that are left out if empty use has.
func anyAt(v reflect.Value, path []int, matches, has func(string) bool) bool {
	switch v.Kind() {
	case reflect.Pointer:
		return !v.IsNil() && anyAt(v.Elem(), path, matches, has)
	case reflect.Slice:
		for i := range v.Len() {
			if anyAt(v.Index(i), path, matches, has) {
				return true
			}
		}
		return false
	case reflect.Struct:
		if strings.HasSuffix(v.Type().Field(path[0]).Tag.Get("xml"), ",omitempty") {
			matches = has
		}
		return anyAt(v.Field(path[0]), path[1:], matches, has)
	}
	return matches(fmt.Sprint(v))
}

func isLiteral(value string) bool { return !strings.ContainsAny(value, `*?\`) }

// matcher returns whether a text matches one of the values, in which * and ? are wildcards unless they
// follow a backslash.
func matcher(values []string) func(string) bool {
	var literals, alternatives []string
	for _, value := range values {
		if isLiteral(value) {
			literals = append(literals, value)
			continue
		}
		alternatives = append(alternatives, wildcard.ReplaceAllStringFunc(value, func(part string) string {
			switch {
			case part == "*":
				return ".*"
			case part == "?":
				return "."
			case len(part) > 1:
				part = strings.TrimPrefix(part, `\`)
			}
			return regexp.QuoteMeta(part)
		}))
	}
	re := regexp.MustCompile(`(?s)^(?:` + strings.Join(alternatives, "|") + `)$`) // quoted, short, and in UTF-8
	return func(text string) bool {
		return slices.Contains(literals, text) || alternatives != nil && re.MatchString(text)
	}
}

var wildcard = regexp.MustCompile(`(?s)\\.|.`)
