package ui

import (
	"encoding/base32"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
)

func TestLoginSetsTheCookie(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.want(401, "GET", "/ui/api/session", "")
	s := w.logIn(demoLogin)
	demo := named{string(w.Demo.DefaultProjectID), "demo"}
	require.Equal(t, session{User: named{string(w.Demo.ID), "demo"}, Project: &demo, Projects: []named{demo},
		Roles: []string{"member", "reader"}, Region: "RegionOne", ExpiresAt: w.Now().Add(12 * time.Hour).UTC(),
		AuthURL: origin + "/identity/v3", Version: "9.9", Services: Services{Identity: true}}, s)
	require.Equal(t, s, decode[session](w, w.want(200, "GET", "/ui/api/session", "")))
	require.Regexp(t, `^kilonova_session_4746=[^;]+; Path=/ui/api; Max-Age=4\d{4}; HttpOnly; SameSite=Strict$`, w.cookie.Raw)

	w.want(401, "GET", "/v1/instances", "")
	w.want(401, "POST", "/ui/link", "")
	w.want(401, "GET", "/ui/api/session", "", "Cookie", w.cookie.Name+"="+w.AdminToken())

	w.want(200, "POST", "/ui/session", demoLogin, "Origin", "https://cloud.example:4746")
	require.True(t, w.cookie.Secure)
	require.True(t, w.logIn(`{"user":"admin","domain":"Default","password":"`+apitest.AdminPassword+`"}`).Admin)
}

func TestInvalidLogins(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, body := range []string{"", "{}", "[]", `{"user":"demo"}`, `{"user":1}`, demoWith(`"code":"x"`)} {
		require.Equal(t, "invalid", w.refused(400, body).Kind)
	}
	w.refused(413, `{"user":"`+strings.Repeat("x", maxBody)+`"}`)
	w.refused(401, demoWith(`"domain":"other"`))
	w.want(405, "GET", "/ui/session", "")
	w.want(405, "POST", "/ui/api/session", demoLogin)
}

func TestLockoutAndAudit(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for i := range 3 {
		e := w.refused(401, `{"user":"demo","password":"wrong"}`)
		r := w.records[i]
		require.Equal(t, []any{e.RequestID, "192.0.2.7", audit.Refused, w.Demo.ID},
			[]any{r.RequestID, r.Address, r.Result, r.Account})
	}
	w.refused(401, demoLogin)
}

func TestPasscode(t *testing.T) {
	t.Parallel()
	eachIdentity(t, func(t *testing.T, w *world) {
		seed := []byte("12345678901234567890")
		_, err := identities.CredentialWrite.Propose(t.Context(), w.Core, &identities.CredentialWriteRequest{
			Credential: identities.Credential{ID: "seed", UserID: w.Demo.ID, Type: "totp",
				Blob: base32.StdEncoding.EncodeToString(seed)}})
		require.NoError(t, err)
		w.Want(200, "PATCH", "/users/"+string(w.Demo.ID), w.AdminToken(),
			`{"user":{"options":{"multi_factor_auth_enabled":true,"multi_factor_auth_rules":[["password","totp"]]}}}`)
		require.Equal(t, "passcode_required", w.refused(401, demoLogin).Kind)
		require.Equal(t, "unauthorized", w.refused(401, demoWith(`"passcode":"wrong"`)).Kind)
		w.logIn(demoWith(`"project":"demo","passcode":"` + token.Passcode(seed, w.Now()) + `"`))
	})
}

func TestProjectOfALogin(t *testing.T) {
	t.Parallel()
	eachIdentity(t, func(t *testing.T, w *world) {
		w.project("b", "member")
		w.project("a", "reader")
		require.Equal(t, "demo", w.logIn(demoLogin).Project.Name)
		require.Equal(t, "b", w.logIn(demoWith(`"project":"b"`)).Project.Name)
		require.Equal(t, "b", w.logIn(demoWith(`"project":"id-b"`)).Project.Name)
		w.refused(403, demoWith(`"project":"admin"`))
		w.grant(w.Demo.DefaultProjectID, "member", true)
		require.Equal(t, "a", w.logIn(demoLogin).Project.Name)
		w.grant("id-a", "reader", true)
		w.grant("id-b", "member", true)
		require.Contains(t, w.want(200, "POST", "/ui/session", demoLogin).Body.String(),
			`"project":null,"projects":[],"roles":[]`)
	})
}

func TestChangeOfProject(t *testing.T) {
	t.Parallel()
	eachIdentity(t, func(t *testing.T, w *world) {
		w.project("a", "reader")
		first, old := w.logIn(demoLogin), w.cookie
		w.Pass(time.Minute)
		w.want(400, "PUT", "/ui/api/session", `{}`)
		w.want(403, "PUT", "/ui/api/session", `{"project_id":"`+string(w.Admin.DefaultProjectID)+`"}`)
		s := decode[session](w, w.want(200, "PUT", "/ui/api/session", `{"project_id":"id-a"}`))
		require.Equal(t, []string{"reader"}, s.Roles)
		require.Equal(t, first.ExpiresAt, s.ExpiresAt)
		w.want(200, "GET", "/ui/api/session", "")
		w.cookie = old
		w.want(401, "GET", "/ui/api/session", "")
	})
}

func TestLogoutRevokes(t *testing.T) {
	t.Parallel()
	eachIdentity(t, func(t *testing.T, w *world) {
		w.logIn(demoLogin)
		old := w.cookie
		w.want(204, "DELETE", "/ui/api/session", "")
		require.Negative(t, w.cookie.MaxAge)
		w.Want(401, "GET", "/auth/projects", old.Value, "")
		w.cookie = old
		w.want(401, "GET", "/ui/api/session", "")
		w.want(204, "DELETE", "/ui/api/session", "")
	})
}

func TestSessionExpires(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.logIn(demoLogin)
	w.Pass(12*time.Hour - time.Second)
	w.want(200, "GET", "/ui/api/v1/instances", "")
	w.Pass(time.Second)
	w.want(401, "GET", "/ui/api/v1/instances", "")
	w.want(401, "GET", "/ui/api/session", "")

	w = newWorld(t, withKeystone)
	s := w.logIn(demoLogin)
	require.WithinDuration(t, w.Now().Add(time.Hour), s.ExpiresAt, time.Second)
	require.Equal(t, "http://keystone.example/identity/v3", s.AuthURL)
}

func TestUnavailableIdentityIsNoRefusal(t *testing.T) {
	t.Parallel()
	eachIdentity(t, func(t *testing.T, w *world) {
		w.logIn(demoLogin)
		w.Core.CutOff = structs.Errorf(structs.KindUnavailable, "no leader")
		require.Equal(t, "unavailable", w.refused(503, demoLogin).Kind)
		w.want(503, "GET", "/ui/api/session", "")
	})
}

func TestRefusalDoesNotQuoteTheToken(t *testing.T) {
	t.Parallel()
	a := &answer{status: http.StatusNotFound}
	a.body.WriteString(`{"error":{"message":"Could not find token: secret."}}`)
	require.NotContains(t, a.refusal("secret").Error(), "secret")
}
