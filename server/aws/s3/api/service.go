// Package api serves Amazon's S3 API, and the tags of S3 Control.
//
// service.go finds the action of a request, signature.go and body.go verify it, and each other file has the
// actions of one resource.
package api

import (
	"cmp"
	"maps"
	"net"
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
	return a
}

// conditional lets a writing action have the headers of conditions.
func (a *action) conditional() *action {
	a.hasConditions = true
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
	if err := cmp.Or(c.allowOrigin(), c.checkOwner("X-Amz-Expected-Bucket-Owner", c.Bucket)); err != nil {
		return nil, err
	}
	for _, name := range writeConditions {
		if r.Header[name] != nil && a.writes() && !a.hasConditions {
			return nil, notImplemented("%s cannot have the header %s.", a.name, name)
		}
	}
	answer, err := a.run(c)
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
	if b != nil && want != ec2s.AccountID(b.ProjectID) {
		return denied("The bucket belongs to another account than %s.", want)
	}
	return err
}

// restAPI implements httpapi.Signed for S3's requests, whose method, path and query name the action.
type restAPI struct{ *Options }

// hostBucket returns the bucket that the host of a request names, or "".
func (d restAPI) hostBucket(r *http.Request) string {
	if d.Domain == "" || d.Service == nil {
		return ""
	}
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = r.Host
	}
	if bucket, ok := strings.CutSuffix(strings.ToLower(host), "."+d.Domain); ok {
		return bucket
	}
	return ""
}

// Claims leaves unsigned requests to the other APIs, unless their host is a bucket's. A form has its signature
// in the body.
func (d restAPI) Claims(r *http.Request) bool {
	if service := aws.ServiceOf(r); service != "" {
		return service == "s3"
	}
	bucket := strings.Trim(r.URL.Path, "/")
	return d.hostBucket(r) != "" || isForm(r) && bucket != "" && !strings.Contains(bucket, "/")
}

func (d restAPI) Open(r *http.Request) (o httpapi.Opened, err error) {
	if d.Service == nil {
		return o, notImplemented("This server has no S3 API: its setting server.s3.enabled is false.")
	}
	c := &call{Options: d.Options, s3: d.Service, header: r.Header}
	// A semicolon is an ordinary character of keys and prefixes.
	if c.query, err = url.ParseQuery(strings.ReplaceAll(r.URL.RawQuery, ";", "%3B")); err != nil {
		return o, invalid("InvalidURI", "The query cannot be read: %v", err)
	}
	if err := c.takeHeadersFromQuery(); err != nil {
		return o, err
	}
	a, err := c.find(r, d.hostBucket(r))
	switch {
	case err != nil:
	case a == postObject:
		err = c.openForm(r)
	case a != preflight:
		c.signature, err = c.readSignature(r, d.hostBucket(r))
	}
	if err = cmp.Or(err, refuseUnsupported(c.header)); err != nil {
		return o, err
	}
	o = httpapi.Opened{Action: a.name, Path: strings.TrimSuffix("/"+c.Bucket+"/"+c.Key, "/"), Value: c}
	if c.signature != nil {
		o.Verify = d.Verifier.Verify(r, c.signature)
	}
	return o, nil
}

// isHeader reports whether a parameter stands for a header, or is part of a signature of version 4.
func isHeader(name string) bool {
	name = strings.ToLower(name)
	return strings.HasPrefix(name, "x-amz-") || name == "content-type" || name == "content-md5"
}

// takeHeadersFromQuery adds the headers that clients move into a presigned URL.
func (c *call) takeHeadersFromQuery() error {
	cloned := false
	for name, values := range c.query { // order-free: each name once
		if !isHeader(name) || slices.Contains(signatureParameters, strings.ToLower(name)) {
			continue
		}
		if !validHeader(name, values...) {
			return invalid("InvalidArgument", "The parameter %q is no valid header.", name)
		}
		if old := c.header.Values(name); old != nil && !slices.Equal(old, values) {
			return invalid("InvalidArgument", "The parameter %s differs from the header of that name.", name)
		}
		if !cloned {
			c.header, cloned = c.header.Clone(), true
		}
		c.header[http.CanonicalHeaderKey(name)] = values
	}
	return nil
}

// arguments are the parameters that select no action. Any other is a sub-resource, so that an unknown one never
// makes a plain GET or PUT of a request.
var arguments = map[string]bool{}

func init() {
	for _, name := range strings.Fields(`AWSAccessKeyId Signature Expires x-id versionId partNumber prefix delimiter
		marker max-keys encoding-type continuation-token start-after fetch-owner key-marker version-id-marker
		upload-id-marker max-uploads max-parts part-number-marker max-buckets bucket-region tagKeys
		response-content-type response-content-language response-expires response-cache-control
		response-content-disposition response-content-encoding`) {
		arguments[name] = true
	}
}

// controlPath begins the paths of S3 Control, whose requests have the header controlHeader.
const controlPath, controlHeader = "/v20180820/", "X-Amz-Account-Id"

// find sets the bucket and key, and returns the action. The path is never cleaned.
func (c *call) find(r *http.Request, hostBucket string) (*action, error) {
	c.Bucket, c.Key = hostBucket, strings.TrimPrefix(r.URL.Path, "/")
	if hostBucket == "" {
		c.Bucket, c.Key, _ = strings.Cut(c.Key, "/")
	}
	request := r.Method + " /BUCKET/KEY"
	switch rest, control := strings.CutPrefix(r.URL.Path, controlPath); {
	case control && r.Header.Get(controlHeader) != "":
		arn := strings.SplitN(rest, ":", 6)
		if len(arn) != 6 || arn[0] != "tags/arn" || arn[2] != "s3" {
			return nil, notImplemented("Of S3 Control there are only the tags of buckets.")
		}
		c.Path, request = s3.Path{Bucket: arn[5]}, r.Method+" /TAGS"
	case r.Method == http.MethodOptions:
		return preflight, nil
	case c.Bucket == "" && c.Key == "":
		request = r.Method + " /"
	case c.Key == "":
		request = r.Method + " /BUCKET"
	}
	var resources []string
	for name := range c.query { // order-free: they are sorted
		if !arguments[name] && !isHeader(name) {
			resources = append(resources, name)
		}
	}
	if c.query.Has("partNumber") && r.Method != http.MethodGet && r.Method != http.MethodHead {
		resources = append(resources, "partNumber")
	}
	if slices.Sort(resources); resources != nil {
		request += "?" + strings.Join(resources, "&")
	}
	if c.header[copySource] != nil {
		request += " copy"
	}
	if id := c.query.Get("versionId"); c.query.Has("versionId") && id != nullVersion {
		return nil, errVersion
	}
	if a := requests[request]; a != nil {
		return a, nil
	}
	return nil, notImplemented("There is no action for %s.", request)
}

// unsupported has the beginnings of the headers that ask for what is not there, each with the value that asks for
// nothing, if there is one.
var unsupported = map[string]string{
	"X-Amz-Server-Side-Encryption":             "",
	"X-Amz-Copy-Source-Server-Side-Encryption": "",
	"X-Amz-Object-Lock-":                       "",
	"X-Amz-Website-Redirect-Location":          "",
	"X-Amz-Write-Offset-Bytes":                 "",
	"X-Amz-If-Match-":                          "",
	"X-Amz-Rename-Source":                      "",
	"X-Amz-Mfa":                                "",
	"X-Amz-Bucket-Object-Lock-Enabled":         "false",
	"X-Amz-Bucket-Namespace":                   "global",
	"X-Amz-Object-Ownership":                   "ObjectWriter",
	"X-Amz-Storage-Class":                      storageClass,
}

func refuseUnsupported(h http.Header) error {
	for name, values := range h { // order-free: any of them is refused
		if !strings.HasPrefix(name, "X-Amz-") {
			continue
		}
		for prefix, harmless := range unsupported { // order-free: as above
			if strings.HasPrefix(name, prefix) && !strings.EqualFold(strings.Join(values, ","), harmless) {
				return notImplemented("The header %s asks for a function that is not implemented.",
					strings.ToLower(name))
			}
		}
	}
	return nil
}
