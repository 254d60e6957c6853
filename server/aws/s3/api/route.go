package api

import (
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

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

// Claims leaves unsigned requests to the other APIs, unless their host or path is a bucket's. A form has its
// signature in the body.
func (d restAPI) Claims(r *http.Request) bool {
	if service := aws.ServiceOf(r); service != "" {
		return service == "s3"
	}
	bucket := strings.Trim(r.URL.Path, "/")
	return d.hostBucket(r) != "" || (isForm(r) && bucket != "" && !strings.Contains(bucket, "/")) || d.hasBucketPath(r)
}

// pathsWithoutService begin the paths of consoles and of EC2's old clients.
var pathsWithoutService = []string{"console", "services"}

// hasBucketPath reports whether the path of an unsigned request begins with a bucket, and means nothing else.
// Users choose the names of buckets, so they could otherwise answer for an API, or for the metadata of guests.
func (d restAPI) hasBucketPath(r *http.Request) bool {
	if d.Service == nil || r.Header["X-Auth-Token"] != nil || guestdata.IsProxied(r.Header) {
		return false
	}
	name := firstSegment(r.URL.Path)
	ownsName := func(s *httpapi.Service) bool { return firstSegment(s.Prefix) == name }
	if slices.Contains(pathsWithoutService, name) || (d.Others != nil && slices.ContainsFunc(d.Others(), ownsName)) {
		return false
	}
	return d.Service.Exists(r.Context(), name)
}

func firstSegment(path string) string {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	return first
}

func (d restAPI) Open(r *http.Request) (o httpapi.Opened, err error) {
	if d.Service == nil {
		return o, notImplemented("This server has no S3 API: its setting server.s3.enabled is false.")
	}
	c := &call{Options: d.Options, s3: d.Service, header: r.Header}
	hostBucket := d.hostBucket(r)
	c.Bucket, c.Key = hostBucket, strings.TrimPrefix(r.URL.Path, "/") // the path is never cleaned
	if hostBucket == "" {
		c.Bucket, c.Key, _ = strings.Cut(c.Key, "/")
	}
	if o.Header, err = c.allowOrigin(r); err != nil { // first, so that a page can read each error
		return o, err
	}
	// A semicolon is an ordinary character of keys and prefixes.
	if c.query, err = url.ParseQuery(strings.ReplaceAll(r.URL.RawQuery, ";", "%3B")); err != nil {
		return o, invalid("InvalidURI", "The query cannot be read: %v", err)
	}
	if err := c.takeHeadersFromQuery(); err != nil {
		return o, err
	}
	a, err := c.find(r)
	switch {
	case err != nil:
	case a == postObject:
		err = c.openForm(r)
	case a != preflight:
		c.signature, err = c.readSignature(r, hostBucket)
	}
	if err != nil {
		return o, err
	}
	o.Action, o.Value = a.name, c
	o.Path = strings.TrimSuffix("/"+c.Bucket+"/"+c.Key, "/")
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

// words returns the set of the words in a text.
func words(text string) map[string]bool {
	set := map[string]bool{}
	for word := range strings.FieldsSeq(text) {
		set[word] = true
	}
	return set
}

// arguments are S3's parameters that select no action.
var arguments = words(`AWSAccessKeyId Signature Expires x-id versionId partNumber prefix delimiter
	marker max-keys encoding-type continuation-token start-after fetch-owner key-marker version-id-marker
	upload-id-marker max-uploads max-parts part-number-marker max-buckets bucket-region tagKeys
	response-content-type response-content-language response-expires response-cache-control
	response-content-disposition response-content-encoding`)

// subresources are the parameters that select an action. define adds to them.
var subresources = map[string]bool{}

// absentSubresources select actions of AWS that do not exist here, except for those that are defined.
var absentSubresources = words(`abac analytics annotation intelligent-tiering inventory legal-hold
	metadataAnnotationTable metadataConfiguration metadataInventoryTable metadataJournalTable metadataTable metrics
	object-lock policy renameObject replication restore retention select session torrent website`)

// selects reports whether a parameter is part of the choice of an action. Links often have parameters for caches or
// statistics, so a read ignores an unknown one. It never makes a plain PUT or DELETE of a request.
func selects(method, name string) bool {
	if method == http.MethodGet || method == http.MethodHead {
		return name != "partNumber" && (subresources[name] || absentSubresources[name])
	}
	return name == "partNumber" || (!arguments[name] && !isHeader(name))
}

// controlPath begins the paths of S3 Control, whose requests have the header controlHeader.
const controlPath, controlHeader = "/v20180820/", "X-Amz-Account-Id"

// find returns the action of a request.
func (c *call) find(r *http.Request) (*action, error) {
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
		if selects(r.Method, name) {
			resources = append(resources, name)
		}
	}
	slices.Sort(resources)
	if resources != nil {
		request += "?" + strings.Join(resources, "&")
	}
	if c.header[copySource] != nil {
		request += " copy"
	}
	c.Path.Version = c.query.Get("versionId")
	if a := requests[request]; a != nil {
		return a, nil
	}
	return nil, noAction(request, resources)
}

// noAction tells an action that only AWS has from a request that it would refuse, too.
func noAction(request string, resources []string) error {
	switch {
	case slices.ContainsFunc(resources, func(name string) bool { return absentSubresources[name] }),
		request == "PUT /BUCKET/KEY?encryption":
		return notImplemented("The action for %s is not implemented.", request)
	case len(resources) > 1 || strings.HasSuffix(request, " copy"),
		len(resources) == 1 && !subresources[resources[0]],
		slices.Contains(resources, "partNumber") || slices.Contains(resources, "uploadId"):
		return badArgument("There is no action for %s: a parameter is unknown, missing or in conflict.", request)
	}
	return aws.Errorf(http.StatusMethodNotAllowed, "MethodNotAllowed", "There is no action for %s.", request)
}
