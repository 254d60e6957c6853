package native

import (
	"bufio"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/problem"
)

// fakeAuth accepts the token "admin", an administrator in project p1. Any other token is a user of
// the project with the token's name. off makes every token invalid.
type fakeAuth struct{ off atomic.Bool }

func (a *fakeAuth) Verify(text string) (*httpapi.Token, error) {
	if a.off.Load() {
		return nil, structs.Errorf(structs.KindUnauthorized, "no")
	}
	t := &httpapi.Token{UserID: "u", ProjectID: structs.ProjectID(text), Roles: []string{"member", "reader"},
		ExpiresAt: structs.TimeOf(time.Now().Add(time.Hour))}
	if text == "admin" {
		t.ProjectID, t.Roles = "p1", []string{"admin", "manager", "member", "reader"}
	}
	return t, nil
}

type world struct {
	t    *testing.T
	core *coretest.Core
	auth *fakeAuth
	srv  *httptest.Server
	host *instances.Host
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{t: t, core: coretest.New(), auth: &fakeAuth{}}
	w.core.Info = nomadlike.ClusterInfo{ServerID: "s1", Region: "RegionOne", LeaderID: "s1",
		LeaderAddr: "10.0.0.1:4747", IsLeader: true,
		Peers:  []nomadlike.Peer{{ID: "s1", Addr: "10.0.0.1:4747", Voter: true, Leader: true}},
		Duties: []nomadlike.DutyStatus{{Name: "token-keys", Running: true}}}
	w.core.Agents = []nomadlike.Member{{Name: "s1", Addr: "10.0.0.1:4748", Role: "server", Status: "alive"}}
	w.host = w.core.AddHost("node1")
	metrics := http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
		_, _ = rw.Write([]byte("kilonova_up 1\n"))
	})
	services := Services(Options{Auth: w.auth, Version: "1.2.3", Metrics: metrics, Heartbeat: 20 * time.Millisecond,
		Compute:  compute.New(w.core, compute.Options{}, compute.Services{}),
		Problems: problem.New(w.core, problem.Options{})})
	rules, err := policy.New(httpapi.PolicyRules(services))
	require.NoError(t, err)
	h, err := httpapi.NewHandler(w.core, services, httpapi.Options{Auth: w.auth, Policy: policy.NewLive(rules)})
	require.NoError(t, err)
	w.srv = httptest.NewServer(h)
	t.Cleanup(w.srv.Close)
	return w
}

const (
	userData = "c2VjcmV0LXVzZXItZGF0YQ"
	hash     = "$2a$04$secrethash"
	keyBytes = "0123456789abcdefSECRETKEYSECRETK"
)

func (w *world) create(project structs.ProjectID, name string) structs.InstanceID {
	w.t.Helper()
	id := structs.InstanceID(nomadlike.NewUUID())
	op := instances.Operation{ID: structs.OperationID(nomadlike.NewUUID()), InstanceID: id, ProjectID: project,
		UserID: "u", Kind: instances.OpBuild}
	_, err := commands.InstanceCreate.Propose(context.Background(), w.core, &instances.InstanceCreateRequest{
		MinCount: 1, Now: structs.TimeOf(time.Now()),
		Instances: []instances.Instance{
			{ID: id, ProjectID: project, UserID: "u", Name: name, UserData: []byte(userData), PublicKeys: []string{
				"ssh-secret-key"}, SchedulerHints: []byte(`{"hint":"secret-hint"}`),
				Flavor: instances.Flavor{ID: "1", VCPUs: 1, MemoryMiB: 64, RootGiB: 1}}},
		Operations: []instances.Operation{op}, Evaluations: []instances.Evaluation{
			{ID: structs.EvaluationID(nomadlike.NewUUID()), InstanceID: id, OperationID: op.ID,
				Status: instances.EvalPending}}})
	require.NoError(w.t, err)
	return id
}

// secrets adds records to the state whose contents no response may have.
func (w *world) secrets() {
	ctx := context.Background()
	_, err := identities.IdentityUpsert.Propose(ctx, w.core, &identities.IdentityUpsertRequest{
		Users: []identities.User{{ID: "u", Name: "secret-user-name", PasswordHash: []byte(hash)}}})
	require.NoError(w.t, err)
	_, err = identities.TokenKeyRotate.Propose(ctx, w.core, &identities.TokenKeyRotateRequest{
		Key: identities.TokenKey{ID: "secret-key-id", Key: []byte(keyBytes)}})
	require.NoError(w.t, err)
}

var forbidden = []string{userData, "ssh-secret-key", "secret-hint", hash, keyBytes, "secret-key-id", "secret-user-name",
	`"table":"token_keys"`, `"table":"users"`, `"session"`}

func (w *world) request(ctx context.Context, method, path, token, body string) *http.Response {
	w.t.Helper()
	r, err := http.NewRequestWithContext(ctx, method, w.srv.URL+"/v1"+path, strings.NewReader(body))
	require.NoError(w.t, err)
	if token != "" {
		r.Header.Set("X-Auth-Token", token)
	}
	r.Header.Set(passphraseHeader, "a long passphrase")
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	resp, err := http.DefaultClient.Do(r)
	require.NoError(w.t, err)
	w.t.Cleanup(func() { _ = resp.Body.Close() })
	return resp
}

func (w *world) get(path, token string) (int, string, http.Header) {
	w.t.Helper()
	resp := w.request(w.t.Context(), "GET", path, token, "")
	var b strings.Builder
	_, err := bufio.NewReader(resp.Body).WriteTo(&b)
	require.NoError(w.t, err)
	return resp.StatusCode, b.String(), resp.Header
}

// TestAccess requests every route without a token, as a user and as an administrator. Users must
// not see the cluster or the instances of other projects, and no response may have a secret.
func TestAccess(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.secrets()
	mine, other := w.create("p1", "mine"), w.create("p2", "other")
	w.core.Drive(nil)
	w.addPort(nil, func(*networks.Port) {})
	w.addVolume("own", "p1")
	w.addVolume("foreign", "p2")
	opOf := func(i structs.InstanceID) string {
		for o := range instances.OperationsOfInstance(w.core.Stale(), i) {
			return string(o.ID)
		}
		return ""
	}
	host := string(w.host.ID)
	cases := []struct {
		path              string
		none, user, admin int
	}{
		{"/agent/self", 401, 403, 200}, {"/agent/members", 401, 403, 200}, {"/agent/health", 200, 200, 200},
		{"/status/leader", 401, 403, 200}, {"/status/peers", 401, 403, 200},
		{"/operator/raft/peers", 401, 403, 200}, {"/hosts", 401, 403, 200}, {"/hosts/" + host, 401, 403, 200},
		{"/operator/lost-objects", 401, 403, 200},
		{"/operator/snapshot", 401, 403, -1}, // has the secrets; see TestSnapshot
		{"/hosts/node1", 401, 403, 200}, {"/hosts/nosuch", 401, 403, 404},
		{"/ports/" + testPort, 401, 403, 200}, {"/ports/nosuch", 401, 403, 404},
		{"/instances", 401, 200, 200}, {"/instances?all_projects=true", 401, 403, 200},
		{"/instances?project=p2", 401, 403, 200}, {"/instances/" + string(mine), 401, 200, 200},
		{"/instances/" + string(other), 401, 404, 200}, {"/instances/nosuch", 401, 404, 404},
		{"/instances/" + string(mine) + "/rdp", 401, 403, -1}, // needs Compute; see package command
		{"/instances/" + string(mine) + "/ssh", 401, -1, -1},
		{"/operations", 401, 200, 200}, {"/operations?all_projects", 401, 403, 200},
		{"/operations?instance=" + string(other), 401, 200, 200}, {"/operations/" + opOf(mine), 401, 200, 200},
		{"/operations/" + opOf(other), 401, 404, 200}, {"/operations/nosuch", 401, 404, 404},
		{"/event/stream?table=token_keys", 401, 400, 400}, {"/event/stream?table=users", 401, 400, 400},
		{"/event/stream?all_projects=true&table=hosts", 401, 403, -1},
		{"/agent/pprof/heap", 401, 403, 200}, {"/agent/pprof/cpu?seconds=1", 401, 403, 200},
		{"/hosts/missing/pprof/heap", 401, 403, 404},
		{"/agent/pprof/cpu?seconds=0", 401, 400, 400}, {"/agent/pprof/cmdline", 401, 403, 404},
		{"/history", 401, 403, 200}, {"/policy/allowed", 401, 200, 200}, {"/hosts?view=columns", 401, 403, 200},
		{"/problems", 401, 200, 200}, {"/problems?project=p2", 401, 403, 200}, {"/problems?project=", 401, 400, 400},
		{"/orphans", 401, 403, 200}, {"/volume-stores", 401, 403, 200},
		{"/capacity", 401, 403, 200}, {"/capacity/failover", 401, 403, 200}, {"/capacity/failover?by=x", 401, 400, 400},
		{"/volumes", 401, 200, 200}, {"/volumes?all_projects", 401, 403, 200},
		{"/volumes/own", 401, 200, 200}, {"/volumes/foreign", 401, 404, 200},
		{"/instances?foo=1", 401, 400, 400}, {"/instances?index=x", 401, 400, 400},
		{"/instances?index=1&wait=soon", 401, 400, 400}, {"/nosuch", 404, 404, 404}, {"/metrics", 401, 403, 200},
		{"/metrics/targets", 401, 403, 200}, {"/metrics/hosts/node1", 401, 403, 200},
	}
	for _, c := range cases {
		for token, want := range map[string]int{"": c.none, "p1": c.user, "admin": c.admin} {
			if want < 0 {
				continue
			}
			code, body, _ := w.get(c.path, token)
			assert.Equal(t, want, code, "%q %s %s", token, c.path, body)
			for _, s := range forbidden {
				assert.NotContains(t, body, s, c.path)
			}
			if token == "p1" && code == 200 && strings.HasPrefix(c.path, "/instances") ||
				strings.HasPrefix(c.path, "/operations") && token == "p1" {
				assert.NotContains(t, body, "node1", "a user must not see host names")
				assert.NotContains(t, body, host)
				if !strings.Contains(c.path, string(other)) {
					assert.NotContains(t, body, string(other))
				}
			}
		}
	}
	s := &service{opts: Options{Metrics: http.NotFoundHandler()}}
	for _, r := range slices.Concat(s.serverRoutes(), s.hostRoutes(), s.instanceRoutes(), s.cloudRoutes(),
		s.metricsRoutes()) {
		path := strings.NewReplacer("{id}", "[^/?]+", "{name}", "[^/?]+").Replace(r.Path)
		template := regexp.MustCompile("^" + path + `(\?|$)`)
		assert.True(t, r.Method != "GET" || slices.ContainsFunc(cases, func(c struct {
			path              string
			none, user, admin int
		}) bool {
			return template.MatchString(c.path)
		}), "no case for the route %s", r.Path)
	}
}

func TestShow(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.create("p1", "vm")
	_, body, _ := w.get("/instances/"+string(id), "admin")
	var v instanceView
	require.NoError(t, json.Unmarshal([]byte(body), &v))
	require.NotNil(t, v.Operation, "the running operation is missing")
	assert.Equal(t, "place", v.Operation.Step)
	w.core.Drive(nil)
	_, body, _ = w.get("/instances/"+string(id), "admin")
	v = instanceView{}
	require.NoError(t, json.Unmarshal([]byte(body), &v))
	assert.Equal(t, "active", v.VMState)
	assert.Equal(t, "node1", v.Host)
	assert.Equal(t, "up", v.HostStatus)
	assert.Nil(t, v.Operation)

	_, body, _ = w.get("/hosts/node1", "admin")
	var h hostView
	require.NoError(t, json.Unmarshal([]byte(body), &h))
	assert.Equal(t, int64(1), *h.Instances)
	assert.Equal(t, int64(4000), h.Capacity.VCPUs)
	assert.Equal(t, int64(64), h.Used.MemoryMiB)

	_, body, _ = w.get("/operations?instance="+string(id), "p1")
	var ops struct{ Operations []operationView }
	require.NoError(t, json.Unmarshal([]byte(body), &ops))
	require.Len(t, ops.Operations, 1)
	assert.Equal(t, "succeeded", ops.Operations[0].Status)
	assert.NotEmpty(t, ops.Operations[0].History)
}

// TestExplanation: an instance has the explanation of its placement. Only administrators see the
// names of hosts in it.
func TestExplanation(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.create("p1", "vm")
	var p instances.Placement
	for e := range instances.PendingEvaluations(w.core.Stale()) {
		p = instances.Placement{EvaluationID: e.ID, InstanceID: e.InstanceID, OperationID: e.OperationID,
			Explanation: &instances.Explanation{
				Hosts: 1, Refused: []instances.FilterCount{
					{Filter: "ComputeFilter", Count: 1, Example: "node1: host is down"}}}}
	}
	_, err := commands.PlanApply.Propose(t.Context(), w.core, &instances.PlanApplyRequest{
		Placements: []instances.Placement{p}, Now: 1})
	require.NoError(t, err)
	_, body, _ := w.get("/instances/"+string(id), "admin")
	assert.Contains(t, body,
		`"explanation":{"hosts":1,"refused":[{"filter":"ComputeFilter","count":1,"example":"node1: host is down"}]}`)
	_, body, _ = w.get("/instances/"+string(id), "p1")
	assert.Contains(t, body, `"explanation":{"hosts":1,"refused":[{"filter":"ComputeFilter","count":1}]}`)
	assert.Contains(t, body, "ComputeFilter refused 1")
	assert.NotContains(t, body, "node1", "the fault must not name the host either")
	_, body, _ = w.get("/operations/"+string(p.OperationID), "p1")
	assert.Contains(t, body, "No valid host")
	assert.NotContains(t, body, "node1")
}

func TestPages(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for range 3 {
		w.create("p1", "vm")
	}
	type body struct {
		Instances []instanceView
		Next      string
	}
	var first, second body
	_, b, h := w.get("/instances?limit=2&index=1", "p1")
	require.NoError(t, json.Unmarshal([]byte(b), &first))
	assert.Len(t, first.Instances, 2)
	assert.Contains(t, first.Next, "marker="+first.Instances[1].ID)
	assert.NotContains(t, first.Next, "index=")
	assert.Equal(t, strconv.FormatUint(w.core.Stale().Index(), 10), h.Get("X-Kilonova-Index"))
	_, b, _ = w.get(strings.TrimPrefix(first.Next, w.srv.URL+"/v1"), "p1")
	require.NoError(t, json.Unmarshal([]byte(b), &second))
	assert.Len(t, second.Instances, 1)
	assert.Empty(t, second.Next)
}

// TestBlocking: a blocking query returns after a change of its result, and ignores other changes.
func TestBlocking(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	index := w.core.Stale().Index()
	ask := func(path string) chan string {
		out := make(chan string, 1)
		go func() {
			_, body, _ := w.get(path, "p1")
			out <- body
		}()
		return out
	}
	at := "&index=" + strconv.FormatUint(index, 10)
	mine := ask("/instances?wait=1m" + at)
	foreign := w.create("p2", "other")
	id := w.create("p1", "mine")
	select {
	case body := <-mine:
		assert.Contains(t, body, string(id))
		assert.NotContains(t, body, string(foreign))
	case <-time.After(20 * time.Second):
		t.Fatal("the change did not wake the query")
	}
	// The change is after the index, so the query returns at once.
	assert.Contains(t, <-ask("/instances?wait=1m"+at), string(id))
	// Without a change the query returns after its wait.
	started := time.Now()
	_, _, h := w.get("/instances?wait=50ms&index="+strconv.FormatUint(w.core.Stale().Index(), 10), "p1")
	assert.GreaterOrEqual(t, time.Since(started), 50*time.Millisecond)
	assert.Equal(t, strconv.FormatUint(w.core.Stale().Index(), 10), h.Get("X-Kilonova-Index"))
	_, _, h = w.get("/instances?stale=true", "p1")
	assert.NotEmpty(t, h.Get("X-Kilonova-Index"))
}

func TestAgent(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, body, _ := w.get("/agent/self", "admin")
	assert.Contains(t, body, `"version":"1.2.3"`)
	assert.Contains(t, body, `"duties":[{"name":"token-keys","running":true,"runs":0,"last_error":""}]`)
	_, body, _ = w.get("/status/leader", "admin")
	assert.JSONEq(t, `{"id":"s1","addr":"10.0.0.1:4747"}`, body)
	_, body, _ = w.get("/operator/raft/peers", "admin")
	assert.Contains(t, body, `{"id":"s1","name":"","addr":"10.0.0.1:4747","voter":true,"leader":true,"health":"ok"`)
	assert.Equal(t, 403, w.request(t.Context(), "PUT", "/agent/join", "p1", `{"addresses":["a:1"]}`).StatusCode)
	assert.Equal(t, 400, w.request(t.Context(), "PUT", "/agent/join", "admin", `{"addresses":[]}`).StatusCode)
	assert.Equal(t, 200, w.request(t.Context(), "PUT", "/agent/join", "admin", `{"addresses":["a:1"]}`).StatusCode)
}

func TestRemovePeer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.core.Info.Peers = append(w.core.Info.Peers, nomadlike.Peer{ID: "s2", Voter: true}, nomadlike.Peer{
		ID: "s3", Voter: true})
	w.core.Removable = func(id structs.ServerID, force bool) error {
		if id == "s1" || id == "s2" && !force {
			return structs.Errorf(structs.KindConflict, "not %s", id)
		}
		return nil
	}
	const peers = "/operator/raft/peers/"
	for _, c := range []struct {
		path, token string
		want        int
	}{
		{"s3", "", 401}, {"s3", "p1", 403}, {"s9", "admin", 404}, {"s1", "admin", 409}, {"s1?force=true", "admin", 409},
		{"s2", "admin", 409}, {"s2?force=false", "admin", 409},
		{"s3?force=perhaps", "admin", 400}, {"s3?index=1", "admin", 400}, {"s2?force=true", "admin", 204},
		{"s3", "admin", 204}, {"s3", "admin", 404},
	} {
		assert.Equal(t, c.want, w.request(t.Context(), "DELETE", peers+c.path, c.token, "").StatusCode, "%q %s",
			c.token, c.path)
	}
	assert.Len(t, w.core.Cluster().Peers, 1)
}

func TestDeleteHost(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := w.create("p1", "vm")
	w.core.Drive(nil)
	remove := func(path, token string) int {
		return w.request(t.Context(), "DELETE", "/hosts/"+path, token, "").StatusCode
	}
	assert.Equal(t, 401, remove("node1", ""))
	assert.Equal(t, 403, remove("node1", "p1"))
	assert.Equal(t, 404, remove("nosuch", "admin"))
	assert.Equal(t, 400, remove("node1?force=perhaps", "admin"))
	assert.Equal(t, 409, remove("node1?force=true", "admin"),
		"a host that is up and has an instance must not be deleted")
	_, err := commands.HostStatus.Propose(t.Context(), w.core, &instances.HostStatusRequest{
		Changes: []instances.HostStatusChange{{HostID: w.host.ID, Epoch: 1, Status: instances.HostDown}}})
	require.NoError(t, err)
	_, err = commands.OperationCreate.Propose(t.Context(), w.core, &instances.OperationCreateRequest{
		Operation: instances.Operation{ID: "op", InstanceID: id, ProjectID: "p1", Kind: instances.OpDelete}})
	require.NoError(t, err)
	assert.Equal(t, 409, remove("node1", "admin"), "the guest may still exist on the host")
	assert.NotNil(t, instances.GetHost(w.core.Stale(), w.host.ID))
	assert.Equal(t, 204, remove("node1?force", "admin"))
	assert.Nil(t, instances.GetHost(w.core.Stale(), w.host.ID))
	assert.Equal(t, 404, remove(string(w.host.ID), "admin"))
	again := w.core.AddHost("node1")
	_, err = commands.HostStatus.Propose(t.Context(), w.core, &instances.HostStatusRequest{
		Changes: []instances.HostStatusChange{{HostID: again.ID, Epoch: again.Epoch, Status: instances.HostDown}}})
	require.NoError(t, err)
	assert.Equal(t, 204, remove(string(again.ID), "admin"))
}

func TestHealth(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	core.Unready = structs.Errorf(structs.KindUnavailable, "there is no leader")
	h, err := httpapi.NewHandler(core, Services(Options{}), httpapi.Options{})
	require.NoError(t, err)
	rec := httptest.NewRecorder()
	h.ServeHTTP(rec, httptest.NewRequest("GET", "/v1/agent/health", nil))
	assert.Equal(t, 503, rec.Code)
	assert.JSONEq(t, `{"healthy":false,"message":"there is no leader"}`, rec.Body.String())
}
