// Package ec2 serves Amazon's EC2 API, and the calls of STS and SSM that its clients begin with. Its resources are
// those of Compute, Network, Image and Volume: an action calls their functions, which authorize the caller,
// and keeps what only EC2 knows in nomadlike/entity/ec2s. A caller sees one project, even an administrator.
//
// action.go has the three kinds of action, form.go their parameters, kind.go ids, and describe.go lists. Most other
// files have one resource.
package ec2

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
	"github.com/kilonova-cloud/kilonova/server/image"
	"github.com/kilonova-cloud/kilonova/server/network"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

// Options are what the API is made of.
type Options struct {
	Enabled  bool // otherwise requests are told so
	Region   string
	Verifier *aws.Verifier
	Core     nomadlike.Core
	Compute  *compute.Service
	Network  *network.Service
	Image    *image.Service
	Volume   *volume.Service
	Objects  *s3.Service  // for imports; nil if S3 is off
	Policy   *policy.Live // for imports; nil is the defaults
}

const (
	// legacyPath is the endpoint of 2013's clients.
	legacyPath = "/services/Cloud"
	// maxForm is the largest body of a request in bytes.
	maxForm = 256 << 10
)

var errDisabled = unsupported("This server has no EC2 API: its setting server.ec2.enabled is false.")

// Services returns the EC2 API.
func Services(o Options) []*httpapi.Service {
	s := &httpapi.Service{Name: "ec2", Signed: queryAPI{&o, claimsEC2, actions}, FollowsPolicy: true,
		Errors: ec2Protocol}
	for _, name := range slices.Sorted(maps.Keys(actions)) {
		s.Routes = append(s.Routes, actions[name].route(&o))
	}
	return append([]*httpapi.Service{s, stsService(&o), ssmService(&o)}, absentServices()...)
}

func claimsEC2(r *http.Request) bool {
	if service := aws.ServiceOf(r); service != "" {
		return service == "ec2"
	}
	// Version 2 has its signature in the form.
	return strings.TrimSuffix(r.URL.Path, "/") == legacyPath || r.URL.Path == "/" && hasForm(r)
}

func hasForm(r *http.Request) bool {
	t, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	return r.Method == http.MethodPost && t == "application/x-www-form-urlencoded"
}

// queryAPI implements httpapi.Signed for an API with Amazon's query protocol.
type queryAPI struct {
	*Options
	claims  func(*http.Request) bool
	actions map[string]*action
}

func (q queryAPI) Claims(r *http.Request) bool { return q.claims(r) }

func (q queryAPI) Open(r *http.Request) (o httpapi.Opened, err error) {
	switch {
	case !q.Enabled:
		return o, errDisabled
	case r.Method != http.MethodGet && r.Method != http.MethodPost:
		return o, aws.Errorf(http.StatusMethodNotAllowed, "InvalidHttpRequest", "EC2 takes GET and POST.")
	}
	params, signature, err := readRequest(r)
	if err != nil {
		return o, err
	}
	o = httpapi.Opened{Action: params.Get("Action"), Verify: q.Verifier.Verify(r, signature), Value: params}
	params.Set("AWSAccessKeyId", signature.Access) // where version 2 has it
	switch {
	case aws.ServiceOf(r) == "iam":
		return o, aws.Errorf(http.StatusForbidden, "AccessDenied", "There is no IAM. Identity has users and roles.")
	case o.Action == "":
		return o, refuse("MissingAction", "The request must contain the parameter Action")
	case slices.Min(params["Action"]) != slices.Max(params["Action"]):
		return o, combination("The request names more than one Action.")
	case q.actions[o.Action] == nil:
		return o, refuse("InvalidAction", "The action %s is not valid for this web service.", o.Action)
	}
	return o, nil
}

func readBody(r *http.Request) ([]byte, error) {
	body, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, maxForm))
	if tooLarge := new(http.MaxBytesError); errors.As(err, &tooLarge) {
		return nil, aws.Errorf(http.StatusRequestEntityTooLarge, "RequestEntityTooLarge",
			"A request can have %d KiB.", maxForm>>10)
	} else if err != nil {
		return nil, refuse("RequestTimeout", "The body of the request did not arrive.")
	}
	return body, nil
}

// readRequest returns the parameters of the query and the form, and their signature.
func readRequest(r *http.Request) (url.Values, *aws.Signature, error) {
	body, err := readBody(r)
	if err != nil {
		return nil, nil, err
	}
	if len(body) > 0 && !hasForm(r) {
		return nil, nil, refuse("MalformedQueryString", "A body must be a POST of application/x-www-form-urlencoded.")
	}
	query, queryErr := url.ParseQuery(r.URL.RawQuery)
	params, err := url.ParseQuery(string(body))
	if err = cmp.Or(queryErr, err); err != nil {
		return nil, nil, refuse("MalformedQueryString", "The parameters cannot be read: %v", err)
	}
	for name, values := range query { // order-free: each name once
		params[name] = append(params[name], values...)
	}
	signature, err := aws.V4(r, query, awssign.Hash(body))
	if signature == nil && err == nil {
		signature, err = aws.QueryV2(r, params)
	}
	return params, signature, err
}
