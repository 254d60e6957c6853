// Package api serves Amazon's S3 API, and the tags of S3 Control.
//
// route.go finds the action of a request, and check.go, signature.go and body.go verify it. Each other file has
// the actions of one resource.
package api

import (
	"cmp"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Options are what the API is made of.
type Options struct {
	Service  *s3.Service // if it is nil, requests are told that the API is off
	Verifier *aws.Verifier
	Region   string
	Domain   string // BUCKET.Domain names a bucket; "" if only paths do
	// Others returns the services of the port, whose paths no bucket may hide. It may be nil.
	Others func() []*httpapi.Service
}

// Services returns the S3 API.
func Services(o Options) []*httpapi.Service {
	s := &httpapi.Service{Name: "s3", Signed: restAPI{&o}, FollowsPolicy: true, Errors: faults{},
		RequestIDHeader: "X-Amz-Request-Id"}
	for _, name := range slices.Sorted(maps.Keys(actions)) {
		a := actions[name]
		route := httpapi.Route{Method: http.MethodGet, Action: name, Rule: a.rule, Raw: true, Handler: a.serve}
		if a.writes() {
			route.Method = http.MethodPost
		}
		s.Routes = append(s.Routes, route)
	}
	return []*httpapi.Service{s}
}

// action is one of S3's actions.
type action struct {
	name string
	rule *policy.Rule
	run  func(*call) (any, error)
	note string

	hasConditions bool // it enforces writeConditions
	hasVersions   bool // it takes a versionId
	hasEncryption bool // it takes encryptionHeader
}

func (a *action) writes() bool { return a.rule == s3.RuleWrite || a.rule == s3.RuleManage }

var (
	actions  = map[string]*action{} // by name
	requests = map[string]*action{} // by the request of define
)

// define registers an action. request is a method, a space, and "/", "/BUCKET", "/BUCKET/KEY" or "/TAGS"; then
// "?" with the sub-resources, sorted and joined by "&"; then " copy" if it has a source. run returns a value to
// encode as XML, a status without a body, or httpapi.Written.
func define(name, request string, rule *policy.Rule, run func(*call) (any, error)) *action {
	a := &action{name: name, rule: rule, run: run}
	actions[name], requests[request] = a, a
	if _, query, ok := strings.Cut(strings.TrimSuffix(request, " copy"), "?"); ok {
		for resource := range strings.SplitSeq(query, "&") {
			subresources[resource] = true
		}
	}
	return a
}

// conditional lets a writing action have the headers of conditions.
func (a *action) conditional() *action {
	a.hasConditions = true
	return a
}

// versioned lets an action name a version of its object.
func (a *action) versioned() *action {
	a.hasVersions = true
	return a
}

// encrypting lets an action ask for encryption.
func (a *action) encrypting() *action {
	a.hasEncryption = true
	return a
}

// differs says for the manual how the action differs from AWS's.
func (a *action) differs(note string) { a.note = note }

// Notes returns how an action differs from AWS's.
func Notes(name string) string { return actions[name].note }

// call is one request.
type call struct {
	*Options
	*httpapi.Request
	s3.Path
	s3     *s3.Service
	query  url.Values
	header http.Header // also has the x-amz- parameters of a presigned URL, or the fields of a form

	signature *aws.Signature // nil if the request is anonymous
	form      *form          // of a POST form
}

func (a *action) serve(r *httpapi.Request) (any, error) {
	c := r.Opened.(*call)
	c.Request = r
	protect(r.Writer.Header())
	if isOwnScript(r.Header) {
		return nil, denied("The pages of this server load no scripts from buckets.")
	}
	if err := cmp.Or(c.checkForm(a), c.checkOwner("X-Amz-Expected-Bucket-Owner", c.Bucket)); err != nil {
		return nil, err
	}
	answer, err := a.run(c)
	if found, ok := errors.AsType[s3.MarkerError](err); ok && c.header[copySource] == nil {
		c.describeMarker(found.Marker)
	}
	if err != nil || answer == any(httpapi.Written) {
		return answer, err
	}
	if !r.Caller.Checked() {
		return nil, nil // httpapi reports it
	}
	if status, ok := answer.(int); ok {
		r.Writer.WriteHeader(status)
		return httpapi.Written, nil
	}
	return document(answer)
}

// protect keeps browsers from running an object, which shares its origin with the dashboard and consoles.
func protect(h http.Header) {
	h["Content-Security-Policy"], h["X-Content-Type-Options"] = []string{"sandbox"}, []string{"nosniff"}
}

// isOwnScript reports whether a browser asks for code for the dashboard or a console, whose policies trust their
// whole origin.
func isOwnScript(h http.Header) bool {
	dest := h.Get("Sec-Fetch-Dest")
	return h.Get("Sec-Fetch-Site") == "same-origin" && (dest == "script" || strings.HasSuffix(dest, "worker"))
}

// checkOwner enforces a header that names the account of a bucket.
func (c *call) checkOwner(header, bucket string) error {
	want := c.header.Get(header)
	if want == "" {
		return nil
	}
	b, err := c.s3.Peek(c.Context(), bucket)
	if b == nil || want == ec2s.AccountID(b.ProjectID) {
		return err
	}
	if len(want) != 12 || strings.Trim(want, "0123456789") != "" {
		return invalid("InvalidBucketOwnerAWSAccountID", "Invalid %s (want 12 digits).", strings.ToLower(header))
	}
	return denied("The bucket belongs to another account than %s.", want)
}
