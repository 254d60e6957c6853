package command

import (
	"fmt"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation/federationtest"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	identityapi "github.com/kilonova-cloud/kilonova/server/identity/api"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/native"
	"github.com/kilonova-cloud/kilonova/server/region"
)

// newRegion serves the Identity API and the routes of regions. Its bootstrap secret is its name.
func newRegion(t *testing.T, name string) (_ *testCloud, stop func()) {
	c := &testCloud{t: t, core: coretest.New()}
	auth := token.NewAuthenticator(c.core, nil)
	stop = federationtest.Start(t, c.core, name, func(f *federation.Federation) {
		link := region.NewLink(c.core, f, hclog.NewNullLogger())
		auth.Copy = f
		services := append(native.RegionServices(f, name),
			native.Services(native.Options{Transport: link.Transport})...)
		handler, err := httpapi.NewHandler(c.core, append(services, identityapi.Services(c.core,
			auth, identity.Options{TokenTTL: time.Hour, Endpoints: []identity.Endpoint{identity.Identity}})...),
			httpapi.Options{Auth: auth, Forward: link.Forward})
		require.NoError(t, err)
		link.Serve(handler)
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		c.url = server.URL
	})
	require.NoError(t, os.WriteFile(name+"-secret", []byte(name), 0o600))
	return c, stop
}

// newRegions returns two clusters that have not joined. The environment has the administrator of east.
func newRegions(t *testing.T) (east, west *testCloud, stopEast func()) {
	clearEnvironment(t)
	east, stopEast = newRegion(t, "east")
	west, _ = newRegion(t, "west")
	propose(t, identities.TokenKeyRotate, east.core, nomadlike.RotateTokenKeys(nil, now(), time.Hour))
	east.login()
	t.Setenv("OS_REGION_NAME", "")
	return east, west, stopEast
}

// runRegion runs `region` with the words of a line, and returns stdout and stderr together.
func runRegion(t *testing.T, code int, line string, args ...string) string {
	t.Helper()
	r := run(t, append(strings.Fields("region "+line), args...)...)
	require.Equal(t, code, r.code, "%s\n%s", line, r.err)
	return r.out + r.err
}

func joinRegions(t *testing.T, east, west *testCloud) {
	t.Helper()
	created := run(t, "region", "token", "create", "-url", east.url, "west")
	require.Contains(t, created.err, "The token admits region west until")
	r := runWith(t, t.Context(), created.out, "region", "join", "-address", west.url, "-secret-file", "west-secret",
		"-url", west.url, "-")
	require.Equal(t, result{err: "Joined: region west at " + west.url + ".\n"}, r)
}

func TestRegionRefusals(t *testing.T) {
	east, west, _ := newRegions(t)
	for line, want := range map[string]string{
		"token create west":                           "the URL of region east is missing",
		"token create -url east.example west":         "invalid URL",
		"token create -url https://east.example a@b":  `invalid region "a@b"`,
		"token create -url https://east.example east": "is the name of this region",
		"list -ca":                          "no region has published a CA",
		"list -region west":                 "has joined no others",
		"remove west":                       "has joined no others",
		"set-url west https://west.example": "has joined no others",
		"promote":                           "has joined no others",
	} {
		require.Contains(t, runRegion(t, ExitFailed, line), want)
	}
	require.Contains(t, runRegion(t, ExitUsage, "remove", ""), "empty name")
	token := strings.TrimSpace(runRegion(t, 0, "token create -t {{.token}} west -url", east.url))
	for line, want := range map[string]string{
		"-secret-file west-secret " + token:                        "the URL of region west is missing",
		"-secret-file east-secret -url https://w.example " + token: "invalid secret",
		"-secret-file west-secret -url https://w.example nonsense": "invalid token",
		"-data-dir . " + token:                                     "cannot read the bootstrap secret",
	} {
		require.Contains(t, runRegion(t, ExitFailed, "join -address "+west.url+" "+line), want)
	}
}

func TestRegionCommands(t *testing.T) {
	east, west, stopEast := newRegions(t)
	joinRegions(t, east, west)
	require.Regexp(t, `(?m)^east +`+east.url+` +up +yes\b.*\nwest +`+west.url+` +up\b`, runRegion(t, 0, "list"))
	require.Contains(t, runRegion(t, 0, "list -json"), `"authoritative": true`)
	require.Contains(t, runRegion(t, ExitFailed, "list -region mars"), "want east or west")
	require.Contains(t, runRegion(t, ExitFailed, "set-url west west.example"), "invalid URL")
	require.Contains(t, runRegion(t, ExitFailed, "set-url west", east.url), "is the URL of region east")
	require.Contains(t, runRegion(t, ExitFailed, "token create north -url https://n.example"), "want no -url")
	require.Contains(t, runRegion(t, ExitFailed, "token create West"), "there is a region west")
	require.Contains(t, runRegion(t, 0, "set-url west", west.url+"/"), "Changed: region west")
	require.Contains(t, runRegion(t, ExitFailed, "remove east"), "is the authoritative one")

	t.Setenv("OS_REGION_NAME", "east")
	require.Equal(t, "Region west is authoritative.\n", runRegion(t, 0, "promote -address", west.url))
	stopEast()
	t.Setenv("OS_AUTH_URL", west.url+"/identity/v3")
	t.Setenv("OS_REGION_NAME", "west")
	require.Regexp(t, `east +\S+ +down`, runRegion(t, 0, "list"))
	require.Contains(t, runRegion(t, 0, "remove east"), "Removed: region east")
	require.NotContains(t, runRegion(t, 0, "list"), "east")
}

func TestRegionOfACommand(t *testing.T) {
	east, west, _ := newRegions(t)
	joinRegions(t, east, west)
	answering := func(flags ...string) string {
		t.Helper()
		return strings.TrimSpace(runRegion(t, 0, "list", append(flags, "-t",
			"{{range .}}{{if .local}}{{.name}}{{end}}{{end}}")...))
	}
	require.Equal(t, "east", answering())
	require.Equal(t, "west", answering("-address", west.url))
	t.Setenv("OS_REGION_NAME", "west")
	require.Equal(t, "west", answering())
	require.Equal(t, "east", answering("-address", east.url))
	for path, want := range map[string]string{"/identity/v3": west.url + "/identity/v3",
		"/v1/regions": `"url": "` + west.url + `",\s+"local": true`} {
		require.Regexp(t, want, run(t, "api", "GET", path).out)
		require.Contains(t, fmt.Sprint(run(t, "api", "-region", "mars", "GET", path)), "want east or west")
	}
	t.Setenv("KILONOVA_REGION", "east")
	require.Equal(t, "east", answering())
	require.Equal(t, "west", answering("-region", "west"))
}
