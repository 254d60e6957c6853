package api

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
)

const groupPolicy = "os_compute_api:os-server-groups:"

func (s *service) serverGroupRoutes() []httpapi.Route {
	const all, one = "/os-server-groups", "/os-server-groups/{id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Path: all, Rule: httpapi.ReaderOrAdmin(groupPolicy + "index"), Query: groupListQuery,
			Handler: s.listServerGroups},
		{Method: http.MethodPost, Path: all, Rule: compute.RuleCreateServerGroup, Body: groupCreateSchema,
			Handler: s.createServerGroup},
		{Method: http.MethodGet, Path: one, Rule: compute.RuleShowServerGroup, Query: request.NoQuery,
			Handler: s.showServerGroup},
		{Method: http.MethodDelete, Path: one, Rule: compute.RuleDeleteServerGroup, Status: http.StatusNoContent,
			Handler: s.deleteServerGroup},
	}
}

var (
	groupListQuery = request.Schema(
		`{"type": "object", "x-closed-from": 75, "properties": {"all_projects": @text, "limit": @limit, "offset": @limit}}`)

	groupCreateSchema = request.Schema(
		`{"type": "object", "additionalProperties": false, "required": ["server_group"], "properties": {
		"server_group": {"type": "object", "additionalProperties": false, "required": ["name"],
			"x-required": {"policies": {"max": 63}, "policy": {"min": 64}}, "properties": {
			"name": @name,
			"policies": {"x-max": 63, "type": "array", "minItems": 1, "maxItems": 1, "uniqueItems": true, "items": {"type": "string", "x-when": [
				{"max": 14, "schema": {"enum": ["affinity", "anti-affinity"]}},
				{"min": 15, "schema": {"enum": ["affinity", "anti-affinity", "soft-affinity", "soft-anti-affinity"]}}]}},
			"policy": {"x-min": 64, "type": "string", "enum": ["affinity", "anti-affinity", "soft-affinity", "soft-anti-affinity"]},
			"rules": {"x-min": 64, "type": "object", "additionalProperties": false, "properties": {"max_server_per_host": @count}}}}}}`)
)

// groupView returns a server group as the microversion shows it: with its project and user from
// 2.13 on, and with policy and rules instead of policies from 2.64 on.
func groupView(r *httpapi.Request, rd state.Reader, g *instances.ServerGroup) map[string]any {
	members := []structs.InstanceID{}
	for i := range instances.GroupMembers(rd, g.ID) {
		members = append(members, i.ID)
	}
	v := map[string]any{"id": g.ID, "name": g.Name, "members": members}
	if r.Version >= 64 {
		rules := map[string]int64{}
		if g.MaxPerHost > 0 {
			rules["max_server_per_host"] = g.MaxPerHost
		}
		v["policy"], v["rules"] = g.Policy, rules
	} else {
		v["policies"], v["metadata"] = []instances.ServerGroupPolicy{g.Policy}, struct{}{}
	}
	if r.Version >= 13 {
		v["project_id"], v["user_id"] = g.ProjectID, g.UserID
	}
	return v
}

// listServerGroups lists the groups of the caller's project. With all_projects, administrators get
// those of all projects; the parameter is ignored for other users.
func (s *service) listServerGroups(r *httpapi.Request) (any, error) {
	p, err := r.Page()
	if err != nil {
		return nil, err
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	var found []*instances.ServerGroup
	if r.Query().Has("all_projects") && r.Can(ruleAllGroups, r.Caller.Own()) {
		found = slices.SortedFunc(instances.AllServerGroups(rd), func(a, b *instances.ServerGroup) int {
			return cmp.Compare(a.Num, b.Num)
		})
	} else {
		found = slices.Collect(instances.ServerGroups(rd, r.Token.ProjectID))
	}
	list := []map[string]any{}
	for _, g := range httpapi.Slice(r, found, p) {
		list = append(list, groupView(r, rd, g))
	}
	return map[string]any{"server_groups": list}, nil
}

func (s *service) showServerGroup(r *httpapi.Request) (any, error) {
	rd, g, err := s.ServerGroup(r.Context(), r.Caller, compute.RuleShowServerGroup, groupID(r))
	if err != nil {
		return nil, err
	}
	return map[string]any{"server_group": groupView(r, rd, g)}, nil
}

func groupID(r *httpapi.Request) structs.ServerGroupID { return structs.ServerGroupID(r.Vars["id"]) }

func (s *service) deleteServerGroup(r *httpapi.Request) (any, error) {
	return nil, s.DeleteServerGroup(r.Context(), r.Caller, groupID(r))
}

type groupCreateBody struct {
	Group struct {
		Name     string                        `json:"name"`
		Policies []instances.ServerGroupPolicy `json:"policies"`
		Policy   instances.ServerGroupPolicy   `json:"policy"`
		Rules    struct {
			MaxPerHost body.FlexInt `json:"max_server_per_host"`
		} `json:"rules"`
	} `json:"server_group"`
}

func (s *service) createServerGroup(r *httpapi.Request) (any, error) {
	body, err := body.Decode[groupCreateBody](r)
	if err != nil {
		return nil, err
	}
	in := &body.Group
	spec := compute.ServerGroupSpec{Name: in.Name, Policy: in.Policy, MaxPerHost: int64(in.Rules.MaxPerHost)}
	if len(in.Policies) > 0 {
		spec.Policy = in.Policies[0]
	}
	created, err := s.CreateServerGroup(r.Context(), r.Caller, spec)
	if err != nil {
		return nil, err
	}
	rd, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	return map[string]any{"server_group": groupView(r, rd, created)}, nil
}

// appendServerGroups appends a list with the server group of an instance. The list is empty if the
// instance has no group, or if the group has been deleted.
func (w *viewer) appendServerGroups(b []byte, i *instances.Instance) []byte {
	b = body.AppendField(b, "server_groups")
	if i.ServerGroupID == "" || instances.GetServerGroup(w.rd, i.ServerGroupID) == nil {
		return append(b, "[]"...)
	}
	return body.AppendStrings(b, []string{string(i.ServerGroupID)})
}
