package native

import (
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/problem"
)

// ruleCloudProblems allows the problems of hosts, of servers and of all projects.
var ruleCloudProblems = httpapi.Admin("kilonova:problems:cloud")

// problemsQuery has "stale", because clients that are to work during an outage send it with each request.
var problemsQuery = onlyParameter(`"project": {"type": "string", "minLength": 1},
	"stale": {"type": "string", "enum": ["true", "false", ""]}`)

func (s *service) listProblems(r *httpapi.Request) (any, error) {
	project, _, err := requestedProject(r)
	if err != nil {
		return nil, err
	}
	cloud := !r.Query().Has("project") && r.Caller.Can(ruleCloudProblems, r.Caller.Own())
	if !cloud && project == "" { // an empty list would say that all is well
		return nil, r.Authorize(ruleCloudProblems, r.Caller.Own())
	}
	return s.opts.Problems.List(r.Context(), problem.Query{Cloud: cloud, Project: project, Own: r.Caller.ProjectID})
}
