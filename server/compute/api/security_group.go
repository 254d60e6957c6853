package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/legacy"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) securityGroupRoutes() []httpapi.Route {
	const prefix = "os_compute_api:os-security-groups:"
	route := func(key, verb string, change groupChange) httpapi.Route {
		// The body may have other keys; Nova ignores them.
		body := request.Schema(`{"type": "object", "required": ["` + key + `"], "properties": {"` + key +
			`": {"type": "object", "additionalProperties": false,
			"required": ["name"], "properties": {"name": {"type": "string", "minLength": 1}}}}}`)
		return httpapi.Route{Method: http.MethodPost, Path: "/servers/{id}/action", Action: key,
			Rule: httpapi.MemberOrAdmin(prefix + verb), Body: body,
			Status: http.StatusAccepted, Handler: s.changeGroup(key, change)}
	}
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/servers/{server_id}/os-security-groups",
			Rule: httpapi.ReaderOrAdmin(prefix + "list"), Query: request.NoQuery, Handler: s.listSecurityGroups},
		route("addSecurityGroup", "add", s.Interfaces.AddSecurityGroup),
		route("removeSecurityGroup", "remove", s.Interfaces.RemoveSecurityGroup),
	}
}

func (s *service) listSecurityGroups(r *httpapi.Request) (any, error) {
	_, ins, err := s.instance(r)
	if err != nil {
		return nil, err
	}
	found, err := s.Interfaces.InstanceSecurityGroups(r.Context(), r.Caller, ins)
	if err != nil {
		return nil, err
	}
	found = slices.Clone(found)
	slices.SortStableFunc(found, func(a, b compute.SecurityGroup) int {
		return cmp.Or(cmp.Compare(a.ProjectID, b.ProjectID), cmp.Compare(a.Name, b.Name))
	})
	list := make([]map[string]any, len(found))
	for i := range found {
		list[i] = legacy.SecurityGroupView(&found[i])
	}
	return map[string]any{"security_groups": list}, nil
}

// groupChange adds a security group to the ports of an instance, or removes it. It does not depend
// on the instance's lock or state.
type groupChange func(ctx context.Context, caller policy.Caller, ins *instances.Instance, group string) error

func (s *service) changeGroup(key string, change groupChange) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		in, err := body.Decode[map[string]securityGroup](r)
		if err != nil {
			return nil, err
		}
		group := (*in)[key]
		_, ins, err := s.instance(r)
		if err != nil {
			return nil, err
		}
		if strings.TrimSpace(group.Name) == "" {
			return nil, httpapi.BadRequest("Security group name cannot be empty")
		}
		return nil, change(r.Context(), r.Caller, ins, group.Name)
	}
}
