package api

import (
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/resource"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// trustKnown are the fields of a trust that are not kept as unknown ones.
var trustKnown = []string{"id", "trustor_user_id", "trustee_user_id", "impersonation", "project_id", "remaining_uses",
	"expires_at", "allow_redelegation", "redelegation_count",
	"redelegated_trust_id", "roles", "roles_links", "deleted_at"}

const ofTrustee = "user_id:%(target.trust.trustee_user_id)s"

// The rules for lists of the trusts of one user.
var (
	ruleTrustsOfTrustor = policy.Define("identity:list_trusts_for_trustor",
		identity.AdminOrReader+" or "+identity.OfTrustor)
	ruleTrustsOfTrustee = policy.Define("identity:list_trusts_for_trustee", identity.AdminOrReader+" or "+ofTrustee)
)

func (s *service) trustRoutes() []httpapi.Route {
	const list, one = "/OS-TRUST/trusts", "/OS-TRUST/trusts/{id}"
	reader := func(name string) *policy.Rule {
		return policy.DefineForTarget("identity:"+name, identity.AdminOrReader+" or "+identity.OfTrustor+" or "+
			ofTrustee)
	}
	return []httpapi.Route{
		get(list, policy.DefineForTarget("identity:list_trusts", identity.AdminOrReader), nil, 0, listTrusts),
		get(one, reader("get_trust"), nil, 0, s.showTrust),
		get(one+"/roles", reader("list_roles_for_trust"), nil, 0, s.listTrustRoles),
		get(one+"/roles/{role}", reader("get_role_for_trust"), nil, 0, s.showTrustRole),
		{Method: http.MethodPost, Path: list, Rule: identity.RuleCreateTrust, Body: trustCreate,
			Status: http.StatusCreated, Handler: s.createTrust},
		{Method: http.MethodDelete, Path: one, Rule: identity.RuleDeleteTrust, Status: http.StatusNoContent,
			Handler: s.deleteTrust},
	}
}

func viewTrust(r *httpapi.Request, t *identities.Trust) resource.View {
	v := resource.NewView(t.Extra)
	v["id"], v["trustor_user_id"], v["trustee_user_id"], v["impersonation"] = t.ID, string(t.TrustorID),
		string(t.TrusteeID), t.Impersonation
	v["project_id"], v["remaining_uses"], v["redelegation_count"],
		v["deleted_at"] = resource.OrNull(string(t.ProjectID)), t.RemainingUses, t.Redelegations, nil
	v["redelegated_trust_id"], v["expires_at"] = resource.OrNull(t.RedelegatedID), nil
	if !t.ExpiresAt.IsZero() {
		v["expires_at"] = resource.Time(t.ExpiresAt)
	}
	return v.Link(r, "OS-TRUST", "trusts", t.ID)
}

func rolesLinks(r *httpapi.Request, t *identities.Trust) map[string]any {
	return map[string]any{"self": r.Self("OS-TRUST", "trusts", t.ID, "roles"), "next": nil, "previous": nil}
}

func viewRoles(r *httpapi.Request, st state.Reader, t *identities.Trust) []resource.View {
	out := []resource.View{}
	for _, id := range t.RoleIDs {
		if x := identities.GetRole(st, id); x != nil {
			out = append(out, resource.ViewRole(r, x))
		}
	}
	return out
}

func viewTrustWithRoles(r *httpapi.Request, st state.Reader, t *identities.Trust) any {
	v := viewTrust(r, t)
	v["roles"], v["roles_links"] = viewRoles(r, st, t), rolesLinks(r, t)
	return map[string]any{"trust": v}
}

// listTrusts lists the trusts of a trustor or a trustee, or all.
func listTrusts(r *httpapi.Request) (any, error) {
	q := r.Query()
	trustor, trustee := structs.UserID(q.Get("trustor_user_id")), structs.UserID(q.Get("trustee_user_id"))
	var err error
	switch {
	case trustor != "":
		err = r.Authorize(r.Caller.RequireInstead(ruleTrustsOfTrustor), identity.TrustTarget(trustor, ""))
	case trustee != "":
		err = r.Authorize(r.Caller.RequireInstead(ruleTrustsOfTrustee), identity.TrustTarget("", trustee))
	default:
		err = r.Authorize(r.Route.Rule, policy.Target{})
	}
	if err == nil {
		err = identity.CheckTrustAccess(r.Caller)
	}
	if err != nil {
		return nil, err
	}
	st, err := resource.Read(r)
	if err != nil {
		return nil, err
	}
	out := []resource.View{}
	for t := range identities.Trusts(st) {
		if (trustor == "" || t.TrustorID == trustor) && (trustee == "" || t.TrusteeID == trustee) {
			out = append(out, viewTrust(r, t))
		}
	}
	return resource.Collection(r, "trusts", out), nil
}

// findTrust returns the newest state and the trust of the path.
func (s *service) findTrust(r *httpapi.Request) (state.Reader, *identities.Trust, error) {
	return find(r, func(r *httpapi.Request, st state.Reader) (*identities.Trust, error) {
		return s.identity.FindTrust(st, r.Caller, r.Route.Rule, r.Vars["id"])
	})
}

func (s *service) showTrust(r *httpapi.Request) (any, error) {
	st, t, err := s.findTrust(r)
	if err != nil {
		return nil, err
	}
	return viewTrustWithRoles(r, st, t), nil
}

func (s *service) deleteTrust(r *httpapi.Request) (any, error) {
	return nil, s.identity.DeleteTrust(r.Context(), r.Caller, r.Vars["id"])
}

func (s *service) listTrustRoles(r *httpapi.Request) (any, error) {
	st, t, err := s.findTrust(r)
	if err != nil {
		return nil, err
	}
	return map[string]any{"roles": viewRoles(r, st, t), "links": rolesLinks(r, t)}, nil
}

func (s *service) showTrustRole(r *httpapi.Request) (any, error) {
	st, t, err := s.findTrust(r)
	if err != nil {
		return nil, err
	}
	id := structs.RoleID(r.Vars["role"])
	x := identities.GetRole(st, id)
	if x == nil || !slices.Contains(t.RoleIDs, id) {
		return nil, identity.NotFound("role", id)
	}
	return map[string]any{"role": resource.ViewRole(r, x)}, nil
}

// trustRequest is a trust in the body of a request.
type trustRequest struct {
	TrustorID         structs.UserID     `json:"trustor_user_id"`
	TrusteeID         structs.UserID     `json:"trustee_user_id"`
	ProjectID         structs.ProjectID  `json:"project_id"`
	Impersonation     bool               `json:"impersonation"`
	RemainingUses     *int               `json:"remaining_uses"`
	ExpiresAt         *string            `json:"expires_at"`
	AllowRedelegation bool               `json:"allow_redelegation"`
	Redelegations     *int               `json:"redelegation_count"`
	Roles             []identity.RoleRef `json:"roles"`
}

func (s *service) createTrust(r *httpapi.Request) (any, error) {
	var in trustRequest
	f, err := body(r, "trust")
	if err != nil {
		return nil, err
	}
	if err := resource.Decode(r, "trust", &in); err != nil {
		return nil, err
	}
	values := &identity.NewTrust{TrustorID: in.TrustorID, TrusteeID: in.TrusteeID, ProjectID: in.ProjectID,
		Roles: in.Roles, Impersonation: in.Impersonation, RemainingUses: in.RemainingUses,
		AllowRedelegation: in.AllowRedelegation, Redelegations: in.Redelegations}
	if values.ExpiresAt, err = parseExpiry(in.ExpiresAt); err != nil {
		return nil, err
	}
	if values.Extra, err = resource.ExtraOf(nil, f, trustKnown...); err != nil {
		return nil, err
	}
	st, err := resource.Read(r) // for the names of the roles
	if err != nil {
		return nil, err
	}
	t, err := s.identity.CreateTrust(r.Context(), r.Caller, values)
	if err != nil {
		return nil, err
	}
	return viewTrustWithRoles(r, st, t), nil
}
