package metadata

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata/guesthttp"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const secret = "s3cret"

type core struct {
	*fsmtest.Machine
	err error
}

func (c core) Read(context.Context) (state.Reader, error) { return c.Store.Snapshot(), c.err }

// newHandler serves the instance "web" of project "p". The other APIs answer 418.
func newHandler(t *testing.T, readErr error) http.Handler {
	c := core{fsmtest.New(), readErr}
	c.Write(func(tx *state.Txn) {
		instances.PutInstance(tx, &instances.Instance{ID: "web", Num: 1, ProjectID: "p", Hostname: "web",
			UserData: []byte("hello")})
		instances.PutInstance(tx, &instances.Instance{ID: "deleted", Num: 2, ProjectID: "p", VM: instances.VMDeleted,
			DeletedAt: 1})
	})
	vendor, err := guesthttp.NewVendorData(guesthttp.VendorDataConfig{Static: []byte(`{"a":1}`)})
	require.NoError(t, err)
	return Handler(c, Options{Secret: secret, VendorData: vendor, Logger: hclog.NewNullLogger()},
		http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) }))
}

func sign(value string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(value))
	return hex.EncodeToString(mac.Sum(nil))
}

// get sends a request with headers of the form NAME=VALUE.
func get(h http.Handler, path string, headers ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(http.MethodGet, path, nil), httptest.NewRecorder()
	for _, header := range headers {
		name, value, _ := strings.Cut(header, "=")
		r.Header.Add(name, value)
	}
	h.ServeHTTP(w, r)
	return w
}

func TestHeaders(t *testing.T) {
	t.Parallel()
	h := newHandler(t, nil)
	const path, id, project, signature = "/latest/user-data", "X-Instance-ID=", "X-Tenant-ID=",
		"X-Instance-ID-Signature="
	good := []string{id + "web", project + "p", signature + sign("web")}
	for name, c := range map[string]struct {
		status  int
		headers []string
	}{
		"good":            {200, good},
		"no proxy":        {418, []string{project + "p", "X-Forwarded-For=10.0.0.5"}},
		"no instance":     {400, good[1:]},
		"no signature":    {400, good[:2]},
		"no project":      {400, []string{good[0], good[2]}},
		"two instances":   {400, append([]string{id + "web"}, good...)},
		"other signature": {403, []string{good[0], good[1], signature + sign("other")}},
		"other project":   {404, []string{good[0], project + "q", good[2]}},
		"unknown":         {404, []string{id + "other", good[1], signature + sign("other")}},
		"deleted":         {404, []string{id + "deleted", good[1], signature + sign("deleted")}},
		"load balancer": {400, []string{"X-Metadata-Provider=lb", "X-Forwarded-For=10.0.0.5",
			"X-Metadata-Provider-Signature=" + sign("lb")}},
	} {
		w := get(h, path, c.headers...)
		require.Equal(t, c.status, w.Code, name)
		require.Equal(t, c.status == 200, strings.Contains(w.Body.String(), "hello"), name)
	}
	require.Equal(t, 404, get(h, "/v1/metrics", good...).Code, "guests must not reach other APIs")

	w := get(newHandler(t, structs.Errorf(structs.KindUnavailable, "server-1 has no leader")), path, good...)
	require.Equal(t, 500, w.Code)
	require.NotContains(t, w.Body.String(), "server-1")
}

// neutronProxy sends requests through the handler of Neutron's metadata agent. Only its search for
// the guest's port is replaced.
const neutronProxy = `
import sys, types, webob
from neutron.agent.metadata.agent import MetadataProxyHandler

host, port = sys.argv[1].split(":")

def ask(path, post=None, project="p", secret=sys.argv[2]):
    proxy = MetadataProxyHandler.__new__(MetadataProxyHandler)
    proxy.conf = types.SimpleNamespace(nova_metadata_host=host, nova_metadata_port=port,
        nova_metadata_protocol="http", nova_metadata_insecure=False, auth_ca_cert=None, nova_client_cert=None,
        nova_client_priv_key=None, metadata_proxy_shared_secret=secret)
    proxy._get_instance_and_tenant_id = proxy._get_instance_and_project_id = lambda *a, **kw: ("web", project)
    request = webob.Request.blank(path, POST=post, headers={"X-Forwarded-For": "10.0.0.5"})
    answer = request.get_response(proxy)
    print(answer.status_int, *answer.body.decode().split() if answer.status_int == 200 else [])

ask("/latest/meta-data/hostname")
ask("/openstack/latest/vendor_data.json")
ask("/openstack/latest/user_data", secret="wrong")
ask("/openstack/latest/user_data", project="q")
for post in b"x" * 1021, b"first", b"second", None:
    ask("/openstack/latest/password", post)
`

func TestNeutronProxy(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	const python = "/usr/bin/python3" // Debian's package is for this one
	if err := exec.Command(python, "-c", "import neutron").Run(); err != nil {
		testtool.Missing(t, "Neutron is not installed")
	}
	server := httptest.NewServer(newHandler(t, nil))
	defer server.Close()
	var stderr strings.Builder
	cmd := exec.Command(python, "-c", neutronProxy, server.Listener.Addr().String(), secret)
	cmd.Env, cmd.Stderr = append(os.Environ(), "no_proxy=*"), &stderr
	out, err := cmd.Output()
	require.NoError(t, err, stderr.String())
	require.Equal(t, []string{"200 web.novalocal", `200 {"a":1}`, "403", "404", "400", "200", "409", "200 first", ""},
		strings.Split(string(out), "\n"), stderr.String())
}
