package command

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

// cloudWideNames are the roles that count in all projects, on whichever they are granted. The projects that
// exist for such users have the same names.
var cloudWideNames = []string{"admin", "service"}

// roleReach keeps a command from granting power over the whole cloud by a request that names one project.
type roleReach struct{ wholeCloud bool }

func (r *roleReach) register(set *flag.FlagSet) {
	set.BoolVar(&r.wholeCloud, "whole-cloud", false, "Grant admin or service on an ordinary project, although these "+
		"roles count in all projects")
}

// check refuses a cloud-wide role on an ordinary project without -whole-cloud.
func (r *roleReach) check(ctx context.Context, q *request, role, project record) error {
	ofTheCloud := project.text("domain_id") == "default" && slices.Contains(cloudWideNames, project.text("name"))
	if r.wholeCloud || ofTheCloud {
		return nil
	}
	roles, err := withImplied(ctx, q, reference{role.text("id"), role.text("name")})
	if err != nil {
		return err
	}
	for _, one := range roles {
		if slices.Contains(cloudWideNames, strings.ToLower(one.Name)) {
			return fmt.Errorf("the role %s gives power over the whole cloud, not only over the project %s: grant "+
				"the role manager instead, or add -whole-cloud", printable(role.text("name")),
				printable(project.text("name")))
		}
	}
	return nil
}

// withImplied returns a role and all that it implies, directly or through others.
func withImplied(ctx context.Context, q *request, role reference) ([]reference, error) {
	var answer struct {
		Rules []struct {
			Prior   reference   `json:"prior_role"`
			Implies []reference `json:"implies"`
		} `json:"role_inferences"`
	}
	// The manager of a domain cannot read the rules. The server does not let such a user grant these roles.
	err := q.in.call(ctx, http.MethodGet, "role_inferences", nil, &answer)
	if err != nil && !cloud.IsStatus(err, http.StatusForbidden) {
		return nil, err
	}
	roles := []reference{role}
	for i := 0; i < len(roles); i++ {
		for _, rule := range answer.Rules {
			for _, implied := range rule.Implies {
				if rule.Prior.ID == roles[i].ID && !slices.Contains(roles, implied) {
					roles = append(roles, implied)
				}
			}
		}
	}
	return roles, nil
}
