package httpapi

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func TestAudit(t *testing.T) {
	t.Parallel()
	var got []*audit.Record
	object, inner := schema.Must(`{"type": "object"}`), Admin("test:auditInner")
	anyone := Authenticated("test:audit")
	h := newTestHandler(t, Options{Audit: func(r *audit.Record) { got = append(got, r) }}, compute(
		Route{Method: "POST", Path: "/users", Rule: MemberOrAdmin("test:auditCreate"), Body: object, Status: 201,
			Handler: ok(map[string]any{"user": map[string]string{"id": "new", "secret": "made-s3cret"}})},
		Route{Method: "GET", Path: "/users", Rule: anyone, Handler: ok(nil)},
		Route{Method: "DELETE", Path: "/users", Rule: anyone, Handler: fails(BadRequest("no"))},
		Route{Method: "PUT", Path: "/users", Rule: anyone, Handler: fails(structs.Errorf(structs.KindUnavailable, "no"))},
		Route{Method: "PATCH", Path: "/users", Rule: anyone, Handler: fails(structs.Errorf(structs.KindQuota, "no"))},
		Route{Method: "POST", Path: "/open", Rule: Anyone, Audited: true, Handler: fails(BadRequest("no"))},
		Route{Method: "GET", Path: "/hidden", Rule: anyone, Handler: func(r *Request) (any, error) {
			_ = r.Authorize(inner, policy.Target{})
			return nil, NotFound("no")
		}},
		Route{Method: "GET", Path: "/os-console-auth-tokens/{id}", Rule: anyone, Audited: true, Handler: ok(nil)},
		Route{Method: "POST", Path: "/login", Rule: Anyone, Body: object,
			Handler: fails(structs.Errorf(structs.KindUnauthorized, "no"))}))
	const user = `{"user": {"name": "ann", "password": "sent-s3cret"}}`
	fields := []string{"name", "password"}
	for _, c := range []struct {
		roles, method, path, body string
		want                      *audit.Record
	}{
		{"member", "POST", "/users", user, nil},
		{"admin", "GET", "/users", "", nil},
		{"bad", "POST", "/users", user, nil},
		{"admin", "POST", "/users", user,
			&audit.Record{Fields: fields, Created: "new", Rule: "test:auditCreate", Status: 201, Result: audit.Done}},
		{"reader", "POST", "/users", user,
			&audit.Record{Fields: fields, Rule: "test:auditCreate", Status: 403, Result: audit.Refused}},
		{"", "POST", "/open", user, nil},
		{"admin", "PUT", "/users", "", &audit.Record{Rule: "test:audit", Status: 503, Result: audit.Unknown}},
		{"admin", "DELETE", "/users", "", &audit.Record{Rule: "test:audit", Status: 400, Result: audit.Failed}},
		{"admin", "PATCH", "/users", "", &audit.Record{Rule: "test:audit", Status: 403, Result: audit.Failed}},
		{"member", "PATCH", "/users", "", &audit.Record{Status: 403, Result: audit.Refused}},
		{"member", "GET", "/hidden", "", &audit.Record{Rule: "test:auditInner", Status: 404, Result: audit.Refused}},
		{"member", "GET", "/os-console-auth-tokens/s3cret", "",
			&audit.Record{Rule: "test:audit", Status: 200, Result: audit.Done}},
		{"", "POST", "/login", user, &audit.Record{Fields: fields, Status: 401, Result: audit.Refused}},
	} {
		got = nil
		response := do(t, h, c.method, "/compute/v2.1"+c.path+"?key=s3cret", c.body, "X-Auth-Token: "+c.roles)
		if c.want == nil {
			require.Empty(t, got, c)
			continue
		}
		require.Len(t, got, 1, c)
		line, err := json.Marshal(got[0])
		require.NoError(t, err)
		require.NotContains(t, string(line), "s3cret")
		want := *c.want
		want.ByAdministrator = c.roles == "admin"
		want.RequestID, want.Address = response.Header.Get("X-Openstack-Request-Id"), "192.0.2.1"
		want.Service, want.Method, want.Path = "compute", c.method, loggedPath("/compute/v2.1"+c.path)
		if got[0].Time = (time.Time{}); c.roles != "" {
			want.Caller = &audit.Caller{UserID: "u1", ProjectID: project}
		}
		require.Equal(t, &want, got[0])
	}
}

func TestFieldsAreBounded(t *testing.T) {
	t.Parallel()
	require.Equal(t, []string{"/name"}, fieldsOf([]byte(`[{"op": "add", "path": "/name", "value": "s3cret"}]`)))
	fields := map[string]int{"password": 0}
	for i := range 100 {
		fields[fmt.Sprint(i, strings.Repeat("\x01<", 100))] = 0
	}
	body, err := json.Marshal(fields)
	require.NoError(t, err)
	line, err := json.Marshal(fieldsOf(body))
	require.NoError(t, err)
	require.Less(t, len(line), 2500)
	require.Contains(t, string(line), `"...","password"`)
}
