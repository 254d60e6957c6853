package agent

import (
	"encoding/xml"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// reply is a response with its whole body.
type reply struct {
	status int
	header http.Header
	body   string
}

// request sends "METHOD /path" to the agent. Header lines are "Name: value".
func (r *rigged) request(line, body string, header ...string) reply {
	method, path, _ := strings.Cut(line, " ")
	request, err := http.NewRequestWithContext(r.Context(), method, r.httpURL()+path, strings.NewReader(body))
	require.NoError(r, err)
	request.Close = true
	for _, h := range header {
		name, value, _ := strings.Cut(h, ": ")
		request.Header.Set(name, value)
	}
	response, err := http.DefaultClient.Do(request)
	require.NoError(r, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(r, err)
	return reply{response.StatusCode, response.Header, string(text)}
}

// tokenOf returns the header line with a token for the user's own project.
func (r *rigged) tokenOf(user string) string {
	named := `"name": "` + user + `", "domain": {"id": "default"}`
	got := r.request("POST /identity/v3/auth/tokens", `{"auth": {"scope": {"project": {`+named+`}}, "identity":
		{"methods": ["password"], "password": {"user": {`+named+`, "password": "`+devPassword+`"}}}}}`)
	require.Equal(r, http.StatusCreated, got.status, got.body)
	return "X-Auth-Token: " + got.header.Get("X-Subject-Token")
}

func TestRateLimitsFollowReloads(t *testing.T) {
	t.Parallel()
	r := startAgent(t, ``)
	demo := r.tokenOf("demo")
	require.Contains(t, r.request("GET /compute/v2.1/limits", "", demo).body, `"rate":[]`)
	require.Contains(t, r.hangup("server {\n api { rate_limits = { GET = 1, POST = 5 } }\n}"),
		"applied=server.api.rate_limits")
	assert.Regexp(t, `"rate":\[{"limit":\[{"next-available":"20[^"]+Z","remaining":0,"unit":"MINUTE","value":1,`+
		`"verb":"GET"},{[^}]+"remaining":5,[^}]+"POST"}],"regex":"\.\*","uri":"\*"}]`,
		r.request("GET /compute/v2.1/limits", "", demo).body)
	for path, form := range map[string]string{
		"/compute/v2.1/servers":  `^{"overLimit":{"code":429,.*"retryAfter":"[1-6]\d"`,
		"/volume/v3/volumes":     `^{"overLimit":`,
		"/identity/v3/regions":   `^{"error":{"code":429`,
		"/network/v2.0/networks": `^{"NeutronError":.*HTTPTooManyRequests`,
		"/image/v2/images":       `429 Too Many Requests`,
		"/placement/traits":      `^{"errors":`,
		"/v1/instances":          `"kind":"busy"`,
	} {
		got := r.request("GET "+path, "", demo, "Accept: application/json")
		assert.Equal(t, http.StatusTooManyRequests, got.status, path)
		assert.Regexp(t, form, got.body)
		assert.Contains(t, got.body, "Only 1 GET request(s) can be made every minute.")
		assert.Regexp(t, `^[1-6]\d$`, got.header.Get("Retry-After"), path)
	}
	require.Equal(t, http.StatusOK, r.request("GET /compute/v2.1/servers", "", r.tokenOf("admin")).status)
	r.hangup(``)
	require.Equal(t, http.StatusOK, r.request("GET /compute/v2.1/servers", "", demo).status)
}

func TestAllowedOrigins(t *testing.T) {
	t.Parallel()
	const portal, allow = "https://portal.example.org", "Access-Control-Allow-Origin"
	r := startAgent(t, "server {\n api { allowed_origins = [\""+portal+"\"] }\n}")
	preflight := func(path, origin string) reply {
		return r.request("OPTIONS "+path, "", "Origin: "+origin, "Access-Control-Request-Method: DELETE",
			"Access-Control-Request-Headers: content-type,openstack-api-version,x-auth-token")
	}
	got := preflight("/compute/v2.1/servers/1", portal)
	require.Equal(t, http.StatusNoContent, got.status)
	require.Equal(t, portal, got.header.Get(allow))
	require.Empty(t, preflight("/compute/v2.1/servers/1", portal+".example.net").header.Get(allow))

	demo := r.tokenOf("demo")
	for _, path := range []string{"/identity/v3/auth/tokens", "/compute/v2.1/servers/missing"} {
		got = r.request("GET "+path, "", "Origin: "+portal, demo, strings.Replace(demo, "Auth", "Subject", 1))
		assert.Equal(t, portal, got.header.Get(allow))
		assert.Contains(t, got.header.Get("Access-Control-Expose-Headers"), "X-Subject-Token")
		assert.Contains(t, got.header.Values("Vary"), "Origin")
		assert.Empty(t, got.header.Get("Access-Control-Allow-Credentials"))
	}

	_, code, _ := strings.Cut(r.http.dashboard.LocalLink("admin", devPassword), "#code=")
	session, _, _ := strings.Cut(r.request("POST /ui/session", `{"code":"`+code+`"}`).header.Get("Set-Cookie"), ";")
	cookie := "Cookie: " + session
	require.Equal(t, http.StatusOK, r.request("GET /ui/api/v1/hosts", "", cookie).status)
	got = r.request("GET /ui/api/v1/hosts", "", cookie, "Origin: "+portal)
	require.Equal(t, http.StatusForbidden, got.status)
	require.Empty(t, got.header.Get(allow))
	require.Empty(t, preflight("/ui/api/v1/hosts", portal).header.Get(allow))
	require.Equal(t, http.StatusUnauthorized, r.request("GET /v1/hosts", "", cookie, "Origin: "+portal).status)
}

func TestProfilesOfClients(t *testing.T) {
	t.Parallel()
	r := startAgent(t, ``)
	admin, get := r.tokenOf("admin"), "GET /v1/hosts/"+r.host().Name+"/pprof/"
	require.Contains(t, r.request(get+"stacks", "", admin).body, "nomadlike/profile.Take")
	got := r.request(get+"cpu?seconds=1", "", admin)
	require.True(t, strings.HasPrefix(got.body, "\x1f\x8b"), "want gzip: %s", got.body)
	require.Equal(t, http.StatusNotFound, r.request(get+"cmdline", "", admin).status)
}

func TestCoverageNeedsItsBuild(t *testing.T) {
	t.Parallel()
	r := startAgent(t, ``)
	got := r.request("POST /v1/agent/coverage", "", r.tokenOf("admin"))
	require.Equal(t, http.StatusNotImplemented, got.status)
	require.Contains(t, got.body, "go build -cover")
}

func TestXML(t *testing.T) {
	t.Parallel()
	const sends, accepts = "Content-Type: application/xml", "Accept: application/json;q=0.5, application/xml"
	r := startAgent(t, "server {\n api { xml = true }\n}")
	demo := r.tokenOf("demo")
	got := r.request("POST /compute/v2/os-server-groups.xml", `<server_group name="a&lt;b">
		<policies json:type="array"><policy>affinity</policy></policies></server_group>`, demo, sends)
	require.Equal(t, http.StatusOK, got.status, got.body)
	require.Equal(t, "application/xml; charset=UTF-8", got.header.Get("Content-Type"))
	require.Contains(t, got.header.Values("Vary"), "Accept")
	var group struct {
		Name     string   `xml:"name"`
		Policies []string `xml:"policies>item"`
	}
	require.NoError(t, xml.Unmarshal([]byte(got.body), &group))
	require.Equal(t, []string{"a<b", "affinity"}, append([]string{group.Name}, group.Policies...))
	require.Contains(t, r.request("GET /compute/v2/os-server-groups", "", demo, accepts).body, "<name>a&lt;b</name>")
	require.Contains(t, r.request("GET /compute/v2/os-server-groups", "", demo).body, `"name":"a<b"`)
	require.Contains(t, r.request("GET /compute/v2.xml", "").body, "<id>v2.0</id>")

	for body, want := range map[string]string{
		`<!DOCTYPE a [<!ENTITY e "x">]><keypair name="&e;"/>`: "<badRequest .*DTDs and entities",
		strings.Repeat("<a>", 33):                             "<badRequest .*32 levels",
		"<keypair/>" + strings.Repeat(" ", 112<<10):           "<overLimit ",
		`<keypair name=""/>`:                                  "<badRequest .*Invalid input for field/attribute name",
	} {
		assert.Regexp(t, want, r.request("POST /compute/v2/os-keypairs", body, demo, sends, accepts).body)
	}
	require.Equal(t, http.StatusUnauthorized, r.request("POST /compute/v2/os-keypairs", "<", sends).status)
	require.Equal(t, http.StatusUnsupportedMediaType,
		r.request("POST /compute/v2.1/os-keypairs", `<keypair name="a"/>`, demo, sends).status)

	off := startAgent(t, ``)
	require.Equal(t, http.StatusNotFound, off.request("GET /compute/v2/servers.xml", "", off.tokenOf("demo")).status)
}

func TestTranslatedErrors(t *testing.T) {
	t.Parallel()
	const german = "Accept-Language: de-DE, en;q=0.5"
	r := startAgent(t, ``)
	demo := r.tokenOf("demo")
	for _, c := range []struct{ path, token, language, message string }{
		{"/compute/v2.1/flavors/none", demo, "de", "Die Variante none wurde nicht gefunden."},
		{"/compute/v2.1/os-services", demo, "de", "Die Richtlinie erlaubt os_compute_api:os-services:list nicht."},
		{"/network/v2.0/networks/none", demo, "de", "Das Netzwerk none wurde nicht gefunden."},
		{"/v1/hosts", "X-Auth-Token: wrong", "de", "Die Anfrage erfordert eine Authentifizierung."},
		{"/compute/v2.1/servers?sort_dir=up", demo, "en", "Unknown sort direction"},
	} {
		got := r.request("GET "+c.path, "", c.token, german)
		assert.Contains(t, got.body, c.message)
		assert.Equal(t, c.language, got.header.Get("Content-Language"), c.path)
		assert.Contains(t, got.header.Values("Vary"), "Accept-Language")
	}
	require.Contains(t, r.request("POST /ui/session", `{"user": "demo", "password": "wrong"}`, german).body,
		"requires authentication")
}

func TestRateLimitsSpareRevocations(t *testing.T) {
	t.Parallel()
	r := startAgent(t, "server {\n api { rate_limits = { DELETE = 1 } }\n}")
	demo := r.tokenOf("demo")
	for _, want := range []int{http.StatusNotFound, http.StatusTooManyRequests} {
		require.Equal(t, want, r.request("DELETE /compute/v2.1/os-keypairs/none", "", demo).status)
	}
	got := r.request("DELETE /identity/v3/auth/tokens", "", demo, strings.Replace(demo, "Auth", "Subject", 1))
	require.Equal(t, http.StatusNoContent, got.status, got.body)
}
