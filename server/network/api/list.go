package api

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/internal/paging"
	"github.com/kilonova-cloud/kilonova/server/network"
)

// query is what the parameters of a list ask for.
type query[T, S any] struct {
	filters []condition[T, S]
	tags    []tagFilter
	equal   map[string][]string // for an index
	order   []sortKey[T, S]
	fields  []string
	limit   int // 0 is all
	marker  string
	reverse bool // the page before the marker
}

// condition is a filter: the attribute has one of the values.
type condition[T, S any] struct {
	attribute *attribute[T, S]
	values    []any
}

type sortKey[T, S any] struct {
	attribute  *attribute[T, S]
	descending bool
}

// fields returns the attributes that a query asks for, or nil for all.
func fields(q url.Values) []string {
	var names []string
	for _, name := range q["fields"] {
		if name != "" {
			names = append(names, name)
		}
	}
	return names
}

// parseQuery reads the parameters of a list.
func (k *resource[ID, T, S]) parseQuery(values url.Values) (q query[T, S], err error) {
	q.fields, q.marker, q.equal = fields(values), values.Get("marker"), map[string][]string{}
	if text := values.Get("limit"); text != "" {
		if q.limit, err = integer(0, 1<<62)(text); err != nil {
			return q, httpapi.BadRequest("Limit must be an integer 0 or greater and not '%s'", text)
		}
	}
	if text := values.Get("page_reverse"); text != "" {
		if q.reverse, err = boolean(text); err != nil {
			return q, httpapi.BadRequest("Invalid input for page_reverse. Reason: %s.", err)
		}
	}
	if q.order, err = k.parseOrder(values["sort_key"], values["sort_dir"]); err != nil {
		return q, err
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		switch name {
		case "fields", "limit", "marker", "page_reverse", "sort_key", "sort_dir":
		case "tags", "tags-any", "not-tags", "not-tags-any":
			if k.attribute("tags") == nil {
				return q, unknownFilter(name)
			}
			q.tags = append(q.tags, newTagFilter(name, values[name]))
		default:
			if err := k.addFilter(&q, name, values[name]); err != nil {
				return q, err
			}
		}
	}
	return q, nil
}

func unknownFilter(name string) error {
	return httpapi.BadRequest("[%s] is invalid attribute for filtering", name)
}

func (k *resource[ID, T, S]) addFilter(q *query[T, S], name string, texts []string) error {
	if name == "tenant_id" {
		name = "project_id"
	}
	a := k.attribute(name)
	if a == nil || a.filter == nil {
		return unknownFilter(name)
	}
	c := condition[T, S]{attribute: a}
	for _, text := range texts {
		v, err := a.filter(text)
		if err != nil {
			return httpapi.BadRequest("Invalid input for %s. Reason: %s.", name, err)
		}
		c.values = append(c.values, v)
	}
	q.filters = append(q.filters, c)
	q.equal[name] = append(q.equal[name], texts...)
	return nil
}

// parseOrder reads the attributes to sort by. The id makes the order total.
func (k *resource[ID, T, S]) parseOrder(keys, directions []string) (order []sortKey[T, S], err error) {
	if len(keys) != len(directions) {
		return nil, httpapi.BadRequest("The number of sort_keys and sort_dirs must be same")
	}
	if len(keys) > len(k.attributes) {
		return nil, httpapi.BadRequest("%d sort_keys are too many (want each attribute at most once)", len(keys))
	}
	for i, name := range keys {
		if name == "tenant_id" {
			name = "project_id"
		}
		a := k.attribute(name)
		if a == nil || a.use&sorts == 0 {
			return nil, httpapi.BadRequest("['%s'] is invalid attribute for sort keys", name)
		}
		if d := directions[i]; d != "asc" && d != "desc" {
			return nil, httpapi.BadRequest("%s is invalid value for sort_dirs, valid value is 'asc' and 'desc'", d)
		}
		order = append(order, sortKey[T, S]{a, directions[i] == "desc"})
	}
	return append(order, sortKey[T, S]{attribute: k.attribute("id")}), nil
}

// match reports whether a resource meets all filters. Filters by attributes that the caller may not
// see match nothing.
func (k *resource[ID, T, S]) match(v view, q *query[T, S], t *T) bool {
	for _, c := range q.filters {
		if c.attribute.rule != nil && !v.caller.Can(c.attribute.rule, k.Target(v, t)) {
			return false
		}
		have := c.attribute.get(v, t)
		if !matchesAny(have, c.values) {
			return false
		}
	}
	if len(q.tags) == 0 {
		return true
	}
	tags, _ := k.attribute("tags").get(v, t).([]string)
	return !slices.ContainsFunc(q.tags, func(f tagFilter) bool { return !f.match(tags) })
}

// compare orders two resources as the query wants them.
func (q *query[T, S]) compare(v view, a, b *T) int {
	for _, k := range q.order {
		c := compareValues(k.attribute.get(v, a), k.attribute.get(v, b))
		if k.descending {
			c = -c
		}
		if c != 0 {
			return c
		}
	}
	return 0
}

// page returns the part of a list that the query wants. marker may be nil.
func (q *query[T, S]) page(v view, all []*T, marker *T) []*T {
	wanted := paging.Query[*T]{Marker: marker, Limit: cmp.Or(q.limit, paging.NoLimit),
		Compare: func(a, b *T) int { return q.compare(v, a, b) }}
	if !q.reverse {
		return wanted.Page(slices.Values(all))
	}
	wanted.Compare = func(a, b *T) int { return q.compare(v, b, a) }
	page := wanted.Page(slices.Values(all))
	slices.Reverse(page)
	return page
}

// list answers GET /RESOURCES.
func (k *resource[ID, T, S]) list(r *httpapi.Request) (any, error) {
	q, err := k.parseQuery(r.Query())
	if err != nil {
		return nil, err
	}
	if k.beforeList != nil {
		if err := k.beforeList(r); err != nil {
			return nil, err
		}
	}
	if k.parent != nil {
		q.equal = map[string][]string{network.ParentIndex: {r.Vars[k.parent.variable]}}
	}
	wanted := network.Query[T]{Equal: q.equal,
		Match: func(rd state.Reader, t *T) bool { return k.match(view{rd, r.Caller}, &q, t) }}
	if first := q.order[0]; first.attribute == k.attribute("id") && !first.descending && !q.reverse {
		wanted.Limit, wanted.After = q.limit, q.marker
	}
	rd, found, err := k.List(r.Context(), r.Caller, wanted)
	if err != nil {
		return nil, err
	}
	v := view{rd, r.Caller}
	var marker *T
	if q.marker != "" && q.limit > 0 {
		if _, marker, err = k.Find(r.Context(), r.Caller, ID(q.marker)); err != nil {
			return nil, err
		}
	}
	page := q.page(v, found, marker)
	items := make([]any, len(page))
	for i, t := range page {
		items[i] = k.view(v, t, q.fields)
	}
	body := map[string]any{k.plural: items}
	if q.limit > 0 {
		var first, last string
		if len(page) > 0 {
			first, last = string(k.ID(page[0])), string(k.ID(page[len(page)-1]))
		}
		body[k.plural+"_links"] = pageLinks(r, q.reverse, len(page) < q.limit, first, last)
	}
	return body, nil
}

// pageLinks returns the links to the neighbours of a page. Like Neutron it leaves out only the one
// in whose direction the page is short, so that the last full page has a link to an empty one.
func pageLinks(r *httpapi.Request, reverse, short bool, first, last string) []httpapi.Link {
	rest := slices.DeleteFunc(strings.Split(r.URL.RawQuery, "&"), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return name == "" || name == "marker" || name == "page_reverse"
	})
	link := func(rel, marker string, more ...string) httpapi.Link {
		pairs := slices.Clone(rest)
		if marker != "" {
			pairs = append(pairs, "marker="+url.QueryEscape(marker))
		}
		return httpapi.Link{Rel: rel, Href: r.RootURL() + r.URL.EscapedPath() + "?" +
			strings.Join(append(pairs, more...),
				"&")}
	}
	links := []httpapi.Link{}
	if !short || reverse {
		links = append(links, link("next", last))
	}
	if !short || !reverse {
		links = append(links, link("previous", first, "page_reverse=True"))
	}
	return links
}

// tagFilter is one of the filters by tags.
type tagFilter struct {
	tags     []string
	any, not bool
}

func newTagFilter(name string, values []string) tagFilter {
	f := tagFilter{any: strings.HasSuffix(name, "-any"), not: strings.HasPrefix(name, "not-")}
	for _, v := range values {
		f.tags = append(f.tags, strings.Split(v, ",")...)
	}
	return f
}

func (f tagFilter) match(tags []string) bool {
	has := 0
	for _, t := range f.tags {
		if slices.Contains(tags, t) {
			has++
		}
	}
	return (has == len(f.tags) || f.any && has > 0) != f.not
}
