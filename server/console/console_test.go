package console

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/coder/websocket"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike/consolestream"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/policy/revocation"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// world is a server with the instances a and b, whose consoles the test plays.
type world struct {
	*coretest.Core
	t       *testing.T
	ctx     context.Context
	url     string
	handler *handler
	guests  chan guest
	refusal error // of OpenConsole

	mu  sync.Mutex
	log bytes.Buffer
}

type guest struct {
	net.Conn
	consolestream.Request
}

func newWorld(t *testing.T, change ...func(*world)) *world {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	w := &world{Core: coretest.New(), t: t, ctx: ctx, guests: make(chan guest, 10)}
	w.put(&instances.Instance{ID: "a", Name: "first", HostID: "h1"})
	w.put(&instances.Instance{ID: "b", Name: "second", HostID: "h1"})
	w.handler = Handler(w, Options{Origins: []string{"", "https://Horizon.example:443/"}, MaxPerInstance: 3,
		MaxPerServer: 10, MaxPerProject: 10,
		Logger: hclog.New(&hclog.LoggerOptions{Output: &w.log, Mutex: &w.mu, Level: hclog.Trace})},
		http.RedirectHandler("/next", http.StatusTeapot)).(*handler)
	for _, f := range change {
		f(w)
	}
	w.url = serve(t, w.handler)
	return w
}

func serve(t *testing.T, h http.Handler) string {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.URL
}

func (w *world) put(ins *instances.Instance) {
	w.Write(func(tx *state.Txn) { instances.PutInstance(tx, ins) })
}

func (w *world) OpenConsole(_ context.Context, req *consolestream.Request) (io.ReadWriteCloser, error) {
	if w.refusal != nil {
		return nil, w.refusal
	}
	here, there := net.Pipe()
	_ = there.SetDeadline(time.Now().Add(time.Minute))
	w.guests <- guest{there, *req}
	return here, nil
}

// token returns a new token for a console of instance a.
func (w *world) token(kind string, change ...func(*instances.ConsoleToken)) string {
	token, now := rand.Text(), structs.TimeOf(time.Now())
	record := instances.ConsoleToken{Hash: instances.ConsoleTokenHash(token), InstanceID: "a", HostID: "h1",
		Kind: kind, CreatedAt: now, ExpiresAt: now.Add(time.Hour)}
	for _, f := range change {
		f(&record)
	}
	_, err := instances.ConsoleTokenCreate.Propose(w.ctx, w, &instances.ConsoleTokenCreateRequest{Token: record})
	require.NoError(w.t, err)
	return token
}

func readOnly(t *instances.ConsoleToken) { t.ReadOnly = true }

func (w *world) revoke(id structs.InstanceID) {
	_, err := instances.ConsoleTokenRevoke.Propose(w.ctx, w, &instances.ConsoleTokenRevokeRequest{InstanceID: id})
	require.NoError(w.t, err)
}

// dial returns the status of a WebSocket's handshake, and the WebSocket if it is 101.
func (w *world) dial(path string, origin ...string) (*websocket.Conn, int) {
	ws, response, err := websocket.Dial(w.ctx, w.url+prefix+path, &websocket.DialOptions{
		Subprotocols: []string{"binary"}, HTTPHeader: http.Header{"Origin": origin}})
	require.NotNil(w.t, response, "%v", err)
	if response.StatusCode == http.StatusForbidden && origin == nil {
		require.True(w.t, response.Close, "a bad token ends the connection")
	}
	if ws != nil {
		w.t.Cleanup(func() { _ = ws.CloseNow() })
	}
	return ws, response.StatusCode
}

func (w *world) status(path string, origin ...string) int {
	_, status := w.dial(path, origin...)
	return status
}

// open returns both ends of a session.
func (w *world) open(kind, token string) (*viewer, guest) {
	w.t.Helper()
	ws, status := w.dial(kind + "?token=" + token)
	require.Equal(w.t, http.StatusSwitchingProtocols, status)
	require.Equal(w.t, "binary", ws.Subprotocol())
	stop := context.AfterFunc(w.ctx, func() { _ = ws.CloseNow() })
	w.t.Cleanup(func() { stop() })
	return &viewer{ws: ws}, <-w.guests
}

func (w *world) get(path string) (*http.Response, string) {
	response, err := http.Get(w.url + path)
	require.NoError(w.t, err)
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	require.NoError(w.t, err)
	return response, string(body)
}

func send(t *testing.T, to io.Writer, text string) {
	t.Helper()
	_, err := io.WriteString(to, text)
	require.NoError(t, err)
}

func expect(t *testing.T, from io.Reader, text string) {
	t.Helper()
	got, err := readMore(from, nil, len(text))
	require.NoError(t, err)
	require.Equal(t, text, string(got))
}

// expectEnd checks that both ends are closed without further data.
func expectEnd(t *testing.T, v *viewer, g guest, reason ending) {
	t.Helper()
	rest, err := io.ReadAll(v)
	var closed websocket.CloseError
	require.ErrorAs(t, err, &closed)
	require.Equal(t, string(reason), closed.Reason)
	require.Empty(t, rest)
	rest, _ = io.ReadAll(g)
	require.Empty(t, rest)
	_, err = g.Write([]byte{0})
	require.ErrorIs(t, err, io.ErrClosedPipe)
}

func TestSerialSession(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	token := w.token("serial")
	v, g := w.open("serial", token)
	require.Equal(t, consolestream.Request{HostID: "h1", InstanceID: "a", Kind: "serial", MaxSessions: 3}, g.Request)
	send(t, g, "login: \xff")
	expect(t, v, "login: \xff")
	send(t, v, "ro")
	require.NoError(t, v.ws.Write(w.ctx, websocket.MessageText, []byte("ot")))
	expect(t, g, "root")
	require.NoError(t, g.Close())
	expectEnd(t, v, g, endGuest)

	w.status("vnc?token=" + token)
	w.mu.Lock()
	defer w.mu.Unlock()
	require.Contains(t, w.log.String(), "console opened")
	require.Contains(t, w.log.String(), "console refused")
	require.NotContains(t, w.log.String(), token)
}

func TestTokensThatOpenNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	good := w.token("serial")
	revoked := w.token("serial", func(t *instances.ConsoleToken) { t.InstanceID = "b" })
	w.Lag(w.Stale()) // this server has not applied the revocation yet
	w.revoke("b")
	require.Equal(t, http.StatusForbidden, w.status("serial?token="+revoked))
	expired := w.token("serial", func(t *instances.ConsoleToken) {
		t.ExpiresAt, t.SessionsEndAt = t.CreatedAt, t.ExpiresAt
	})
	for name, path := range map[string]string{
		"none":                        "serial",
		"guessed":                     "serial?token=" + rand.Text(),
		"hash from a stolen snapshot": "serial?token=" + instances.ConsoleTokenHash(good),
		"expired":                     "serial?token=" + expired,
		"of another console":          "vnc?token=" + good,
		"of another cluster":          "serial?token=" + newWorld(t).token("serial"),
		"read-only SPICE":             "spice?token=" + w.token("spice", readOnly),
	} {
		require.Equal(t, http.StatusForbidden, w.status(path), name)
	}
	require.Empty(t, w.guests)
	fresh := w.token("vnc") // which this server has not applied either
	require.Equal(t, http.StatusSwitchingProtocols, w.status("vnc?path="+url.QueryEscape("console/vnc?token="+fresh)))
}

func TestOrigin(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	path := "serial?token=" + w.token("serial")
	for _, origin := range []string{"https://evil.example", "null", "", "http://horizon.example", "http://127.0.0.1:1",
		"https://horizon.example.evil.example", w.url + "0"} {
		require.Equal(t, http.StatusForbidden, w.status(path, origin), origin)
	}
	require.Empty(t, w.guests)
	for _, origin := range []string{w.url, strings.Replace(w.url, "http", "https", 1), "https://horizon.example"} {
		require.Equal(t, http.StatusSwitchingProtocols, w.status(path, origin), origin)
	}
}

func TestProgramsForNovasProxies(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	status := func(path, token, origin string) int {
		ws, response, _ := websocket.Dial(w.ctx, w.url+path, &websocket.DialOptions{
			HTTPHeader: http.Header{"Cookie": {"other=1; token=" + token}, "Origin": {origin}}})
		if ws != nil {
			_ = ws.CloseNow()
		}
		return response.StatusCode
	}
	for _, path := range []string{"/console/serial", "/websockify", "/console/websockify"} {
		token := w.token("serial")
		require.Equal(t, http.StatusSwitchingProtocols, status(path, token, w.url), path)
		require.Equal(t, http.StatusForbidden, status(path, token, "https://other.example"), path)
		require.Equal(t, http.StatusForbidden, status(path+"?token=wrong", token, w.url), path)
	}
}

func TestSessionsEnd(t *testing.T) {
	t.Parallel()
	for name, cause := range map[string]func(*world){
		"revoked": func(w *world) { w.revoke("a") },
		"moved":   func(w *world) { w.put(&instances.Instance{ID: "a", HostID: "h2"}) },
		"deleted": func(w *world) {
			w.put(&instances.Instance{ID: "a", HostID: "h1", VM: instances.VMDeleted, DeletedAt: 1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			token := w.token("serial")
			v, g := w.open("serial", token)
			other, its := w.open("serial", w.token("serial", func(t *instances.ConsoleToken) { t.InstanceID = "b" }))
			cause(w)
			expectEnd(t, v, g, endRevoked)
			require.Equal(t, http.StatusForbidden, w.status("serial?token="+token))
			send(t, its, "still here")
			expect(t, other, "still here")
		})
	}
}

// revocable accepts every token until it is revoked.
type revocable struct{ revoked atomic.Bool }

func (a *revocable) Verify(string) (*policy.Token, error) {
	if a.revoked.Load() {
		return nil, errToken
	}
	return &policy.Token{}, nil
}

func TestConsoleEndsWithTheRightsOfItsUser(t *testing.T) {
	t.Parallel()
	tokens := &revocable{}
	w := newWorld(t, func(w *world) { w.handler.Tokens = tokens })
	const token = "of-ann"
	w.token("serial", func(t *instances.ConsoleToken) {
		ann := policy.Caller{Token: policy.NewSecret("ann"), Claims: &policy.Token{ExpiresAt: t.ExpiresAt}}
		t.Hash, t.Rights = instances.ConsoleTokenHash(token), revocation.Of(ann).Seal(token)
	})
	v, g := w.open("serial", token)
	tokens.revoked.Store(true)
	expectEnd(t, v, g, endRights)
	require.Equal(t, http.StatusForbidden, w.status("serial?token="+token))
}

// The user stays a reader, so the token stays valid.
func TestConsoleEndsWhenItsUserLosesTheRole(t *testing.T) {
	t.Parallel()
	cloud := apitest.New(t, identity.Options{})
	grant := func(role string, remove bool) {
		_, err := identities.GrantWrite.Propose(t.Context(), cloud.Core, &identities.GrantWriteRequest{Remove: remove,
			Grant: identities.Grant{UserID: cloud.Demo.ID, ProjectID: cloud.Demo.DefaultProjectID,
				RoleID: cloud.Role(role)}})
		require.NoError(t, err)
	}
	grant("reader", false)
	text := cloud.DemoToken()
	claims, err := cloud.Auth.Verify(text)
	require.NoError(t, err)
	w := newWorld(t, func(w *world) { w.handler.Tokens = cloud.Auth })
	const token = "of-demo"
	w.token("serial", func(t *instances.ConsoleToken) {
		demo := policy.Caller{Token: policy.NewSecret(text), Claims: claims}
		t.Hash, t.Rights = instances.ConsoleTokenHash(token), revocation.Of(demo).Seal(token)
	})
	v, g := w.open("serial", token)
	grant("member", true)
	expectEnd(t, v, g, endRights)
	require.Equal(t, http.StatusForbidden, w.status("serial?token="+token))
}

func TestSessionTimeLimit(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	token := w.token("serial", func(t *instances.ConsoleToken) {
		t.ExpiresAt, t.SessionsEndAt = t.CreatedAt, t.CreatedAt.Add(time.Millisecond)
	})
	record := instances.GetConsoleToken(w.Stale(), instances.ConsoleTokenHash(token))
	require.Equal(t, endExpired, w.handler.awaitRevocation(w.ctx, record))
}

func TestCutOffServerEndsSessions(t *testing.T) {
	t.Parallel()
	w := newWorld(t, func(w *world) {
		w.CutOff, w.handler.checkEvery = structs.Errorf(structs.KindUnavailable, "no leader"), time.Millisecond
	})
	v, g := w.open("serial", w.token("serial"))
	expectEnd(t, v, g, endCutOff)
}

func TestLimits(t *testing.T) {
	t.Parallel()
	w := newWorld(t, func(w *world) { w.handler.MaxPerServer = 1 })
	token := w.token("serial")
	v, _ := w.open("serial", token)
	require.Equal(t, http.StatusTooManyRequests, w.status("serial?token="+token))
	require.NoError(t, v.ws.CloseNow())
	require.Eventually(t, func() bool { return w.sessions() == 0 }, time.Minute, time.Millisecond)
	w.open("serial", token)

	w = newWorld(t, func(w *world) { w.refusal = structs.Errorf(structs.KindBusy, "the host's limit") })
	require.Equal(t, http.StatusTooManyRequests, w.status("serial?token="+w.token("serial")))
}

func (w *world) sessions() int {
	w.handler.sessions.mu.Lock()
	defer w.handler.sessions.mu.Unlock()
	return w.handler.sessions.total
}

func TestLimitOfAProject(t *testing.T) {
	t.Parallel()
	w := newWorld(t, func(w *world) { w.handler.MaxPerProject = 1 })
	w.put(&instances.Instance{ID: "c", HostID: "h1", ProjectID: "other"})
	of := func(id structs.InstanceID) string {
		return w.token("serial", func(t *instances.ConsoleToken) { t.InstanceID = id })
	}
	v, _ := w.open("serial", of("a"))
	require.Equal(t, http.StatusTooManyRequests, w.status("serial?token="+of("b")))
	w.open("serial", of("c"))
	require.NoError(t, v.ws.CloseNow())
	require.Eventually(t, func() bool { return w.sessions() == 1 }, time.Minute, time.Millisecond)
	w.open("serial", of("b"))
}

func TestReadOnlySerial(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	v, g := w.open("serial", w.token("serial", readOnly))
	send(t, v, "reboot\r")
	send(t, g, "output")
	expect(t, v, "output")
	require.NoError(t, v.ws.Close(websocket.StatusNormalClosure, ""))
	input, err := io.ReadAll(g)
	require.NoError(t, err)
	require.Empty(t, input)
}

func TestPages(t *testing.T) {
	t.Parallel()
	w := newWorld(t, func(w *world) {
		w.handler.files = fstest.MapFS{"vnc.html": {Data: []byte("page")}, "vnc.js": {Data: []byte("script")}}
	})
	response, body := w.get("/console/vnc?token=t")
	require.Equal(t, "page", body)
	require.Equal(t, "no-referrer", response.Header.Get("Referrer-Policy"))
	require.Equal(t, "no-store", response.Header.Get("Cache-Control"))
	policy := response.Header.Get("Content-Security-Policy")
	require.True(t, strings.HasSuffix(policy, "frame-ancestors 'self' https://horizon.example"), policy)
	require.NotContains(t, policy, "unsafe")
	_, body = w.get("/console/mks")
	require.Equal(t, "page", body)
	_, body = w.get("/console/serial")
	require.Contains(t, body, "make build")
	_, body = w.get("/console/session?token=" + w.token("vnc", readOnly))
	require.JSONEq(t, `{"instance": "first", "read_only": true}`, body)
	for path, status := range map[string]int{"/console/assets/vnc.js": 200, "/console/assets/vnc.html": 404,
		"/console/assets/../vnc.js": 404, "/console/": 404, "/console/session?token=t": 403, "/consoles": 418} {
		response, _ = w.get(path)
		require.Equal(t, status, response.StatusCode, path)
	}
}

func TestOwnSPICELibrary(t *testing.T) {
	t.Parallel()
	own := filepath.Join(t.TempDir(), "mine.js")
	w := newWorld(t, func(w *world) {
		w.handler.files, w.handler.SPICELibrary = fstest.MapFS{"spice-html5.js": {Data: []byte("built in")}}, own
	})
	response, _ := w.get("/console/assets/spice-html5.js")
	require.Equal(t, http.StatusNotFound, response.StatusCode)
	require.NoError(t, os.WriteFile(own, []byte("mine"), 0o600))
	_, body := w.get("/console/assets/spice-html5.js")
	require.Equal(t, "mine", body)
}

func TestProxy(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	var servers []*url.URL
	for _, address := range []string{"http://127.0.0.1:1", w.url} { // the first one is down
		u, err := url.Parse(address)
		require.NoError(t, err)
		servers = append(servers, u)
	}
	w.url = serve(t, Proxy(servers, &http.Transport{DisableKeepAlives: true}, hclog.NewNullLogger()))
	token := w.token("serial")
	v, g := w.open("serial", token)
	send(t, v, "in")
	expect(t, g, "in")
	require.Equal(t, http.StatusSwitchingProtocols, w.status("serial?token="+token, w.url))
	require.Equal(t, http.StatusForbidden, w.status("serial?token="+token, "https://evil.example"))
	require.Equal(t, http.StatusForbidden, w.status("serial?token=bad"))
	for _, path := range []string{"/v1/metrics", "/console/../v1/metrics", "/console/%2e%2e/v1/metrics"} {
		response, _ := w.get(path)
		require.Equal(t, http.StatusNotFound, response.StatusCode, path)
	}
	w.revoke("a")
	expectEnd(t, v, g, endRevoked)
}
