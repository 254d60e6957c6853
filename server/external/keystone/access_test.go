package keystone_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/authority"
	"github.com/kilonova-cloud/kilonova/server/external/keystone"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// holders is a cluster with a CA whose users are in the Keystone of a harness. Its service user has the role
// service in the project admin.
type holders struct {
	*harness
	core    *coretest.Core
	project structs.ProjectID
	service string // id
	duties  duty.Runner
	fault   atomic.Pointer[fault]
}

// fault replaces the answers for the paths that contain path. Without a status, the request hangs.
type fault struct {
	path   string
	status int
	body   string
}

func (h *holders) RoundTrip(r *http.Request) (*http.Response, error) {
	f := h.fault.Load()
	if f == nil || !strings.Contains(r.URL.Path, f.path) {
		return h.harness.RoundTrip(r)
	}
	if f.status == 0 {
		<-r.Context().Done()
		return nil, errors.New("timeout")
	}
	rec := httptest.NewRecorder()
	rec.WriteHeader(f.status)
	_, _ = rec.WriteString(f.body)
	return rec.Result(), nil
}

// newHolders must be called in a bubble of synctest.
func newHolders(t *testing.T) *holders {
	h := &holders{core: coretest.New(), duties: duty.Runner{Logger: hclog.NewNullLogger(), PassPanics: true}}
	h.harness = newHarness(t, func(c *keystone.Config) {
		c.Username, c.Password = "svc", "s3cret-pw"
		c.Transport = h
	})
	h.project = h.Demo.DefaultProjectID
	h.service = h.Make("users", "user", `{"name": "svc", "password": "s3cret-pw"}`)
	h.send("PUT", "/projects/"+string(h.Admin.DefaultProjectID)+"/users/"+h.service+"/roles/"+string(h.Role("service")), "")
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	go authority.KeepAsking(h.duties.ForLeader(ctx, "client-certificates"), h.core, h.auth)
	synctest.Wait()
	return h
}

func (h *holders) send(method, path, body string) {
	answer := h.Do(method, path, h.AdminToken(), body)
	require.Less(h.T, answer.Status, 300, "%s %s: %s", method, path, answer.Body)
}

func (h *holders) allowReading() {
	h.send("PUT", "/system/users/"+h.service+"/roles/"+string(h.Role("reader")), "")
}

func (h *holders) grant(actor string) string {
	return "/projects/" + string(h.project) + actor + "/roles/" + string(h.Role("member"))
}

func (h *holders) issue(c policy.Caller, user string) (*authorities.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(h.T, err)
	issued, _, err := authority.Issue(h.T.Context(), h.core, c,
		authority.Request{Name: "laptop", PublicKey: key.Public(), User: user, Keystone: h.auth})
	return issued, err
}

func (h *holders) caller(text string) policy.Caller {
	verified, err := h.auth.Verify(text)
	require.NoError(h.T, err)
	return verified.Caller(nil)
}

// member creates a user with a role and a certificate, and returns the user's path.
func (h *holders) member(name, domain string) string {
	id := h.Make("users", "user", `{"name": "`+name+`", "domain_id": "`+domain+`"}`)
	h.send("PUT", h.grant("/users/"+id), "")
	_, err := h.issue(h.caller(h.Token(structs.UserID(id), token.Scope{Project: h.project})), "")
	require.NoError(h.T, err)
	return "/users/" + id
}

// round waits for a round, and returns the users with revoked certificates and the error in the status.
func (h *holders) round() (revoked []string, failure string) {
	time.Sleep(6 * time.Minute)
	synctest.Wait()
	for c := range authorities.Certificates(h.core.Stale(), h.project) {
		if c.RevokedAt != 0 {
			revoked = append(revoked, "/users/"+string(c.UserID))
		}
	}
	return revoked, h.duties.Status()[0].LastErr
}

func TestCertificatesEndWithAccessInKeystone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newHolders(t)
		domain := h.Make("domains", "domain", `{"name": "closed"}`)
		deleted, disabled := h.member("deleted", "default"), h.member("disabled", "default")
		removed, grouped := h.member("removed", "default"), h.member("grouped", "default")
		closed := h.member("closed", domain)
		h.member("stays", "default")
		group := "/groups/" + h.Make("groups", "group", `{"name": "team"}`)
		h.send("PUT", h.grant(group), "")
		h.send("PUT", group+grouped, "")
		h.send("DELETE", h.grant(grouped), "")
		h.send("DELETE", h.grant(removed), "")
		h.send("DELETE", deleted, "")
		h.send("PATCH", disabled, `{"user": {"enabled": false}}`)
		h.send("PATCH", "/domains/"+domain, `{"domain": {"enabled": false}}`)

		revoked, failure := h.round()
		require.Empty(t, revoked)
		require.Contains(t, failure, "openstack role add --user svc --system all reader")

		h.allowReading()
		revoked, failure = h.round()
		require.Empty(t, failure)
		require.ElementsMatch(t, []string{deleted, disabled, removed, closed}, revoked)
	})
}

func TestFailingKeystoneRevokesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newHolders(t)
		h.allowReading()
		stays := h.member("stays", "default")
		for _, path := range []string{"/v3/", "/users/", "/role_assignments"} {
			for _, f := range []fault{{}, {status: 401}, {status: 403}, {status: 404, body: "<h1>Not Found</h1>"},
				{status: 404, body: `{"error": {"message": "The resource could not be found."}}`}, {status: 500},
				{status: 200, body: "{}"}, {status: 200, body: "<h1>Maintenance</h1>"}} {
				f.path = path
				h.fault.Store(&f)
				revoked, failure := h.round()
				require.Empty(t, revoked, f)
				require.NotEmpty(t, failure, f)

				h.fault.Store(nil)
				_, failure = h.round()
				require.Empty(t, failure, f)
			}
		}

		leaves := h.member("leaves", "default")
		h.send("DELETE", leaves, "")
		h.fault.Store(&fault{path: stays, status: 500})
		revoked, failure := h.round()
		require.Equal(t, []string{leaves}, revoked, "the failure for one user must not hold up the others")
		require.NotEmpty(t, failure)

		h.send("DELETE", h.grant(stays), "")
		h.fault.Store(&fault{path: stays, status: 200, body: `{"user": {"id": "` + strings.TrimPrefix(stays, "/users/") +
			`", "domain_id": "default", "enabled": true, "federated": [{"idp_id": "campus"}]}}`})
		revoked, failure = h.round()
		require.Equal(t, []string{leaves}, revoked, "a federated user may have roles that Keystone does not list")
		require.Empty(t, failure)
	})
}

func TestHolderInKeystone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newHolders(t)
		h.allowReading()
		manager := policy.Caller{Authenticated: true, UserID: "m", ProjectID: h.project,
			Roles: []string{"manager", "member", "reader"}}
		issued, err := h.issue(manager, string(h.Demo.ID))
		require.NoError(t, err)
		require.Equal(t, h.Demo.ID, issued.UserID)
		for _, stranger := range []string{"unknown", h.service} {
			_, err = h.issue(manager, stranger)
			require.Equal(t, structs.KindInvalid, structs.KindOf(err), stranger)
		}

		made := h.Want(201, "POST", "/OS-TRUST/trusts", h.DemoToken(), `{"trust": {"impersonation": false,
			"trustor_user_id": "`+string(h.Demo.ID)+`", "trustee_user_id": "`+h.service+`",
			"project_id": "`+string(h.project)+`", "roles": [{"name": "member"}]}}`)
		text, _, err := h.auth.Assume(t.Context(), made.JSON(t)["trust"].(map[string]any)["id"].(string))
		require.NoError(t, err)
		issued, err = h.issue(h.caller(text), "")
		require.NoError(t, err)
		require.Equal(t, h.Demo.ID, issued.UserID, "the trustee has no role of its own")
	})
}
