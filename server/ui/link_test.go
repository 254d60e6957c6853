package ui

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
)

func (w *world) link(body string, header ...string) string {
	w.T.Helper()
	return decode[struct{ Path string }](w, w.want(201, "POST", "/ui/link", body, header...)).Path
}

func codeOf(link string) string { return strings.TrimPrefix(link, "/ui/#code=") }

func loginWith(link string) string { return `{"code":"` + codeOf(link) + `"}` }

func TestLinkWorksOnceAtAnyServer(t *testing.T) {
	t.Parallel()
	eachIdentity(t, func(t *testing.T, w *world) {
		text := w.DemoToken()
		link := w.link("", "X-Auth-Token", text)
		require.NotContains(t, link, text)
		w.Want(401, "GET", "/auth/projects", codeOf(link), "")
		w.refused(401, loginWith(text))

		first, o, before := w.handler, w.handler.o, w.Core.Stale()
		o.Codes = token.NewAuthenticator(w.Core, w.Now)
		w.handler = New(o, nil)
		require.Equal(t, "demo", w.logIn(loginWith(link)).User.Name)
		w.refused(401, loginWith(link))

		w.handler = first
		w.Core.Lag(before) // this server has not seen the use
		w.refused(401, loginWith(link))
	})
}

func TestLinkWorksOnlyInItsRegion(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	link, o := w.link("", "X-Auth-Token", w.DemoToken()), w.handler.o
	o.Region = "RegionTwo"
	w.handler = New(o, nil)
	w.refused(401, loginWith(link))
}

func TestLinkExpires(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	early, late := w.link("", "X-Auth-Token", w.DemoToken()), w.link("", "X-Auth-Token", w.DemoToken())
	w.Pass(59 * time.Second)
	w.logIn(loginWith(early))
	w.Pass(time.Second)
	w.refused(401, loginWith(late))
	w.refused(401, loginWith("nonsense"))
	w.want(401, "POST", "/ui/link", "", "X-Auth-Token", "nonsense")
}

func TestLinkDoesNotProlongAToken(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	text := w.DemoToken()
	claims, err := w.Auth.Verify(text)
	require.NoError(t, err)
	link := w.link(`{"auth":{"identity":{"methods":["token"],"token":{"id":"` + text + `"}}}}`)
	require.Equal(t, claims.ExpiresAt.Time().UTC(), w.logIn(loginWith(link)).ExpiresAt)
	link = w.link(`{"auth":{"identity":{"methods":["password"],"password":{"user":{"id":"` + string(w.Demo.ID) +
		`","password":"` + apitest.DemoPassword + `"}}}}}`)
	require.Equal(t, w.Now().Add(12*time.Hour).UTC(), w.logIn(loginWith(link)).ExpiresAt)
}

func TestLocalLink(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	link := w.handler.LocalLink("admin", apitest.AdminPassword)
	w.Pass(time.Hour)
	require.True(t, w.logIn(loginWith(link)).Admin)
	w.refused(401, loginWith(link))
}
