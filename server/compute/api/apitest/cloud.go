package apitest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/compute/api"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The projects and users of the tests.
const (
	AdminProject = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
	AliceProject = "11111111111111111111111111111111"
	BobProject   = "22222222222222222222222222222222"
	AdminUser    = "a0000000000000000000000000000000"
	AliceUser    = "a1111111111111111111111111111111"
	BobUser      = "b2222222222222222222222222222222"
)

// Tokens verifies tokens that are the names of users.
type Tokens map[string]*httpapi.Token

// Verify implements httpapi.Authenticator.
func (t Tokens) Verify(token string) (*httpapi.Token, error) {
	if known := t[token]; known != nil {
		return known, nil
	}
	return nil, errors.New("no such token")
}

// Users are an administrator, the members alice and bob of two projects, a reader of alice's
// project, and a user whose token has no project.
var Users = Tokens{
	"admin":    {UserID: AdminUser, ProjectID: AdminProject, Roles: []string{"admin", "manager", "member", "reader"}},
	"alice":    {UserID: AliceUser, ProjectID: AliceProject, Roles: []string{"member", "reader"}},
	"bob":      {UserID: BobUser, ProjectID: BobProject, Roles: []string{"member", "reader"}},
	"reader":   {UserID: BobUser, ProjectID: AliceProject, Roles: []string{"reader"}},
	"unscoped": {UserID: AliceUser},
}

// Options configure a cloud. The zero value is a cloud with the defaults and without other
// services.
type Options struct {
	compute.Options
	Others compute.Services
	Auth   httpapi.Authenticator // nil is Users
	Policy *policy.Live
	Extra  []*httpapi.Service // served beside the Compute API
}

// Handler returns the Compute API of a core.
func Handler(tb testing.TB, core nomadlike.Core, log hclog.Logger, o Options) http.Handler {
	tb.Helper()
	if o.Auth == nil {
		o.Auth = Users
	}
	h, err := httpapi.NewHandler(core, append(api.Services(compute.New(core, o.Options, o.Others)), o.Extra...),
		httpapi.Options{Auth: o.Auth, Policy: o.Policy, Logger: log})
	if err != nil {
		tb.Fatal(err)
	}
	return h
}

// Cloud is the Compute API over HTTP, on an in-process core.
type Cloud struct {
	TB     testing.TB
	Core   *coretest.Core
	Server *httptest.Server
	URL    string        // of the API: http://host/compute/v2.1
	Log    *bytes.Buffer // of the API; read it after Server.Close
}

// New serves a core until the test ends. nil makes a core with a server.
func New(tb testing.TB, core *coretest.Core, o Options) *Cloud {
	tb.Helper()
	if core == nil {
		core = coretest.New()
		core.Agents = []nomadlike.Member{{Name: "server-1", Role: "server", Status: "alive"}}
	}
	c := &Cloud{TB: tb, Core: core, Log: &bytes.Buffer{}}
	c.Server = httptest.NewServer(Handler(tb, core, hclog.New(&hclog.LoggerOptions{Output: c.Log, Level: hclog.Trace}),
		o))
	tb.Cleanup(func() {
		c.Server.Close()
		c.Server.Config.Handler = nil // a test that ended still holds its cleanups, and hundreds fill the memory
	})
	c.URL = c.Server.URL + api.Prefix
	return c
}

// Do sends a request at a microversion ("" sends none) and returns the response and its body. path
// is below URL, or a whole URL. The body is nil, text, or a value to encode as JSON.
func (c *Cloud) Do(token, version, method, path string, body any) (*http.Response, []byte) {
	c.TB.Helper()
	var text io.Reader
	switch b := body.(type) {
	case nil:
	case string:
		if b != "" {
			text = strings.NewReader(b)
		}
	default:
		encoded, err := json.Marshal(b)
		if err != nil {
			c.TB.Fatal(err)
		}
		text = bytes.NewReader(encoded)
	}
	if !strings.HasPrefix(path, "http") {
		path = c.URL + path
	}
	req, err := http.NewRequestWithContext(context.Background(), method, path, text)
	if err != nil {
		c.TB.Fatal(err)
	}
	if token != "" {
		req.Header.Set("X-Auth-Token", token)
	}
	if version != "" {
		req.Header.Set("OpenStack-API-Version", "compute "+version)
		req.Header.Set("X-OpenStack-Nova-API-Version", version)
	}
	if text != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := c.Server.Client().Do(req)
	if err != nil {
		c.TB.Fatal(err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		c.TB.Fatal(err)
	}
	return resp, answer
}

// Propose commits a command and fails the test if it is refused.
func Propose[Req, Resp any](tb testing.TB, core nomadlike.Core, command fsm.Command[Req, Resp], req *Req) Resp {
	tb.Helper()
	answer, err := command.Propose(context.Background(), core, req)
	if err != nil {
		tb.Fatal(err)
	}
	return answer
}
