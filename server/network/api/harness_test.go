package api

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/network"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The tokens of the tests are ROLE@PROJECT.
const (
	admin      = "admin@boss"
	member     = "member@p1"
	manager    = "manager@p1"
	reader     = "reader@p1"
	other      = "member@p2"
	serviceFor = "service@services"
)

// callers has the tokens by their names in tables of requests.
var callers = map[string]string{"member": member, "manager": manager, "admin": admin, "service": serviceFor,
	"other": other}

type tokens struct{}

func (tokens) Verify(text string) (*httpapi.Token, error) {
	role, project, ok := strings.Cut(text, "@")
	implied := map[string][]string{"admin": {"admin", "manager", "member", "reader"},
		"manager": {"manager", "member", "reader"}, "member": {"member", "reader"}, "reader": {"reader"},
		"service": {"service"}}[role]
	if !ok || implied == nil {
		return nil, errors.New("no token")
	}
	return &httpapi.Token{UserID: "u", ProjectID: structs.ProjectID(project), Roles: implied}, nil
}

// cloud is the service over HTTP on a core of one server.
type cloud struct {
	t    testing.TB
	core *coretest.Core
	url  string
}

func newCloud(t testing.TB) *cloud {
	t.Helper()
	c := &cloud{t: t, core: coretest.New()}
	options := network.Options{VLANs: []networks.VLANRange{{PhysicalNetwork: "tagged", First: 7, Last: 9}}}
	h, err := httpapi.NewHandler(c.core, Services(network.New(c.core, options)), httpapi.Options{Auth: tokens{}})
	require.NoError(t, err)
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	c.url = server.URL
	return c
}

// host registers a host whose agent can carry VXLAN networks and the physical network physnet1.
func (c *cloud) host(name string) *instances.Host {
	c.t.Helper()
	h := c.core.AddHost(name)
	require.NoError(c.t, fsmtest.Propose(c.core, networks.AgentRegister, &networks.AgentRegisterRequest{
		Agent: networks.Agent{HostID: h.ID, Host: name, Zone: h.Zone, Tunnel: netip.MustParseAddr("192.0.2.1"),
			Physical: []string{"physnet1"}, StartedAt: structs.TimeOf(time.Now())}}))
	return h
}

// wired reports a port as connected by its host.
func (c *cloud) wired(id string) {
	c.t.Helper()
	p := networks.GetPort(c.core.Stale(), structs.PortID(id))
	require.NoError(c.t, fsmtest.Propose(c.core, networks.PortReported, &networks.PortReportRequest{
		HostID: p.Binding.HostID, Now: structs.TimeOf(time.Now()), Ports: []networks.PortReport{
			{PortID: p.ID, Generation: p.Binding.Generation, Status: networks.PortActive}}}))
}

// answer is an HTTP answer read to its end.
type answer struct {
	t      testing.TB
	status int
	body   []byte
}

// do sends a request. Paths begin below /network/v2.0; header lines are "Name: value".
func (c *cloud) do(token, method, path, body string, header ...string) answer {
	c.t.Helper()
	req, err := http.NewRequestWithContext(c.t.Context(), method, c.url+"/network/v2.0"+path, strings.NewReader(body))
	require.NoError(c.t, err)
	req.Header.Set("X-Auth-Token", token)
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	for _, h := range header {
		k, v, _ := strings.Cut(h, ": ")
		req.Header.Set(k, v)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Do(req)
	require.NoError(c.t, err)
	defer func() { _ = res.Body.Close() }()
	b, err := io.ReadAll(res.Body)
	require.NoError(c.t, err)
	require.NotEmpty(c.t, res.Header.Get("X-Openstack-Request-Id"), "%s %s: %s %s", method, path, res.Status, b)
	return answer{c.t, res.StatusCode, b}
}

func (c *cloud) get(token, path string) answer { c.t.Helper(); return c.do(token, "GET", path, "") }

func (c *cloud) post(token, path, body string) answer {
	c.t.Helper()
	return c.do(token, "POST", path, body)
}

func (c *cloud) put(token, path, body string) answer {
	c.t.Helper()
	return c.do(token, "PUT", path, body)
}

func (c *cloud) delete(token, path string) answer {
	c.t.Helper()
	return c.do(token, "DELETE", path, "")
}

// want demands a status.
func (a answer) want(status int) answer {
	a.t.Helper()
	require.Equal(a.t, status, a.status, string(a.body))
	return a
}

// refused demands a status and the type of the error.
func (a answer) refused(status int, kind string) {
	a.t.Helper()
	a.want(status)
	var body struct {
		NeutronError *struct{ Type, Message, Detail *string }
	}
	require.NoError(a.t, json.Unmarshal(a.body, &body), string(a.body))
	require.NotNil(a.t, body.NeutronError, string(a.body))
	require.Equal(a.t, kind, *body.NeutronError.Type, string(a.body))
	require.NotEmpty(a.t, *body.NeutronError.Message)
	require.NotNil(a.t, body.NeutronError.Detail)
}

// json returns the body, or the object under a key of it.
func (a answer) json(key ...string) map[string]any {
	a.t.Helper()
	var v map[string]any
	require.NoError(a.t, json.Unmarshal(a.body, &v), string(a.body))
	for _, k := range key {
		v, _ = v[k].(map[string]any)
		require.NotNil(a.t, v, "no %s in %s", k, a.body)
	}
	return v
}

// list returns the objects under a key of a successful GET.
func (a answer) list(key string) []map[string]any { a.t.Helper(); return a.want(200).objects(key) }

func (a answer) objects(key string) []map[string]any {
	a.t.Helper()
	var v map[string]json.RawMessage
	require.NoError(a.t, json.Unmarshal(a.body, &v), string(a.body))
	var all []map[string]any
	require.NoError(a.t, json.Unmarshal(v[key], &all), string(a.body))
	return all
}

// make creates a resource and returns its id. kind is the key of the body.
func (c *cloud) make(token, kind, attributes string) string {
	c.t.Helper()
	path := "/" + strings.ReplaceAll(kind, "_", "-") + "s"
	return c.post(token, path, `{"`+kind+`": {`+attributes+`}}`).want(201).json(kind)["id"].(string)
}

// network creates a network with the subnet 10.0.0.0/24.
func (c *cloud) network(token, name string) (id, subnet string) {
	c.t.Helper()
	id = c.make(token, "network", `"name": "`+name+`"`)
	return id, c.make(token, "subnet", `"network_id": "`+id+`", "ip_version": 4, "cidr": "10.0.0.0/24"`)
}

// external creates an external network with the subnet 198.51.100.0/24, whose pool has few
// addresses.
func (c *cloud) external() (id, subnet string) {
	c.t.Helper()
	id = c.make(admin, "network", `"name": "public", "router:external": true, "provider:network_type": "flat",
		"provider:physical_network": "physnet1"`)
	return id, c.make(admin, "subnet", `"network_id": "`+id+`", "ip_version": 4, "cidr": "198.51.100.0/24",
		"enable_dhcp": false, "allocation_pools": [{"start": "198.51.100.20", "end": "198.51.100.25"}]`)
}

// snapshot returns all that the service stores, to compare it before and after a refused request.
func (c *cloud) snapshot() string {
	c.t.Helper()
	rd := c.core.Stale()
	b, err := json.Marshal([]any{slices.Collect(networks.Networks(rd)), slices.Collect(networks.Subnets(rd)),
		slices.Collect(networks.Ports(rd)), slices.Collect(networks.Routers(rd)),
		slices.Collect(networks.FloatingIPs(rd)), slices.Collect(networks.AddressGroups(rd)),
		slices.Collect(networks.SecurityGroups(rd)), slices.Collect(networks.SecurityGroupRules(rd)),
		slices.Collect(networks.SubnetPools(rd)), slices.Collect(networks.AddressScopes(rd)),
		slices.Collect(networks.Shares(rd)), slices.Collect(networks.Quotas(rd)), networks.QuotaUsage(rd, "p1")})
	require.NoError(c.t, err)
	return string(b)
}
