package api

import (
	"net/http"
	"regexp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func (s *service) domainRoutes() []httpapi.Route {
	const list, one = "/domains", "/domains/{id}"
	return []httpapi.Route{
		get(list, policy.DefineForTarget("identity:list_domains", identity.AdminOrReader+" or (role:reader and "+
			"domain_id:%(target.domain.id)s)"), domainQuery, 0, s.listDomains),
		get(one, policy.DefineForTarget("identity:get_domain", identity.AdminOrReader+" or "+
			"token.domain.id:%(target.domain.id)s or "+
			"token.project.domain.id:%(target.domain.id)s"), nil, 0, s.showDomain),
		{Method: http.MethodPost, Path: list, Rule: identity.RuleCreateDomain, Body: domainNew,
			Status: http.StatusCreated, Handler: s.createDomain},
		{Method: http.MethodPatch, Path: one, Rule: identity.RuleUpdateDomain, Body: domainChange,
			Handler: s.updateDomain},
		{Method: http.MethodDelete, Path: one, Rule: identity.RuleDeleteDomain, Status: http.StatusNoContent,
			Handler: s.deleteDomain},
	}
}

func (s *service) listDomains(r *httpapi.Request) (any, error) {
	if err := r.Authorize(r.Route.Rule, domainTarget(r, "target.domain.id")); err != nil {
		return nil, err
	}
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	var out []resource.View
	for d := range identities.Domains(st) {
		if v := resource.ViewDomain(r, d); !outside(r, d.ID) && resource.Matches(r, v, "name", "enabled") {
			out = append(out, v)
		}
	}
	return page(r, "domains", out)
}

func (s *service) showDomain(r *httpapi.Request) (any, error) {
	return resource.Show(r, "domain", func(st state.Reader) (*identities.Domain, error) {
		d, target := identities.GetDomain(st, structs.DomainID(r.Vars["id"])), identity.NewTarget()
		if d != nil {
			target = identity.NewTarget("target.domain.id", string(d.ID))
		}
		if err := r.Authorize(r.Route.Rule, target); err != nil {
			return nil, err
		}
		if d == nil {
			return nil, identity.NotFound("domain", r.Vars["id"])
		}
		return d, nil
	}, resource.ViewDomain)
}

// hexID matches the ids that clients may choose for a domain.
var hexID = regexp.MustCompile(`^[0-9a-f]{32}$`)

func (s *service) createDomain(r *httpapi.Request) (any, error) {
	f, err := body(r, "domain")
	if err != nil {
		return nil, err
	}
	id := f.text("explicit_domain_id")
	if id != "" && !hexID.MatchString(id) {
		return nil, httpapi.BadRequest("Domain ID does not conform to required UUID format.")
	}
	delete(f, "explicit_domain_id") // it must not be kept as an unknown field
	d, err := s.identity.CreateDomain(r.Context(), r.Caller, structs.DomainID(id), func(d *identities.Domain) error {
		return applyDomain(d, f)
	})
	if err != nil {
		return nil, err
	}
	return map[string]any{"domain": resource.ViewDomain(r, d)}, nil
}

func (s *service) updateDomain(r *httpapi.Request) (any, error) {
	f, err := body(r, "domain")
	if err != nil {
		return nil, err
	}
	d, err := s.identity.UpdateDomain(r.Context(), r.Caller, structs.DomainID(r.Vars["id"]),
		identity.Change[*identities.Domain]{MakesMutable: f.makesMutable(),
			Apply: func(d *identities.Domain) error { return applyDomain(d, f) }})
	if err != nil {
		return nil, err
	}
	return map[string]any{"domain": resource.ViewDomain(r, d)}, nil
}

// applyDomain sets the values of a body in a domain.
func applyDomain(d *identities.Domain, f fields) error {
	if f.has("name") {
		d.Name = f.name("name")
	}
	d.Description = f.textOr("description", d.Description)
	if f.has("tags") {
		d.Tags = f.tags("tags")
	}
	d.Enabled, d.Immutable = f.flag("enabled", d.Enabled), f.immutable(d.Immutable)
	var err error
	d.Extra, err = resource.ExtraOf(d.Extra, f, "id", "name", "description", "enabled", "tags", "options", "domain_id",
		"parent_id", "is_domain")
	return err
}

func (s *service) deleteDomain(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteDomain(r.Context(), r.Caller, structs.DomainID(r.Vars["id"]))
}
