package api

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// parents are the filters for the ids in a list of related resources.
var parents = map[string]string{"loadbalancer_id": "loadbalancers", "load_balancer_id": "loadbalancers",
	"listener_id": "listeners", "pool_id": "pools"}

// list filters, sorts and pages resources as the query asks.
func list(r *httpapi.Request, name string, all []object) (any, error) {
	query := r.Query()
	for _, key := range slices.Sorted(maps.Keys(query)) {
		if len(all) == 0 ||
			slices.Contains([]string{"limit", "marker", "sort", "sort_key", "sort_dir", "fields"}, key) {
			continue
		}
		keep := filter(all[0], key, query[key])
		if keep == nil {
			return nil, httpapi.BadRequest("Supplied filter argument '%.80s' is not valid.", key)
		}
		all = slices.DeleteFunc(all, func(o object) bool { return !keep(o) })
	}
	if err := sortList(all, query.Get("sort"), query["sort_key"], query["sort_dir"]); err != nil {
		return nil, err
	}
	page, err := r.Page()
	if err != nil {
		return nil, err
	}
	id := func(o object) string { return fmt.Sprint(o["id"]) }
	all, err = httpapi.Paginate(slices.Values(all), page, id)
	if err != nil {
		return nil, err
	}
	links := []httpapi.Link{}
	if len(all) > 0 {
		links = append(links, r.NextLinks(page, len(all), id(all[len(all)-1]))...)
	}
	for _, o := range all {
		selectFields(r, o)
	}
	return object{name: all, name + "_links": links}, nil
}

// filter returns the test for a parameter, or nil if resources like the sample have no such filter.
func filter(sample object, key string, values []string) func(object) bool {
	if strings.Contains(key, "tags") && sample["tags"] != nil {
		return tagFilter(key, strings.Split(strings.Join(values, ","), ","))
	}
	if _, ok := sample[key]; ok {
		return func(o object) bool {
			if flag, ok := o[key].(bool); ok {
				return strings.EqualFold(values[0], fmt.Sprint(flag))
			}
			return o[key] != nil && slices.Contains(values, fmt.Sprint(o[key]))
		}
	}
	if _, ok := sample[parents[key]].([]object); !ok {
		return nil
	}
	return func(o object) bool {
		related, _ := o[parents[key]].([]object)
		return slices.ContainsFunc(related, func(p object) bool { return slices.Contains(values, fmt.Sprint(p["id"])) })
	}
}

func tagFilter(key string, asked []string) func(object) bool {
	if !slices.Contains([]string{"tags", "tags-any", "not-tags", "not-tags-any"}, key) {
		return nil
	}
	return func(o object) bool {
		tags, _ := o["tags"].([]string)
		has := func(tag string) bool { return slices.Contains(tags, tag) }
		matches := !slices.ContainsFunc(asked, func(tag string) bool { return !has(tag) })
		if strings.HasSuffix(key, "-any") {
			matches = slices.ContainsFunc(asked, has)
		}
		return matches != strings.HasPrefix(key, "not-")
	}
}

// sortList sorts by a text like "name:asc,id:desc", or else by keys with their directions, and then by age.
func sortList(all []object, text string, keys, directions []string) error {
	for part := range strings.SplitSeq(text, ",") {
		if key, direction, _ := strings.Cut(part, ":"); key != "" {
			keys, directions = append(slices.Clip(keys), key), append(slices.Clip(directions), direction)
		}
	}
	keys = append(slices.Clip(keys), "created_at")
	directions = append(slices.Clip(directions), make([]string, len(keys))...)
	for i, key := range slices.Backward(keys) {
		sign := map[string]int{"": 1, "asc": 1, "desc": -1}[strings.ToLower(directions[i])]
		if sign == 0 {
			return httpapi.BadRequest("Supplied sort direction '%.80s' is not valid.", directions[i])
		}
		if len(all) > 0 && i < len(keys)-1 && filter(all[0], key, nil) == nil {
			return httpapi.BadRequest("Supplied sort key '%.80s' is not valid.", key)
		}
		slices.SortStableFunc(all, func(a, b object) int { return sign * compare(a[key], b[key]) })
	}
	return nil
}

func compare(a, b any) int {
	x, isNumber := a.(int)
	if y, ok := b.(int); ok && isNumber {
		return cmp.Compare(x, y)
	}
	return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b))
}

// selectFields removes what the parameter fields does not name, if the query has it.
func selectFields(r *httpapi.Request, o object) {
	if asked := r.Query()["fields"]; len(asked) > 0 {
		maps.DeleteFunc(o, func(key string, _ any) bool { return !slices.Contains(asked, key) })
	}
}
