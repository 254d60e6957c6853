package legacy

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api/request"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/network"
)

var ruleDefaultRules = httpapi.Admin("os_compute_api:os-security-group-default-rules")

var defaultRuleSchema = request.Schema(`{"type": "object", "required": ["security_group_default_rule"], "properties": {
	"security_group_default_rule": {"type": "object", "additionalProperties": false, "properties": {
		"to_port": @any, "from_port": @any, "ip_protocol": @any, "cidr": @any}}}}`)

func init() {
	revivals = append(revivals, func(s *service) []httpapi.Route {
		const path = "/os-security-group-default-rules"
		return []httpapi.Route{
			{Method: http.MethodGet, Path: path, Rule: ruleDefaultRules, Query: anyQuery,
				Handler: s.withNetworks(listDefaultRules)},
			{Method: http.MethodGet, Path: path + "/{id}", Rule: ruleDefaultRules, Query: anyQuery,
				Handler: s.withNetworks(showDefaultRule)},
			{Method: http.MethodPost, Path: path, Rule: ruleDefaultRules, Body: defaultRuleSchema,
				Handler: s.withNetworks(createDefaultRule)},
			{Method: http.MethodDelete, Path: path + "/{id}", Rule: ruleDefaultRules, Status: http.StatusNoContent,
				Handler: s.withNetworks(deleteDefaultRule)},
		}
	})
}

func defaultRuleView(rule *compute.SecurityGroupRule) map[string]any {
	v := securityGroupRuleView(rule)
	delete(v, "parent_group_id")
	delete(v, "group")
	return v
}

func listDefaultRules(r *httpapi.Request, n *network.Service) (any, error) {
	found, err := compute.DefaultRules(r.Context(), r.Caller, n)
	all := []any{}
	for i := range found {
		all = append(all, defaultRuleView(&found[i]))
	}
	return map[string]any{"security_group_default_rules": all}, err
}

func showDefaultRule(r *httpapi.Request, n *network.Service) (any, error) {
	found, err := compute.DefaultRules(r.Context(), r.Caller, n)
	if err != nil {
		return nil, err
	}
	for i := range found {
		if found[i].ID == r.Vars["id"] {
			return map[string]any{"security_group_default_rule": defaultRuleView(&found[i])}, nil
		}
	}
	return nil, networks.DefaultRuleNotFound(structs.SecurityGroupRuleID(r.Vars["id"]))
}

func createDefaultRule(r *httpapi.Request, n *network.Service) (any, error) {
	b, err := body.Decode[struct {
		Rule ruleBody `json:"security_group_default_rule"`
	}](r)
	if err != nil {
		return nil, err
	}
	rule := &compute.SecurityGroupRule{Protocol: string(b.Rule.Protocol)}
	if rule.CIDR, err = parseCIDR(string(b.Rule.CIDR)); err != nil {
		return nil, err
	}
	if err := setPorts(rule, b.Rule.From, b.Rule.To); err != nil {
		return nil, err
	}
	err = compute.CreateDefaultRule(r.Context(), r.Caller, n, rule)
	return map[string]any{"security_group_default_rule": defaultRuleView(rule)}, err
}

func deleteDefaultRule(r *httpapi.Request, n *network.Service) (any, error) {
	if _, err := showDefaultRule(r, n); err != nil {
		return nil, err
	}
	return nil, n.DefaultRules.Delete(r.Context(), r.Caller, structs.SecurityGroupRuleID(r.Vars["id"]), nil)
}
