package native

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/problem"
)

// ruleCloudProblems allows the problems of hosts, of servers and of all projects.
var ruleCloudProblems = httpapi.Admin("kilonova:problems:cloud")

// problemsQuery has "stale", because clients that are to work during an outage send it with each request.
var problemsQuery = onlyParameter(`"project": {"type": "string", "minLength": 1},
	"stale": {"type": "string", "enum": ["true", "false", ""]}`)

func (s *service) listProblems(r *httpapi.Request) (any, error) {
	own, named := r.Caller.ProjectID, structs.ProjectID(r.Query().Get("project"))
	// A token without a project needs the rule too, because an empty list would say that all is well.
	if own == "" || (named != "" && named != own) {
		if err := r.Authorize(ruleCloudProblems, r.Caller.Own()); err != nil {
			return nil, err
		}
	}
	cloud := named == "" && r.Can(ruleCloudProblems, r.Caller.Own())
	list, err := s.opts.Problems.List(r.Context(), problem.Query{Cloud: cloud, Project: cmp.Or(named, own), Own: own})
	if err != nil || named == "" || len(list.Problems) > 0 { // a deleted project can have problems
		return list, err
	}
	st := r.Core.Stale()
	builtIn := identities.GetUser(st, r.Caller.UserID) != nil // the state has no projects of an external Keystone
	if builtIn && identities.GetProject(st, named) == nil {
		return nil, httpapi.NotFound("Project %s could not be found (want an id).", named)
	}
	return list, nil
}
