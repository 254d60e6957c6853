package api

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/internal/paging"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// column returns the value of a record by which lists filter and sort: a string, int64, bool,
// structs.Time or map[string]string.
type column[T any] func(state.Reader, *T) any

// listing describes the lists of one kind of record.
type listing[T any] struct {
	key      string // of the list in the answer
	linksKey string // of the link to the next page; "" is key + "_links"
	// columns have at least id and created_at. Administrators may filter by all of them.
	columns map[string]column[T]
	// filters are the columns by which every user may filter. A name that ends in ~ also finds
	// parts of values.
	filters []string
	// since has the microversions of filters that earlier ones ignore.
	since map[string]httpapi.Microversion
	// handled are filters that the handler has applied.
	handled []string
	// lenient ignores an unknown marker.
	lenient bool
}

type (
	lister[T any]       func(context.Context, policy.Caller, volume.Scope) (state.Reader, []*T, error)
	newestLister[T any] func(context.Context, policy.Caller, volume.Scope, string) (volume.Newest[T], error)
	viewer[T any]       func(*httpapi.Request, state.Reader, *T) object
)

// handler returns the handler of a list.
func (l *listing[T]) handler(list lister[T], view viewer[T]) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		scope, err := scopeOf(r)
		if err != nil {
			return nil, err
		}
		rd, all, err := list(r.Context(), r.Caller, scope)
		if err != nil {
			return nil, err
		}
		return l.answer(r, rd, all, view)
	}
}

// pagedHandler is handler for long lists. For the default order it reads only as far as the page goes.
func (l *listing[T]) pagedHandler(list lister[T], newest newestLister[T], view viewer[T]) httpapi.Handler {
	whole := l.handler(list, view)
	return func(r *httpapi.Request) (any, error) {
		scope, scopeErr := scopeOf(r)
		page, pageErr := r.Page()
		keys, sortErr := sortKeys(r.Query())
		counted, countErr := queryBool(r, "with_count")
		if cmp.Or(scopeErr, pageErr, sortErr, countErr) != nil || counted || !newestFirst(keys) {
			return whole(r)
		}
		found, err := newest(r.Context(), r.Caller, scope, page.Marker)
		if err != nil {
			return nil, err
		}
		some, err := l.upToPage(r, found, page)
		if err != nil {
			return nil, err
		}
		return l.answer(r, found.State, some, view)
	}
}

func newestFirst(keys []sortKey) bool { return keys[0] == sortKey{"created_at", -1} }

// upToPage returns the marker and enough of the records after it for answer to find the page.
func (l *listing[T]) upToPage(r *httpapi.Request, list volume.Newest[T], page httpapi.Page) (found []*T, err error) {
	compare, orderErr := l.order(r, list.State)
	match, filterErr := l.filter(r, list.State)
	if err := cmp.Or(orderErr, filterErr); err != nil || list.Marker == nil && page.Marker != "" && !l.lenient {
		return nil, err
	}
	created := l.columns["created_at"]
	found = paging.Query[*T]{Match: match, Compare: compare, Marker: list.Marker, Limit: page.Offset + page.Limit,
		Tied: func(a, b *T) bool { return created(list.State, a) == created(list.State, b) }}.Page(list.Records)
	if list.Marker != nil {
		found = append(found, list.Marker)
	}
	return found, state.Interrupted(r.Context())
}

func scopeOf(r *httpapi.Request) (scope volume.Scope, err error) {
	q := r.Query()
	scope.ProjectID = structs.ProjectID(cmp.Or(q.Get("project_id"), q.Get("tenant_id")))
	if scope.AllProjects = q.Has("all_tenants"); q.Get("all_tenants") != "" {
		scope.AllProjects, err = queryBool(r, "all_tenants")
	}
	return scope, err
}

// answer returns the page of the records that the query asks for. It changes all.
func (l *listing[T]) answer(r *httpapi.Request, rd state.Reader, all []*T, view viewer[T]) (any, error) {
	page, pageErr := r.Page()
	compare, orderErr := l.order(r, rd)
	match, filterErr := l.filter(r, rd)
	counted, countErr := queryBool(r, "with_count")
	if err := cmp.Or(pageErr, orderErr, filterErr, countErr); err != nil {
		return nil, err
	}
	id := func(v *T) string { return l.columns["id"](rd, v).(string) }
	var marker *T // need not match the filters
	if i := slices.IndexFunc(all, func(v *T) bool { return id(v) == page.Marker }); i >= 0 {
		marker = all[i]
	} else if page.Marker != "" && !l.lenient {
		return nil, httpapi.NotFound("Marker %s could not be found.", page.Marker)
	}
	all = slices.DeleteFunc(all, func(v *T) bool { return !match(v) })
	out := object{}
	if counted && r.Version >= 45 {
		out["count"] = len(all)
	}
	all = paging.Query[*T]{Compare: compare, Marker: marker, Limit: page.Offset + page.Limit}.Page(slices.Values(all))
	all = all[min(page.Offset, len(all)):]
	out[l.key] = viewAll(all, func(v *T) object { return view(r, rd, v) })
	if len(all) > 0 && len(all) == page.Limit {
		out[cmp.Or(l.linksKey, l.key+"_links")] = r.NextLinks(page, len(all), id(all[len(all)-1]))
	}
	return out, nil
}

// sortKey is a column and its direction: 1 ascending, -1 descending.
type sortKey struct {
	name string
	sign int
}

// maxSortKeys bounds the work of one comparison.
const maxSortKeys = 16

// sortKeys returns the order of a query. The time of creation and the id end it.
func sortKeys(q url.Values) (keys []sortKey, err error) {
	text := q.Get("sort")
	if !q.Has("sort") {
		text = cmp.Or(q.Get("sort_key"), "created_at") + ":" + q.Get("sort_dir")
	} else if q.Has("sort_key") || q.Has("sort_dir") {
		return nil, httpapi.BadRequest("The 'sort_key' and 'sort_dir' parameters are deprecated and cannot be used " +
			"with the 'sort' parameter.")
	}
	for part := range strings.SplitSeq(text, ",") {
		name, direction, _ := strings.Cut(part, ":")
		sign := map[string]int{"asc": 1, "desc": -1, "": -1}[strings.ToLower(strings.TrimSpace(direction))]
		if sign == 0 || len(keys) == maxSortKeys {
			return nil, httpapi.BadRequest("Invalid input received: Invalid sort %q (want up to %d keys, each with "+
				"the direction asc or desc).", part, maxSortKeys)
		}
		keys = append(keys, sortKey{columnName(strings.TrimSpace(name)), sign})
	}
	return append(keys, sortKey{"created_at", keys[0].sign}, sortKey{"id", keys[0].sign}), nil
}

// columnName returns the column for a name of the first API, such as display_name.
func columnName(name string) string { return strings.TrimPrefix(name, "display_") }

// order returns the comparison that the query asks for. It is total.
func (l *listing[T]) order(r *httpapi.Request, rd state.Reader) (func(a, b *T) int, error) {
	keys, err := sortKeys(r.Query())
	for _, k := range keys {
		// The order by host would tell users which volumes share one.
		if l.columns[k.name] == nil || k.name == "host" && !r.Caller.IsAdmin() {
			return nil, httpapi.BadRequest("Invalid input received: Invalid sort key %s.", k.name)
		}
	}
	return func(a, b *T) int {
		for _, k := range keys {
			if c := compareValues(l.columns[k.name](rd, a), l.columns[k.name](rd, b)); c != 0 {
				return k.sign * c
			}
		}
		return 0
	}, err
}

// compareValues orders two values of a column. Maps are equal.
func compareValues(a, b any) int {
	switch a := a.(type) {
	case string:
		return strings.Compare(a, b.(string))
	case int64:
		return cmp.Compare(a, b.(int64))
	case structs.Time:
		return cmp.Compare(a, b.(structs.Time))
	case bool:
		return strings.Compare(strconv.FormatBool(a), strconv.FormatBool(b.(bool)))
	}
	return 0
}

// notFilters are the other parameters of lists.
var notFilters = []string{"limit", "marker", "offset", "sort", "sort_key", "sort_dir", "all_tenants", "project_id",
	"tenant_id", "with_count"}

// filter returns the function that selects records. As in Cinder, an unknown filter of an
// administrator selects nothing. That of another user is ignored, and refused from microversion
// 3.31.
func (l *listing[T]) filter(r *httpapi.Request, rd state.Reader) (func(*T) bool, error) {
	var tests []func(*T) bool
	for _, key := range slices.Sorted(maps.Keys(r.Query())) {
		name, partial := columnName(key), false
		if r.Version >= 34 {
			name, partial = strings.CutSuffix(name, "~")
		}
		column := l.columns[name]
		public := slices.Contains(l.filters, name+"~") || !partial && column != nil && slices.Contains(l.filters, name)
		switch {
		case slices.Contains(notFilters, key), slices.Contains(l.handled, key), r.Version < l.since[name]:
		case !public && !r.Caller.IsAdmin():
			if r.Version >= 31 {
				return nil, httpapi.BadRequest("Invalid filters %s are found in query options.", key)
			}
		case column == nil:
			tests = append(tests, func(*T) bool { return false })
		default:
			match, err := matcher(r, key, column(rd, new(T)), body.Last(r.Query()[key]), partial)
			if err != nil {
				return nil, err
			}
			tests = append(tests, func(v *T) bool { return match(column(rd, v)) })
		}
	}
	return func(v *T) bool {
		return !slices.ContainsFunc(tests, func(test func(*T) bool) bool { return !test(v) })
	}, nil
}

// text returns "" for nil.
func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
