package api_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func TestAdministratorOfADomainStaysInIt(t *testing.T) {
	t.Parallel()
	w := newDomainsCloud(t, identity.Options{})
	admin, service := string(w.Role("admin")), string(w.Role("service"))
	w.Want(204, "PUT", "/domains/"+d1+"/users/"+u1+"/roles/"+admin, w.AdminToken(), "")
	own := w.Token(u1, token.Scope{Domain: d1})
	for _, r := range [][3]string{
		{"PUT", "/system/users/" + u1 + "/roles/" + admin},
		{"PUT", "/projects/" + p1 + "/users/" + u1 + "/roles/" + admin},
		{"PUT", "/projects/" + p1 + "/users/" + u1 + "/roles/" + service},
		{"PUT", "/OS-INHERIT/domains/" + d1 + "/users/" + u1 + "/roles/" + admin + "/inherited_to_projects"},
		{"PUT", "/projects/" + p2 + "/users/" + u1 + "/roles/" + string(w.Role("member"))},
		{"PATCH", "/users/" + u2, `{"user": {"password": "taken"}}`},
		{"POST", "/credentials", `{"credential": {"type": "totp", "blob": "AAAA", "user_id": "` + u2 + `"}}`},
		{"POST", "/projects", `{"project": {"name": "d3", "is_domain": true}}`},
		{"POST", "/roles", `{"role": {"name": "r"}}`},
		{"GET", "/services"},
	} {
		w.Want(403, r[0], r[1], own, r[2])
	}
	w.Want(201, "POST", "/users", own, `{"user": {"name": "new", "domain_id": "`+d1+`"}}`)
	custom := w.Make("roles", "role", `{"name": "auditor"}`)
	w.Want(204, "PUT", "/projects/"+p1+"/users/"+u1+"/roles/"+custom, own, "")
	w.Want(201, "PUT", "/roles/"+custom+"/implies/"+service, w.AdminToken(), "")
	w.Want(403, "PUT", "/domains/"+d1+"/users/"+u1+"/roles/"+custom, own, "")
}

func TestScopeTypesHoldWhateverTheCheck(t *testing.T) {
	t.Parallel()
	caller := policy.Caller{Authenticated: true, UserID: u1, DomainID: d1}
	require.True(t, caller.Can(policy.Fixed("identity:list_regions", policy.Anybody), caller.Own()))
	require.False(t, caller.Can(policy.Fixed("identity:create_region", policy.Anybody), caller.Own()))
	caller.DomainID, caller.System = "", true
	require.True(t, caller.Can(policy.Fixed("identity:create_region", policy.Anybody), caller.Own()))
	require.False(t, caller.Can(policy.Fixed("identity:create_trust", policy.Anybody), caller.Own()))
}

func TestManagerTakesOverNoPrivilegedUser(t *testing.T) {
	t.Parallel()
	for name, privilege := range map[string]func(w *domainsCloud, group string){
		"administrator of a project": func(w *domainsCloud, _ string) {
			w.Upsert(&identities.IdentityUpsertRequest{Grants: []identities.Grant{
				{UserID: u1, ProjectID: p1, RoleID: w.Role("admin")}}})
			w.Want(403, "PATCH", "/projects/"+p1, w.callers["manager of d1"], `{"project": {"enabled": false}}`)
			w.Want(403, "DELETE", "/projects/"+p1, w.callers["manager of d1"], "")
		},
		"reader of the system": func(w *domainsCloud, _ string) {
			w.Want(204, "PUT", "/system/users/"+u1+"/roles/"+string(w.Role("reader")), w.AdminToken(), "")
		},
		"member in another domain through a group": func(w *domainsCloud, group string) {
			w.Want(204, "PUT", "/projects/"+p2+"/groups/"+group+"/roles/"+string(w.Role("member")), w.AdminToken(), "")
			self := w.Make("users", "user", `{"name": "self", "domain_id": "`+d1+`"}`)
			w.Want(403, "PUT", "/groups/"+group+"/users/"+self, w.callers["manager of d1"], "")
			w.Want(403, "DELETE", "/groups/"+group+"/users/"+u1, w.callers["manager of d1"], "")
			w.Want(403, "DELETE", "/groups/"+group, w.callers["manager of d1"], "")
		},
		"trustee of a user of another domain": func(w *domainsCloud, _ string) {
			w.Want(201, "POST", "/OS-TRUST/trusts", w.callers["member of p2"], `{"trust": {"trustor_user_id": "`+u2+
				`", "trustee_user_id": "`+u1+`", "project_id": "`+p2+`", "impersonation": true, "roles": [{"name": "member"}]}}`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newDomainsCloud(t, identity.Options{})
			manager, group := w.callers["manager of d1"], w.Make("groups", "group", `{"name": "g", "domain_id": "`+d1+`"}`)
			w.Want(204, "PUT", "/groups/"+group+"/users/"+u1, manager, "")
			w.Want(200, "PATCH", "/users/"+u1, manager, `{"user": {"description": "ordinary"}}`)
			privilege(w, group)
			a := w.Want(403, "PATCH", "/users/"+u1, manager, `{"user": {"password": "taken"}}`)
			require.Contains(t, a.Body, "identity:change_privileged")
			w.Want(403, "DELETE", "/users/"+u1, manager, "")
		})
	}
}

func TestExchangeOfScopedTokens(t *testing.T) {
	t.Parallel()
	for _, forbid := range []bool{false, true} {
		w := newDomainsCloud(t, identity.Options{ForbidRescoping: forbid})
		exchange := func(text string) int {
			return w.Do("POST", "/auth/tokens", "", `{"auth": {"identity": {"methods": ["token"], "token": {"id": "`+
				text+`"}}, "scope": `+projectScope(p1)+`}}`).Status
		}
		signed, err := w.Auth.Issue(u1, p1, time.Hour, "ec2credential")
		require.NoError(t, err)
		require.Equal(t, 403, exchange(signed))
		require.Equal(t, 201, exchange(w.callers["unscoped u1"]))
		require.Equal(t, map[bool]int{false: 201, true: 403}[forbid], exchange(w.callers["member of p1"]))
	}
}

func TestRecheckIgnoresOnlyTheExpiry(t *testing.T) {
	t.Parallel()
	w := newDomainsCloud(t, identity.Options{})
	verified, err := w.Auth.Verify(w.callers["member of p1"])
	require.NoError(t, err)
	w.Pass(1000 * time.Hour)
	now, err := w.Auth.Recheck(verified)
	require.NoError(t, err)
	require.Equal(t, verified.Roles, now.Roles)
	w.Want(200, "PATCH", "/users/"+u1, w.AdminToken(), `{"user": {"password": "another"}}`)
	_, err = w.Auth.Recheck(verified)
	require.Error(t, err)
}

func TestTokenOfAJobStaysInItsProject(t *testing.T) {
	t.Parallel()
	w := newDomainsCloud(t, identity.Options{})
	admin, err := w.Auth.Verify(w.AdminToken())
	require.NoError(t, err)
	confined := *admin
	confined.Confined = true
	text, err := w.Auth.Renew(&confined, time.Minute)
	require.NoError(t, err)
	verified, err := w.Auth.Verify(text)
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"manager", "member", "reader"}, verified.Roles)
	w.Want(403, "POST", "/auth/tokens", "", `{"auth": {"identity": {"methods": ["token"], "token": {"id": "`+text+`"}}}}`)
	w.Want(403, "GET", "/users/"+string(admin.UserID)+"/credentials/OS-EC2", text, "")
}
