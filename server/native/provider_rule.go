package native

import (
	"cmp"
	"net/http"
	"net/netip"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/network"
)

func (s *service) providerRuleRoutes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Path: "/provider-rules", Rule: httpapi.Admin("kilonova:provider_rules:list"),
			Query: noQuery, Handler: listProviderRules,
			Doc: doc("listProviderRules", "List the provider rules", listOf[api.ProviderRule]("provider_rules"))},
		{Method: http.MethodPut, Path: "/provider-rules/{name}", Rule: httpapi.Admin("kilonova:provider_rules:put"),
			Body: providerRuleSchema, Handler: s.putProviderRule,
			Doc: doc("putProviderRule", "Create or replace a provider rule", api.ProviderRule{})},
		{Method: http.MethodDelete, Path: "/provider-rules/{name}", Status: http.StatusNoContent,
			Rule: httpapi.Admin("kilonova:provider_rules:delete"), Handler: deleteProviderRule,
			Doc: doc("deleteProviderRule", "Remove a provider rule", nil)},
	}
}

var providerRuleSchema = schema.Must(`{"type": "object", "additionalProperties": false, "required": ["direction"],
	"properties": {"name": {"type": "string"}, "description": {"type": "string", "maxLength": 255},
	"direction": {"enum": ["egress", "ingress"]}, "protocol": {"type": "string", "maxLength": 40},
	"port_min": {"type": "integer", "minimum": 0, "maximum": 65535},
	"port_max": {"type": "integer", "minimum": 0, "maximum": 65535}, "remote": {"type": "string", "maxLength": 64}}}`)

var providerRuleName = lazyregexp.New(`^[a-zA-Z0-9][a-zA-Z0-9._-]{0,62}$`)

func viewProviderRule(v *networks.ProviderRule) api.ProviderRule {
	out := api.ProviderRule{Name: v.Name, Description: v.Description, Direction: "ingress", Protocol: v.Protocol,
		PortMin: v.Ports.First, PortMax: v.Ports.Last}
	if v.Egress {
		out.Direction = "egress"
	}
	if v.Remote.IsValid() {
		out.Remote = v.Remote.String()
	}
	return out
}

func listProviderRules(r *httpapi.Request) (any, error) {
	st, err := r.Core.Read(r.Context())
	if err != nil {
		return nil, err
	}
	out := []api.ProviderRule{}
	for v := range networks.ProviderRules(st) {
		out = append(out, viewProviderRule(v))
	}
	return map[string]any{"provider_rules": out}, nil
}

func (s *service) putProviderRule(r *httpapi.Request) (any, error) {
	if s.opts.ExternalNetworks {
		return nil, httpapi.Statusf(http.StatusConflict, "provider rules need the cluster's own Network service, "+
			"and this cluster uses an external Neutron")
	}
	name := r.Vars["name"]
	in := api.ProviderRule{Name: name}
	if err := body.Unmarshal(r.Body, &in); err != nil || in.Name != name {
		return nil, httpapi.BadRequest("invalid body (want a provider rule with the name in the path)")
	}
	if !providerRuleName.MatchString(name) {
		return nil, httpapi.BadRequest("invalid name %q (want up to 63 letters, digits, dots and dashes)", name)
	}
	remote, err := netip.ParsePrefix(in.Remote)
	if err != nil && in.Remote != "" {
		return nil, httpapi.BadRequest("invalid remote %q (want a prefix, for example 203.0.113.0/24)", in.Remote)
	}
	v, err := network.PutProviderRule(r.Context(), r.Core, networks.ProviderRule{Name: name,
		Description: in.Description, Drop: networks.Drop{Egress: in.Direction == "egress", Protocol: in.Protocol,
			Ports: networks.PortRange{First: in.PortMin, Last: cmp.Or(in.PortMax, in.PortMin)}, Remote: remote}})
	if err != nil {
		return nil, err
	}
	return viewProviderRule(v), nil
}

func deleteProviderRule(r *httpapi.Request) (any, error) {
	_, err := networks.ProviderRuleDelete.Propose(r.Context(), r.Core,
		&networks.ProviderRuleDeleteRequest{Name: r.Vars["name"]})
	return nil, err
}
