package api_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/identity"
)

// This file tests details of Keystone that clients rely on.

func TestRolesOfOtherDomains(t *testing.T) {
	t.Parallel()
	w := newDomainsCloud(t, identity.Options{})
	admin := w.AdminToken()
	one := w.Make("roles", "role", `{"name": "one", "domain_id": "`+d1+`"}`)
	two := w.Make("roles", "role", `{"name": "two", "domain_id": "`+d2+`"}`)
	w.Want(204, "PUT", "/domains/"+d2+"/users/"+u2+"/roles/"+one, admin, "")
	w.Want(403, "PUT", "/projects/"+p2+"/users/"+u2+"/roles/"+one, admin, "")
	w.Want(201, "PUT", "/roles/"+two+"/implies/"+one, admin, "")
	w.Want(403, "PUT", "/roles/"+string(w.Role("member"))+"/implies/"+one, admin, "")

	w.Want(200, "PATCH", "/domains/"+d1, admin, `{"domain": {"enabled": false}}`)
	w.Want(204, "DELETE", "/domains/"+d1, admin, "")
	for _, path := range []string{"/role_assignments", "/role_inferences"} {
		require.NotContains(t, fmt.Sprint(w.Want(200, "GET", path, admin, "").JSON(t)), one)
	}
}

func TestAssignmentsBelowADomain(t *testing.T) {
	t.Parallel()
	w := newDomainsCloud(t, identity.Options{})
	const path = "/role_assignments?include_subtree&scope.project.id=" + d1
	for _, caller := range []string{w.AdminToken(), w.callers["reader of d1"]} {
		list := fmt.Sprint(w.Want(200, "GET", path, caller, "").JSON(t))
		require.Contains(t, list, p1)
		require.NotContains(t, list, p2)
	}
	w.Want(403, "GET", path, w.callers["reader of d2"], "")
}

func TestAccessRulesAreInOrderOfCreation(t *testing.T) {
	t.Parallel()
	w := newDomainsCloud(t, identity.Options{})
	var rules []string
	for i := range 10 {
		rules = append(rules, fmt.Sprintf(`{"service": "compute", "method": "GET", "path": "/%d"}`, i))
	}
	w.Want(201, "POST", "/users/"+u1+"/application_credentials", w.callers["member of p1"],
		`{"application_credential": {"name": "a", "access_rules": [`+strings.Join(rules, ",")+`]}}`)
	list := w.Want(200, "GET", "/users/"+u1+"/access_rules", w.callers["member of p1"], "").JSON(t)["access_rules"]
	require.Len(t, list, len(rules))
	for i, rule := range list.([]any) {
		require.Equal(t, fmt.Sprint("/", i), rule.(map[string]any)["path"])
	}
}

func TestMissingEC2Credential(t *testing.T) {
	t.Parallel()
	w := newDomainsCloud(t, identity.Options{})
	for _, method := range []string{"GET", "DELETE"} {
		w.Want(404, method, "/users/"+u1+"/credentials/OS-EC2/gone", w.callers["member of p1"], "")
		w.Want(403, method, "/users/"+u1+"/credentials/OS-EC2/gone", w.callers["member of p2"], "")
	}
}

func TestFinalSlashIsIgnored(t *testing.T) {
	t.Parallel()
	w := newDomainsCloud(t, identity.Options{})
	for _, path := range []string{"/", "/users/", "/users/" + u1 + "/"} {
		w.Want(200, "GET", path, w.AdminToken(), "")
	}
	w.Want(403, "GET", "/users/", w.callers["member of p1"], "")
}
