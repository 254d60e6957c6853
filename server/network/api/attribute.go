package api

import (
	"cmp"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// attribute is an attribute of the resources of one kind. T is the stored record, and S what a
// request says of a resource.
type attribute[T, S any] struct {
	name string
	use  use
	// def is the value of a new resource whose request lacks the attribute. It has to be what the
	// zero value of S means. unset means that the service decides.
	def any
	// filter reads the values of list filters. nil: lists cannot be filtered by the attribute.
	filter filter
	// get returns the JSON value: a string, bool, int, nil, or a list or map of these.
	get func(view, *T) any
	// set converts a JSON value, and returns the function that sets it. nil: read-only.
	set func(raw any) (func(*S), error)
	// absent is applied to a new resource whose request lacks the attribute.
	absent func(*S)

	rule *policy.Rule // of reading the attribute; nil: whoever sees the resource
}

// use says what requests can do with an attribute.
type use uint8

const (
	creates  use = 1 << iota // POST may set it
	updates                  // PUT may set it
	sorts                    // lists can be sorted by it
	required                 // POST must set it
	hidden                   // answers do not have it
	sparse                   // answers do not have it if it is null
)

// unset is the default of attributes that the service decides, which null does not stand for.
var unset = &struct{ unset bool }{true}

// view is what the answer to a request is made from.
type view struct {
	state.Reader
	caller policy.Caller
}

// with returns the set function of an attribute from a decoder and a function that stores its
// value.
func with[S, V any](decode decoder[V], store func(*S, V)) func(any) (func(*S), error) {
	return func(raw any) (func(*S), error) {
		v, err := decode(raw)
		if err != nil {
			return nil, err
		}
		return func(s *S) { store(s, v) }, nil
	}
}

// orNull returns a string, or null for "".
func orNull[V ~string](v V) any {
	if v == "" {
		return nil
	}
	return string(v)
}

// numberOrNull returns a number, or null for nil.
func numberOrNull(n *int) any {
	if n == nil {
		return nil
	}
	return *n
}

// addressOrNull returns an address as a string, or null if it is not valid.
func addressOrNull(a netip.Addr) any {
	if !a.IsValid() {
		return nil
	}
	return a.String()
}

// plain returns strings of any type as a list, which is never null.
func plain[V ~string](list []V) []string {
	all := make([]string, len(list))
	for i, v := range list {
		all[i] = string(v)
	}
	return all
}

// isDefault reports whether a value in a request is the default, so that no policy rule applies to
// it.
func isDefault(raw, def any) bool {
	if want, ok := def.(bool); ok {
		have, err := boolean(raw)
		return err == nil && have == want
	}
	if list, ok := raw.([]any); ok && len(list) == 0 {
		have, ok := def.([]string)
		return ok && len(have) == 0
	}
	return reflect.DeepEqual(raw, def)
}

// A filter reads a value of a list filter, and returns the value that get returns for it.
type filter func(text string) (any, error)

func exactly(text string) (any, error) { return text, nil }

func asBool(text string) (any, error) { return boolean(text) }

func asInt(text string) (any, error) { return integer(-1<<31, 1<<31-1)(text) }

func asMAC(text string) (any, error) { return strings.ToLower(text), nil }

// asAddress reads an address or a CIDR in any spelling.
func asAddress(text string) (any, error) {
	if a, err := netip.ParseAddr(text); err == nil {
		return a.String(), nil
	}
	if p, err := netip.ParsePrefix(text); err == nil {
		return p.String(), nil
	}
	return text, nil
}

// matchesAny reports whether a value meets a filter with several values.
func matchesAny(value any, wanted []any) bool {
	if ips, ok := value.([]fixedIP); ok {
		return matchesFixedIPs(ips, wanted)
	}
	return slices.ContainsFunc(wanted, func(want any) bool { return matches(value, want) })
}

// matches reports whether a value is the wanted one, or a list that contains it.
func matches(value, want any) bool {
	if list, ok := value.([]string); ok {
		text, ok := want.(string)
		return ok && slices.Contains(list, text)
	}
	return value == want
}

// compareValues orders values of one attribute. null comes first.
func compareValues(a, b any) int {
	switch a := a.(type) {
	case int:
		if b, ok := b.(int); ok {
			return cmp.Compare(a, b)
		}
	case prefixLength:
		if b, ok := b.(prefixLength); ok {
			return cmp.Compare(a, b)
		}
	case string:
		if b, ok := b.(string); ok {
			return cmp.Compare(a, b)
		}
	}
	return cmp.Compare(sortText(a), sortText(b))
}

func sortText(v any) string {
	if v == nil {
		return ""
	}
	return fmt.Sprint(v)
}

// isoTime formats a time in whole seconds.
func isoTime(t structs.Time) string { return t.Time().UTC().Format("2006-01-02T15:04:05Z") }

// commonAttributes returns the attributes that all kinds have, and the name and the tags if the
// kind has them.
func commonAttributes[ID ~string, T, S any](c network.Collection[ID, T, S], named, tagged bool) []attribute[T, S] {
	of := func(v *T) *networks.Resource {
		return any(v).(interface{ GetResource() *networks.Resource }).GetResource()
	}
	all := []attribute[T, S]{
		{name: "id", use: sorts, filter: exactly, get: func(_ view, v *T) any { return string(c.ID(v)) }},
		{name: "description", use: creates | updates, def: "", filter: exactly,
			get: func(_ view, v *T) any { return of(v).Description },
			set: with(text(255), func(s *S, d string) { of(c.Record(s)).Description = d })},
		{name: "project_id", use: creates | sorts, def: unset, filter: exactly,
			get: func(_ view, v *T) any { return string(of(v).ProjectID) },
			set: with(text(255), func(s *S, p string) { of(c.Record(s)).ProjectID = structs.ProjectID(p) })},
		{name: "revision_number", filter: asInt, get: func(_ view, v *T) any { return int(of(v).Revision) }},
		{name: "created_at", get: func(_ view, v *T) any { return isoTime(of(v).CreatedAt) }},
		{name: "updated_at", get: func(_ view, v *T) any { return isoTime(of(v).UpdatedAt) }},
	}
	if named {
		all = append(all, attribute[T, S]{name: "name", use: creates | updates | sorts, def: "", filter: exactly,
			get: func(_ view, v *T) any { return of(v).Name },
			set: with(text(255), func(s *S, n string) { of(c.Record(s)).Name = n })})
	}
	if tagged {
		all = append(all, attribute[T, S]{name: "tags", filter: exactly,
			get: func(_ view, v *T) any { return plain(of(v).Tags) }})
	}
	return all
}
