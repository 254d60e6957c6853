package api_test

import (
	"context"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
)

// overtaken is a core on which another request is faster at one step.
type overtaken struct {
	nomadlike.Core
	step  string
	other func()
}

func (o overtaken) Read(ctx context.Context) (state.Reader, error) {
	if o.step == "read" {
		o.other()
	}
	return o.Core.Read(ctx)
}

func (o overtaken) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	if o.step == "propose" {
		o.other()
	}
	return o.Core.Propose(ctx, typ, body)
}

func TestRunningRequestUndoesNoRevocation(t *testing.T) {
	t.Parallel()
	const (
		user    = "/users/USER"
		grant   = "/projects/PROJECT/groups/GROUP/roles/ROLE"
		member  = "/groups/GROUP/users/USER"
		implied = "/roles/ROLE/implies/OTHER"
		disable = `{"user":{"enabled":false}}`
		reset   = `{"user":{"password":"another-pw"}}`
	)
	type request struct{ method, path, body string }
	for name, tc := range map[string]struct {
		step           string
		revoke, attack request
	}{
		"enable":   {"propose", request{"PATCH", user, disable}, request{"PATCH", user, `{"user":{"enabled":true}}`}},
		"password": {"propose", request{"PATCH", user, reset}, request{"PATCH", user, `{"user":{"password":"x"}}`}},
		"credential": {"read", request{"PATCH", user, reset},
			request{"POST", user + "/application_credentials", `{"application_credential":{"name":"a"}}`}},
		"removed grant":        {"read", request{"DELETE", grant, ""}, request{"PUT", grant, ""}},
		"present grant":        {"propose", request{"DELETE", grant, ""}, request{"PUT", grant, ""}},
		"removed member":       {"read", request{"DELETE", member, ""}, request{"PUT", member, ""}},
		"present member":       {"propose", request{"DELETE", member, ""}, request{"PUT", member, ""}},
		"present implied role": {"propose", request{"DELETE", implied, ""}, request{"PUT", implied, ""}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLagging(t, identity.Options{})
			id, project := c.member("anna")
			fill := strings.NewReplacer("USER", id, "PROJECT", project, "ROLE", string(c.Role("admin")),
				"OTHER", c.Make("roles", "role", `{"name":"other"}`),
				"GROUP", c.Make("groups", "group", `{"name":"admins"}`)).Replace
			c.Want(204, "PUT", fill(grant), c.AdminToken(), "")
			c.Want(204, "PUT", fill(member), c.AdminToken(), "")
			c.Want(201, "PUT", fill(implied), c.AdminToken(), "")
			text := c.Token(structs.UserID(id), token.Scope{Project: structs.ProjectID(project)})
			c.Pass(time.Minute)

			revoke := sync.OnceFunc(func() {
				status := map[string]int{"PATCH": 200, "DELETE": 204}[tc.revoke.method]
				c.Want(status, tc.revoke.method, fill(tc.revoke.path), c.AdminToken(), tc.revoke.body)
			})
			core := overtaken{c.Core, tc.step, revoke}
			services := api.Services(core, c.Auth, identity.Options{Passwords: c.Passwords, Now: c.Now})
			h, err := httpapi.NewHandler(core, services, httpapi.Options{Auth: c.Auth})
			require.NoError(t, err)
			r := httptest.NewRequestWithContext(t.Context(), tc.attack.method, "/identity/v3"+fill(tc.attack.path),
				strings.NewReader(tc.attack.body))
			r.Header.Set("X-Auth-Token", text)
			out := httptest.NewRecorder()
			h.ServeHTTP(out, r)

			if strings.HasPrefix(name, "present") {
				require.Contains(t, []int{201, 204}, out.Code)
				revoke()
				c.Want(404, "HEAD", fill(tc.attack.path), c.AdminToken(), "")
			} else {
				require.Equal(t, 401, out.Code)
			}
		})
	}
}
