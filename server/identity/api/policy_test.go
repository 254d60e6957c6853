package api_test

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api"
)

func (w *domainsCloud) group(t *testing.T, g structs.GroupID, u structs.UserID, d structs.DomainID) {
	t.Helper()
	_, err := identities.GroupWrite.Propose(context.Background(), w.Core, &identities.GroupWriteRequest{
		Group: identities.Group{ID: g, Name: string(g), DomainID: d}})
	require.NoError(t, err)
	_, err = identities.MembershipWrite.Propose(context.Background(), w.Core, &identities.MembershipWriteRequest{
		Membership: identities.Membership{UserID: u, GroupID: g}})
	require.NoError(t, err)
}

// accessCases has a request for each rule. Administrators may send all of them, as may the callers
// in who. All other callers get 403, whether the object exists or not, and 401 without a token.
var accessCases = []struct {
	rule, method, path, body string
	status                   int
	missing                  string // the same path with an object that does not exist
	who                      string // may send the request, besides administrators
}{
	{"list_domains", "GET", "/domains", "", 200, "", "system reader, reader of d1, manager of d1, reader of d2, " +
		"manager of d2"},
	{"get_domain", "GET", "/domains/" + d1, "", 200, "/domains/none",
		"system reader, reader of d1, manager of d1, member of p1, project reader"},
	{"create_domain", "POST", "/domains", `{"domain": {"name": "NEW"}}`, 201, "", ""},
	{"update_domain", "PATCH", "/domains/" + d1, `{"domain": {"description": "x"}}`, 200, "/domains/none", ""},
	{"delete_domain", "DELETE", "/domains/" + d1, "", 403, "/domains/none", ""},
	{"get_domain_config", "GET", "/domains/" + d1 + "/config", "", 404, "/domains/none/config", "system reader"},
	{"get_domain_config", "GET", "/domains/" + d1 + "/config/ldap", "", 404, "", "system reader"},
	{"get_domain_config_default", "GET", "/domains/config/default", "", 200, "", "system reader"},
	{"create_domain_config", "PUT", "/domains/" + d1 + "/config", `{"config": {"identity": {"driver": "ldap"}}}`, 201,
		"/domains/none/config", ""},
	{"update_domain_config", "PATCH", "/domains/" + d1 + "/config", `{"config": {"identity": {"driver": "ldap"}}}`, 200,
		"/domains/none/config", ""},
	{"delete_domain_config", "DELETE", "/domains/" + d1 + "/config", "", 204, "/domains/none/config", ""},
	{"get_security_compliance_domain_config", "GET", "/domains/default/config/security_compliance", "", 200, "",
		"system reader, reader of d1, manager of d1, reader of d2, manager of d2, member of p1, member of p2, " +
			"project reader, unscoped u1"},

	{"list_projects", "GET", "/projects", "", 200, "",
		"system reader, reader of d1, manager of d1, reader of d2, manager of d2"},
	{"get_project", "GET", "/projects/" + p1, "", 200, "/projects/none",
		"system reader, reader of d1, manager of d1, member of p1, project reader"},
	{"get_project", "GET", "/projects/" + d1, "", 200, "", "system reader"},
	{"create_project", "POST", "/projects", `{"project": {"name": "NEW", "domain_id": "` + d1 + `"}}`, 201, "",
		"manager of d1"},
	{"create_project", "POST", "/projects", `{"project": {"name": "NEW", "is_domain": true}}`, 201, "", ""},
	{"update_project", "PATCH", "/projects/" + p1, `{"project": {"description": "x"}}`, 200, "/projects/none",
		"manager of d1"},
	{"update_project", "PATCH", "/projects/" + d1, `{"project": {"description": "x"}}`, 200, "", ""},
	{"delete_project", "DELETE", "/projects/NEWP", "", 204, "/projects/none", "manager of d1"},
	{"list_project_tags", "GET", "/projects/" + p1 + "/tags", "", 200, "/projects/none/tags",
		"system reader, reader of d1, manager of d1, member of p1, project reader"},
	{"get_project_tag", "GET", "/projects/" + p1 + "/tags/blue", "", 204, "/projects/" + p1 + "/tags/red!",
		"system reader, reader of d1, manager of d1, member of p1, project reader"},
	{"update_project_tags", "PUT", "/projects/" + p1 + "/tags", `{"tags": ["blue"]}`, 200, "/projects/none/tags",
		"manager of d1"},
	{"create_project_tag", "PUT", "/projects/" + p1 + "/tags/NEW", "", 201, "/projects/none/tags/x", "manager of d1"},
	{"delete_project_tag", "DELETE", "/projects/" + p1 + "/tags/blue", "", 204, "/projects/none/tags/x",
		"manager of d1"},
	{"delete_project_tags", "DELETE", "/projects/" + p1 + "/tags", "", 204, "/projects/none/tags", "manager of d1"},

	{"list_users", "GET", "/users", "", 200, "", "system reader, reader of d1, manager of d1, reader of d2, " +
		"manager of d2"},
	{"get_user", "GET", "/users/" + u1, "", 200, "/users/none",
		"system reader, reader of d1, manager of d1, member of p1, unscoped u1"},
	{"list_user_projects", "GET", "/users/" + u1 + "/projects", "", 200, "/users/none/projects",
		"system reader, reader of d1, manager of d1, member of p1, unscoped u1"},
	{"list_groups_for_user", "GET", "/users/" + u1 + "/groups", "", 200, "/users/none/groups",
		"system reader, reader of d1, manager of d1, member of p1, unscoped u1"},
	{"create_user", "POST", "/users", `{"user": {"name": "NEW", "domain_id": "` + d1 + `"}}`, 201, "", "manager of d1"},
	{"update_user", "PATCH", "/users/" + u1, `{"user": {"description": "x"}}`, 200, "/users/none", "manager of d1"},
	{"delete_user", "DELETE", "/users/NEWU", "", 204, "/users/none", "manager of d1"},

	{"list_groups", "GET", "/groups", "", 200, "", "system reader, reader of d1, manager of d1, reader of d2, " +
		"manager of d2"},
	{"get_group", "GET", "/groups/" + g1, "", 200, "/groups/none", "system reader, reader of d1, manager of d1"},
	{"create_group", "POST", "/groups", `{"group": {"name": "NEW", "domain_id": "` + d1 + `"}}`, 201, "",
		"manager of d1"},
	{"update_group", "PATCH", "/groups/" + g1, `{"group": {"description": "x"}}`, 200, "/groups/none", "manager of d1"},
	{"delete_group", "DELETE", "/groups/NEWG", "", 204, "/groups/none", "manager of d1"},
	{"list_users_in_group", "GET", "/groups/" + g1 + "/users", "", 200, "/groups/none/users",
		"system reader, reader of d1, manager of d1"},
	{"check_user_in_group", "GET", "/groups/" + g1 + "/users/" + u1, "", 204, "/groups/" + g1 + "/users/none",
		"system reader, reader of d1, manager of d1"},
	{"check_user_in_group", "GET", "/groups/" + g1 + "/users/" + u2, "", 404, "/groups/none/users/" + u1,
		"system reader"},
	{"add_user_to_group", "PUT", "/groups/" + g1 + "/users/" + u1, "", 204, "/groups/" + g1 + "/users/none",
		"manager of d1"},
	{"add_user_to_group", "PUT", "/groups/" + g1 + "/users/" + u2, "", 204, "/groups/none/users/" + u1, ""},
	{"remove_user_from_group", "DELETE", "/groups/" + g1 + "/users/" + u1, "", 204, "/groups/" + g1 + "/users/none",
		"manager of d1"},
}

// Every rule of these routes has a case.
func TestAccessByRule(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, c := range accessCases {
		seen["identity:"+c.rule] = true
		t.Run(c.rule+" "+c.method+" "+c.path, func(t *testing.T) {
			t.Parallel()
			w := newDomainsCloud(t, identity.Options{})
			w.groups(t)
			may := append(strings.Split(c.who, ", "), "admin", "system admin")
			for i, who := range slices.Sorted(maps.Keys(w.callers)) {
				want := 403
				switch {
				case who == "":
					want = 401
				case slices.Contains(may, who):
					want = c.status
				}
				// every caller creates or deletes another object
				path, body := w.createFor(c.path, i), strings.ReplaceAll(c.body, "NEW", "new "+who)
				w.restore(c.rule)
				a := w.Do(c.method, path, w.callers[who], body)
				assert.Equal(t, want, a.Status, "%q: %s", who, a.Body)
				if c.missing != "" && who != "" {
					lost := 403 // an unknown object is in no domain
					if listed := slices.Contains(may, who); listed &&
						(strings.HasSuffix(who, "admin") || who == "system reader" || strings.HasPrefix(c.missing,
							"/projects/"+p1)) {
						lost = 404
					}
					b := w.Do(c.method, c.missing, w.callers[who], body)
					assert.Equal(t, lost, b.Status, "%q, for an unknown object: %s", who, b.Body)
				}
			}
		})
	}
	for _, r := range api.DirectoryRoutes() {
		assert.True(t, r.Rule == httpapi.Anyone || seen[r.Rule.Name()], "no case for %s", r.Rule.Name())
	}
}

// createFor creates the object that a request deletes, and returns the path with its id.
func (w *domainsCloud) createFor(path string, n int) string {
	name := "gone" + string(rune('a'+n))
	switch {
	case strings.Contains(path, "NEWP"):
		return strings.Replace(path, "NEWP",
			w.Make("projects", "project", `{"name": "`+name+`", "domain_id": "`+d1+`"}`), 1)
	case strings.Contains(path, "NEWU"):
		return strings.Replace(path, "NEWU", w.Make("users", "user", `{"name": "`+name+`", "domain_id": "`+d1+`"}`), 1)
	case strings.Contains(path, "NEWG"):
		return strings.Replace(path, "NEWG", w.Make("groups", "group", `{"name": "`+name+`", "domain_id": "`+d1+`"}`),
			1)
	}
	return strings.Replace(path, "NEW", name, 1)
}

// restore undoes what the request of the previous caller may have deleted.
func (w *domainsCloud) restore(rule string) {
	switch rule {
	case "delete_project_tag", "delete_project_tags":
		w.Want(http.StatusOK, "PUT", "/projects/"+p1+"/tags", w.AdminToken(), `{"tags": ["blue"]}`)
	case "create_domain_config":
		w.Want(http.StatusNoContent, "DELETE", "/domains/"+d1+"/config", w.AdminToken(), "")
	case "remove_user_from_group":
		w.Want(http.StatusNoContent, "PUT", "/groups/"+g1+"/users/"+u1, w.AdminToken(), "")
	}
}

// With a token for a domain, lists have only objects of that domain, whatever the filters.
func TestScopeOfLists(t *testing.T) {
	t.Parallel()
	w := newDomainsCloud(t, identity.Options{})
	w.groups(t)
	w.Want(204, "PUT", "/groups/"+g1+"/users/"+u2, w.AdminToken(), "")
	for path, want := range map[string]string{
		"/domains": "d1", "/projects": "p1", "/projects?is_domain=true": "", "/projects?domain_id=" + d2: "",
		"/groups": g1, "/groups?domain_id=" + d2: "",
		"/users?name=u1": "u1", "/users?name=u2": "", "/groups/" + g1 + "/users": "u1", "/users/" + u1 + "/groups": g1,
	} {
		a := w.Want(200, "GET", path, w.callers["reader of d1"], "")
		assert.Equal(t, want, strings.Join(names(t, a), ","), path)
	}
	assert.ElementsMatch(t, []string{"u1", "u2"},
		names(t, w.Want(200, "GET", "/groups/"+g1+"/users", w.AdminToken(), "")))
	// a token for a domain cannot create objects in another one
	for _, kind := range []string{"user", "group", "project"} {
		w.Want(403, "POST", "/"+kind+"s", w.callers["manager of d1"], `{"`+kind+`": {"name": "x", "domain_id": "`+d2+
			`"}}`)
		// Keystone's rule needs the domain in the body, even if it is the token's
		w.Want(403, "POST", "/"+kind+"s", w.callers["manager of d1"], `{"`+kind+`": {"name": "x"}}`)
	}
}
