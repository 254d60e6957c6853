package api_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/identity"
)

func TestDomainConfigIsStored(t *testing.T) {
	t.Parallel()
	w := newDomainsCloud(t, identity.Options{})
	admin := w.AdminToken()
	const of, secret = "/domains/" + d1 + "/config", "ldap-secret"
	const whole = `{"identity": {"driver": "ldap"}, "ldap": {"url": "ldap://a"}}`
	for _, c := range []struct {
		method, path, config string
		status               int
		want                 string // the configuration in the response, or a part of the error
	}{
		{"PUT", "", `{"identity": {"list_limit": 5}}`, 201, `{"identity": {"list_limit": 5}}`},
		{"PUT", "", `{"identity": {"driver": "ldap"}, "ldap": {"url": "ldap://a", "password": "SECRET"}}`, 200, whole},
		{"GET", "", "", 200, whole},
		{"GET", "/ldap", "", 200, `{"ldap": {"url": "ldap://a"}}`},
		{"GET", "/ldap/url", "", 200, `{"url": "ldap://a"}`},
		{"GET", "/ldap/password", "", 404, "Could not find option password in group ldap"},
		{"PATCH", "/ldap/password", `{"password": "SECRET"}`, 200, whole},

		{"PUT", "", `{}`, 403, "No options specified"},
		{"PUT", "", `{"ldap": "SECRET"}`, 403, "should be a dictionary of options"},
		{"PUT", "", `{"": {"url": "x"}}`, 403, "is not supported"},
		{"PUT", "", `{"ldap": {"": "x"}}`, 403, "is not supported"},
		{"PUT", "", `{"ldap": {"url": "` + strings.Repeat("x", 64<<10) + `"}}`, 403, "the limit is 65536"},
		{"PATCH", "", `{"ldap": {"password": "SECRET", "size": 1}}`, 403, "Option size in group ldap"},
		{"PATCH", "/ldap", `{"identity": {"driver": "sql"}}`, 403, "Trying to update group ldap"},
		{"PATCH", "/ldap/url", `{"url": "x", "password": "SECRET"}`, 403, "Trying to update option url"},
		{"PATCH", "/ldap/user", `{"user": "x"}`, 404, "Could not find option user"},
		{"GET", "", "", 200, whole},

		{"DELETE", "/identity", "", 204, ""},
		{"PATCH", "/ldap", `{"ldap": {"use_tls": false}}`, 200, `{"ldap": {"url": "ldap://a", "use_tls": false}}`},
		{"PATCH", "/ldap/url", `{"url": "ldap://b"}`, 200, `{"ldap": {"url": "ldap://b", "use_tls": false}}`},
		{"DELETE", "/ldap/use_tls", "", 204, ""},
		{"DELETE", "/ldap/password", "", 204, ""},
		{"DELETE", "/ldap/password", "", 404, "Could not find option password"},
		{"PATCH", "", `{"identity": {"driver": "ldap"}, "ldap": {"url": "ldap://a"}}`, 200, whole},
		{"DELETE", "", "", 204, ""},
		{"GET", "", "", 404, "Could not find any options"},
		{"PUT", "", whole, 201, whole},
	} {
		body := ""
		if c.config != "" {
			body = `{"config": ` + strings.ReplaceAll(c.config, "SECRET", secret) + `}`
		}
		a := w.Want(c.status, c.method, of+c.path, admin, body)
		if strings.HasPrefix(c.want, "{") {
			require.JSONEq(t, `{"config": `+c.want+`}`, a.Body, "%s %s", c.method, c.path)
		} else {
			require.Contains(t, a.Body, c.want, "%s %s", c.method, c.path)
		}
		var snapshot bytes.Buffer
		require.NoError(t, w.Core.Stale().Persist(&snapshot))
		require.NotContains(t, a.Body+snapshot.String(), secret)
	}
}
