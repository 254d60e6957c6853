package native

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

var allowedQuery = schema.Must(
	`{"type": "object", "additionalProperties": false, "properties": {"rule": {"type": "string"}}}`)

// allowedRules tells which rules let the caller act on the objects of its own project.
func allowedRules(r *httpapi.Request) (any, error) {
	set, target := cmp.Or(r.Caller.Rules, policy.Builtin()), r.Caller.Own()
	target.Attributes = target.OwnerAttributes()
	asked, allowed := slices.Sorted(slices.Values(r.Query()["rule"])), map[string]bool{}
	for _, rule := range set.Rules() {
		if _, found := slices.BinarySearch(asked, rule.Path()); found || len(asked) == 0 {
			allowed[rule.Path()] = set.Evaluate(rule, r.Caller, target)
		}
	}
	for _, name := range asked {
		if _, known := allowed[name]; !known {
			return nil, httpapi.BadRequest("unknown rule %q (want a name from `kilonova policy list`)", name)
		}
	}
	return httpapi.Reply{Body: map[string]any{"rules": allowed}, Gzip: true}, nil
}
