package api

import (
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/placement"
)

var candidateRoutes = []httpapi.Route{
	{Method: http.MethodGet, Path: "/allocation_candidates", Min: 10, Rule: placement.RuleListCandidates,
		Query: candidatesQuery, Handler: listCandidates},
}

var candidatesQuery = schema.Must(`{"type": "object", "additionalProperties": false,
	"x-required": {"resources": {"max": 24}}, "properties": {
	"resources": {"type": "string"},
	"limit": {"type": "string", "pattern": "^[1-9][0-9]*$", "x-min": 16},
	"required": {"type": "string", "x-min": 17},
	"member_of": {"type": "string", "x-min": 21},
	"group_policy": {"type": "string", "enum": ["none", "isolate"], "x-min": 25},
	"in_tree": {"type": "string", "x-min": 31},
	"root_required": {"type": "string", "x-min": 35},
	"same_subtree": {"type": "string", "x-min": 36}},
	"patternProperties": {
	"^(resources|required|member_of)[1-9][0-9]*$": {"type": "string", "x-min": 25},
	"^in_tree[1-9][0-9]*$": {"type": "string", "x-min": 31},
	"^(resources|required|member_of|in_tree)[a-zA-Z0-9_-]{1,64}$": {"type": "string", "x-min": 33}}}`)

var groupKey = regexp.MustCompile(`^(?:resources|required|member_of|in_tree)(.*)$`)

// maxGroups is the largest number of request groups in a query.
const maxGroups = 1000

func badQuery(code, format string, args ...any) error {
	return providers.Errorf(structs.KindInvalid, code, format, args...)
}

func parseQuery(values url.Values, v httpapi.Microversion) (placement.Query, error) {
	q := placement.Query{Flat: v < 29, Isolate: values.Get("group_policy") == "isolate"}
	q.Limit, _ = strconv.Atoi(values.Get("limit")) // 0 if it is absent, the largest int if it is too large
	if err := parseTreeConditions(&q, values); err != nil {
		return q, err
	}
	suffixes := map[string]bool{}
	for key := range values {
		if match := groupKey.FindStringSubmatch(key); match != nil {
			suffixes[match[1]] = true
		}
	}
	if len(suffixes) > maxGroups {
		return q, httpapi.BadRequest("The request has %d request groups (want at most %d).", len(suffixes), maxGroups)
	}
	for _, suffix := range slices.Sorted(maps.Keys(suffixes)) {
		g, err := parseGroup(values, suffix, v)
		if err != nil {
			return q, err
		}
		if names := contradiction(g.Traits); names != "" {
			return q, httpapi.BadRequest("Conflicting required and forbidden traits found in the following traits "+
				"keys: required%s: (%s)", suffix, names)
		}
		q.Groups = append(q.Groups, g)
	}
	check := checkResources
	if v >= 36 {
		check = checkSubtrees
	}
	if err := check(&q); err != nil {
		return q, err
	}
	delete(suffixes, "")
	if len(suffixes) > 1 && !values.Has("group_policy") {
		return q, httpapi.BadRequest(
			`The "group_policy" parameter is required when specifying more than one "resources{N}" parameter.`)
	}
	return q, nil
}

// parseTreeConditions parses root_required and same_subtree.
func parseTreeConditions(q *placement.Query, values url.Values) error {
	if len(values["root_required"]) > 1 {
		return badQuery(providers.CodeDuplicateKey, "Query parameter 'root_required' may be specified only once.")
	}
	for _, text := range values["root_required"] {
		if err := addTraits(&q.RootTraits, text, true, false); err != nil {
			return err
		}
	}
	if names := contradiction(q.RootTraits); names != "" {
		return badQuery(providers.CodeBadValue, "Conflicting required and forbidden traits found in root_required: %s",
			names)
	}
	for _, text := range values["same_subtree"] {
		suffixes := splitList(text)
		if slices.Contains(suffixes, "") {
			return badQuery(providers.CodeBadValue,
				"Empty string (unsuffixed group) can not be specified in `same_subtree` ")
		}
		q.SameSubtree = append(q.SameSubtree, suffixes)
	}
	return nil
}

// contradiction returns required traits of which all are forbidden, or "".
func contradiction(c placement.Condition) string {
	forbidden := map[string]bool{}
	for _, name := range c.NoneOf {
		forbidden[name] = true
	}
	for _, names := range c.AnyOf {
		if !slices.ContainsFunc(names, func(name string) bool { return !forbidden[name] }) {
			return strings.Join(slices.Sorted(slices.Values(names)), ", ")
		}
	}
	return ""
}

// checkResources requires resources in every group, as before microversion 1.36.
func checkResources(q *placement.Query) error {
	for _, g := range q.Groups {
		switch {
		case g.Resources != nil:
		case g.Traits.AnyOf != nil:
			return httpapi.BadRequest("All traits parameters must be associated with resources.  Found the following "+
				"orphaned traits keys: required%s", g.Suffix)
		case g.Aggregates.AnyOf != nil || g.Aggregates.NoneOf != nil:
			return httpapi.BadRequest("All member_of parameters must be associated with resources. Found the "+
				"following orphaned member_of keys: member_of%s", g.Suffix)
		default:
			return httpapi.BadRequest("All request groups must specify resources.")
		}
	}
	if len(q.Groups) == 0 {
		return httpapi.BadRequest("At least one request group (`resources` or `resources{$S}`) is required.")
	}
	return nil
}

// checkSubtrees allows a group without resources if same_subtree names it.
func checkSubtrees(q *placement.Query) error {
	if !slices.ContainsFunc(q.Groups, func(g placement.Group) bool { return g.Resources != nil }) {
		return badQuery(providers.CodeMissingValue, "There must be at least one resources or resources[$S] parameter.")
	}
	named := map[string]bool{}
	for _, suffix := range slices.Concat(q.SameSubtree...) {
		named[suffix] = true
	}
	for _, g := range q.Groups {
		if g.Resources == nil && !named[g.Suffix] {
			return badQuery(providers.CodeBadValue, "Resourceless suffixed group request should be specified in "+
				"`same_subtree` query param: bad group(s) - ['%s'].", g.Suffix)
		}
		delete(named, g.Suffix)
	}
	if len(named) > 0 {
		return badQuery(providers.CodeBadValue, "Real suffixes should be specified in `same_subtree`: ['%s'] not found.",
			strings.Join(slices.Sorted(maps.Keys(named)), "', '"))
	}
	return nil
}

func listCandidates(r *httpapi.Request) (any, error) {
	q, err := parseQuery(r.Query(), r.Version)
	if err != nil {
		return nil, err
	}
	found, described, err := service(r).Candidates(r.Context(), r.Caller, q)
	if err != nil {
		return nil, err
	}
	requests, summaries := []any{}, map[structs.ProviderID]any{}
	for _, c := range found {
		requests = append(requests, viewCandidate(r, c))
	}
	for _, v := range described {
		summaries[v.ID] = viewSummary(r, v, q.Groups)
	}
	modified(r, 0)
	return map[string]any{"allocation_requests": requests, "provider_summaries": summaries}, nil
}

func viewCandidate(r *httpapi.Request, c placement.Candidate) any {
	if r.Version < 12 {
		var all []listedAllocation
		for _, id := range slices.Sorted(maps.Keys(c.Allocations)) {
			a := listedAllocation{Resources: c.Allocations[id]}
			a.Provider.UUID = string(id)
			all = append(all, a)
		}
		return map[string]any{"allocations": all}
	}
	all := map[structs.ProviderID]allocation{}
	for id, resources := range c.Allocations {
		all[id] = allocation{Resources: resources}
	}
	out := map[string]any{"allocations": all}
	if r.Version >= 34 {
		out["mappings"] = c.Mappings
	}
	return out
}

type classSummary struct {
	Capacity int64 `json:"capacity"`
	Used     int64 `json:"used"`
}

func viewSummary(r *httpapi.Request, v *providers.View, groups []placement.Group) any {
	resources := map[string]classSummary{}
	for class, inv := range v.Inventories {
		requests := func(g placement.Group) bool { return g.Resources[class] > 0 }
		if r.Version >= 27 || slices.ContainsFunc(groups, requests) {
			resources[class] = classSummary{inv.Capacity(), v.Used[class]}
		}
	}
	out := map[string]any{"resources": resources}
	if r.Version >= 17 {
		out["traits"] = list(v.Traits)
	}
	if r.Version >= 29 {
		addTree(out, v)
	}
	return out
}
