package api

import (
	"encoding/json"
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) configRoutes() []httpapi.Route {
	const whole, group, option = "/domains/{id}/config", "/domains/{id}/config/{group}",
		"/domains/{id}/config/{group}/{option}"
	defaults := policy.Define("identity:get_domain_config_default", identity.AdminOrReader)
	open := httpapi.Authenticated("identity:get_security_compliance_domain_config")
	out := []httpapi.Route{
		get("/domains/config/default", defaults, nil, 0, s.defaultConfig),
		get("/domains/config/{group}/default", defaults, nil, 0, s.defaultConfig),
		get("/domains/config/{group}/{option}/default", defaults, nil, 0, s.defaultConfig),
		get(whole+"/security_compliance", open, nil, 0, s.passwordConfig),
		get(whole+"/security_compliance/{option}", open, nil, 0, s.passwordConfig),
	}
	for _, path := range []string{whole, group, option} {
		out = append(out, get(path, identity.RuleGetDomainConfig, nil, 0, s.showConfig),
			httpapi.Route{Method: http.MethodPatch, Path: path, Rule: identity.RuleUpdateDomainConfig, Body: configBody,
				Handler: s.updateConfig},
			httpapi.Route{Method: http.MethodDelete, Path: path, Rule: identity.RuleDeleteDomainConfig,
				Status: http.StatusNoContent, Handler: s.deleteConfig})
	}
	return append(out, httpapi.Route{Method: http.MethodPut, Path: whole, Rule: identity.RuleCreateDomainConfig,
		Body: configBody, Status: http.StatusCreated, Handler: s.setConfig})
}

func configPath(r *httpapi.Request) identity.ConfigPath {
	return identity.ConfigPath{Domain: structs.DomainID(r.Vars["id"]), Group: r.Vars["group"], Option: r.Vars["option"]}
}

func (s *service) showConfig(r *httpapi.Request) (any, error) {
	p := configPath(r)
	config, err := s.identity.DomainConfig(r.Context(), r.Caller, p)
	if p.Option != "" {
		return map[string]any{"config": config[p.Group]}, err
	}
	return map[string]any{"config": config}, err
}

// setConfig answers 201 for a domain's first configuration, and 200 if it replaces one.
func (s *service) setConfig(r *httpapi.Request) (any, error) {
	groups, err := resource.Body(r, "config")
	if err != nil {
		return nil, err
	}
	config, created, err := s.identity.SetDomainConfig(r.Context(), r.Caller, configPath(r).Domain, groups)
	if err != nil || created {
		return map[string]any{"config": config}, err
	}
	return httpapi.Reply{Status: http.StatusOK, Body: map[string]any{"config": config}}, nil
}

func (s *service) updateConfig(r *httpapi.Request) (any, error) {
	groups, err := resource.Body(r, "config")
	if err != nil {
		return nil, err
	}
	p := configPath(r)
	if p.Option != "" { // the body has the option without its group
		options, err := json.Marshal(groups)
		if err != nil {
			return nil, err
		}
		groups = map[string]json.RawMessage{p.Group: options}
	}
	config, err := s.identity.UpdateDomainConfig(r.Context(), r.Caller, p, groups)
	return map[string]any{"config": config}, err
}

func (s *service) deleteConfig(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteDomainConfig(r.Context(), r.Caller, configPath(r))
}

// passwordConfig returns the rules for passwords. Every user may read them.
func (s *service) passwordConfig(r *httpapi.Request) (any, error) {
	if r.Vars["id"] != string(identity.DefaultDomain) {
		return nil, identity.InvalidConfig("Reading security compliance information for any domain other than the " +
			"default domain is not allowed or supported.")
	}
	all := map[string]any{"password_regex": resource.OrNull(s.identity.Security.PasswordRegex),
		"password_regex_description": resource.OrNull(s.identity.Security.PasswordRegexWords)}
	option := r.Vars["option"]
	if option == "" {
		return map[string]any{"config": map[string]any{"security_compliance": all}}, nil
	}
	v, present := all[option]
	if !present {
		return nil, identity.InvalidConfig("Reading security compliance values other than password_regex and " +
			"password_regex_description is not allowed.")
	}
	return map[string]any{"config": map[string]any{option: v}}, nil
}

// defaultConfig returns the defaults of a domain's configuration. There is no LDAP, so all of its
// options are null.
func (s *service) defaultConfig(r *httpapi.Request) (any, error) {
	group, option := r.Vars["group"], r.Vars["option"]
	if err := identity.CheckConfigOption(group, option); err != nil {
		return nil, err
	}
	if identity.SensitiveOption(group, option) {
		return nil, identity.InvalidConfig("Reading the default for option %s in group %s is not supported", option,
			group)
	}
	value := func(group, option string) any {
		if group == "identity" && option == "driver" {
			return "sql" // Keystone's driver for users in its own database
		}
		return nil
	}
	if option != "" {
		return map[string]any{"config": map[string]any{option: value(group, option)}}, nil
	}
	all := map[string]map[string]any{}
	for g, options := range identity.ConfigOptions {
		if group != "" && group != g {
			continue
		}
		all[g] = map[string]any{}
		for _, o := range options {
			all[g][o] = value(g, o)
		}
	}
	return map[string]any{"config": all}, nil
}
