package httpapi

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/server/policy"
)

// PolicyRules returns the registered rules, which a policy file may override, with the routes of
// the services that ask them. Rules that only handlers ask have no routes. Create all services
// first: their route tables define rules.
func PolicyRules(services []*Service) []policy.Entry {
	operations := map[*policy.Rule][]string{}
	for _, s := range services {
		if !s.FollowsPolicy {
			continue
		}
		for _, r := range s.Routes {
			if r.Rule == nil {
				continue // NewHandler refuses it
			}
			operation := r.Method + " " + r.Path
			if s.Signed != nil {
				operation = s.Name + ":" + r.Action
			} else if r.Action != "" {
				operation += " (" + r.Action + ")"
			}
			if !slices.Contains(operations[r.Rule], operation) {
				operations[r.Rule] = append(operations[r.Rule], operation)
			}
		}
	}
	var list []policy.Entry
	for _, r := range policy.Registered() {
		list = append(list, policy.Entry{Block: r.Block(), Name: r.Name(), Check: r.Check(), Operations: operations[r]})
	}
	return list
}
