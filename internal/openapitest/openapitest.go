// Package openapitest checks the requests and answers of /v1 against its OpenAPI document.
package openapitest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/getkin/kin-openapi/routers/gorillamux"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// NeedAgents has the routes with an answer in JSON that succeed only between real agents, which e2e starts.
// server/tests/walk checks the others.
var NeedAgents = []string{"adoptOrphan", "bootstrap", "copyImage", "followAuthority", "getRollout", "joinRegions",
	"listImportChunks", "promoteDeployment", "promoteRegion", "resetPassword", "restoreCloud", "restoreKeptState",
	"restoreSnapshot", "resumeDeployment", "runRollout", "setRegionURL"}

const jsonType = "application/json"

// Checker fails its test for each exchange that the document does not describe. It is safe for concurrent use.
type Checker struct {
	t         testing.TB
	document  *openapi3.T
	router    routers.Router
	succeeded sync.Map // by the id of an operation
	checked   sync.Map
}

var varying = regexp.MustCompile(`[0-9a-f-]{32,}|T[0-9:.]+Z|"message":"[^"]*"`)

// New returns the checker for a document, which must be valid.
func New(t testing.TB, text []byte) *Checker {
	t.Helper()
	document, err := openapi3.NewLoader().LoadFromData(text)
	require.NoError(t, err)
	require.NoError(t, document.Validate(t.Context()))

	var tree any
	require.NoError(t, json.Unmarshal(text, &tree))
	closeObjects(tree)
	text, err = json.Marshal(tree)
	require.NoError(t, err)
	c := &Checker{t: t}
	c.document, err = openapi3.NewLoader().LoadFromData(text)
	require.NoError(t, err)
	c.router, err = gorillamux.NewRouter(c.document)
	require.NoError(t, err)
	return c
}

// closeObjects makes each field an error that the document lacks. It allows them for the sake of later releases.
func closeObjects(node any) {
	object, _ := node.(map[string]any)
	for _, child := range object {
		closeObjects(child)
	}
	if object["type"] == "object" && object["properties"] != nil {
		object["additionalProperties"] = false
	}
}

// Check validates an answer, and its request if that has succeeded. It ignores other APIs.
func (c *Checker) Check(r *http.Request, status int, header http.Header, body []byte) {
	c.t.Helper()
	if strings.HasPrefix(r.URL.Path, "/v1/") {
		assert.NoError(c.t, c.Validate(r, status, header, body), "%s %s: %d %.300s", r.Method, r.URL, status, body)
	}
}

// Validate returns what Check reports. A request with a body needs GetBody.
func (c *Checker) Validate(r *http.Request, status int, header http.Header, body []byte) error {
	ctx := context.Background()
	route, variables, err := c.router.FindRoute(r)
	if err != nil {
		return err
	}
	request := &openapi3filter.RequestValidationInput{Request: r.Clone(ctx), Route: route, PathParams: variables,
		Options: &openapi3filter.Options{AuthenticationFunc: openapi3filter.NoopAuthenticationFunc}}
	if status < http.StatusBadRequest {
		response := route.Operation.Responses.Status(status)
		if response == nil || (response.Value.Content == nil && len(body) > 0) {
			return errors.New("the document has no such success")
		}
		if r.GetBody != nil {
			request.Request.Body, _ = r.GetBody() // from memory
		}
		if err := openapi3filter.ValidateRequest(ctx, request); err != nil {
			return err
		}
		c.succeeded.Store(route.Operation.OperationID, true)
	}
	// The validator is slow, and most answers repeat an earlier one but for their ids and times.
	_, repeated := c.checked.LoadOrStore(fmt.Sprint(route.Operation.OperationID, status, header.Get("Content-Type"),
		varying.ReplaceAllString(string(body), "")), true)
	if repeated {
		return nil
	}
	values := [][]byte{body}
	if route.Operation.OperationID == "streamEvents" {
		values = slices.Collect(bytes.Lines(body))
	}
	for _, value := range values {
		answer := &openapi3filter.ResponseValidationInput{RequestValidationInput: request, Status: status,
			Header: header}
		if err := openapi3filter.ValidateResponse(ctx, answer.SetBodyBytes(value)); err != nil {
			return err
		}
	}
	return nil
}

// WithoutSuccess returns the ids of the routes with an answer in JSON of which Check has seen no success.
func (c *Checker) WithoutSuccess() (ids []string) {
	for _, path := range c.document.Paths.Map() {
		for _, op := range path.Operations() {
			_, seen := c.succeeded.Load(op.OperationID)
			for status, response := range op.Responses.Map() {
				if !seen && status[0] == '2' && response.Value.Content[jsonType] != nil {
					ids = append(ids, op.OperationID)
				}
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// Transport checks all that passes it on the way to next. It reads each answer to its end first.
func (c *Checker) Transport(next http.RoundTripper) http.RoundTripper { return transport{c, next} }

type transport struct {
	*Checker
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(response.Body)
	if err := cmp.Or(err, response.Body.Close()); err != nil {
		return nil, err
	}
	t.Check(r, response.StatusCode, response.Header, body)
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, nil
}
