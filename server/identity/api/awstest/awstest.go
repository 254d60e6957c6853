// Package awstest runs services with signed requests for tests: a core with the real state machine, users
// with access keys, and an HTTP server.
package awstest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/api/apitest"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Cloud is an Identity service whose keys sign requests.
type Cloud struct {
	*apitest.Cloud
	Verifier *aws.Verifier
	Endpoint string // set by Start

	names atomic.Int64
}

// New returns a cloud without services. Its clock stands still, except for Pass.
func New(t testing.TB) *Cloud {
	c := &Cloud{Cloud: apitest.New(t, identity.Options{})}
	c.Verifier = aws.NewVerifier(c.Auth, c.Now)
	return c
}

// Start serves services until the test ends.
func (c *Cloud) Start(o httpapi.Options, services ...*httpapi.Service) {
	o.Auth = c.Auth
	handler, err := httpapi.NewHandler(c.Core, services, o)
	require.NoError(c.T, err)
	server := httptest.NewServer(handler)
	c.T.Cleanup(server.Close)
	c.Endpoint = server.URL
}

// User is a user with an access key for a project.
type User struct {
	ID             structs.UserID
	Project        structs.ProjectID
	Access, Secret string
	Token          string        // for the OpenStack APIs
	Caller         policy.Caller // for their Go functions
}

// User makes a user who has a role in a project, which is a new one if project is "".
func (c *Cloud) User(role string, project structs.ProjectID) User {
	name := fmt.Sprintf(`{"name": "aws-%d"}`, c.names.Add(1))
	if project == "" {
		project = structs.ProjectID(c.Make("projects", "project", name))
	}
	u := User{ID: structs.UserID(c.Make("users", "user", name)), Project: project}
	c.Want(http.StatusNoContent, http.MethodPut, fmt.Sprintf("/projects/%s/users/%s/roles/%s", project, u.ID,
		c.Role(role)), c.AdminToken(), "")
	u.Token = c.Token(u.ID, token.Scope{Project: project})
	key, _ := c.Want(http.StatusCreated, http.MethodPost, "/users/"+string(u.ID)+"/credentials/OS-EC2", c.AdminToken(),
		fmt.Sprintf(`{"tenant_id": %q}`, project)).JSON(c.T)["credential"].(map[string]any)
	u.Access, u.Secret = fmt.Sprint(key["access"]), fmt.Sprint(key["secret"])
	t, err := c.Auth.Verify(u.Token)
	require.NoError(c.T, err)
	u.Caller = t.Caller(nil)
	return u
}
