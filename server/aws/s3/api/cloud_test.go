package api

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"html"
	"io"
	"io/fs"
	"maps"
	"mime/multipart"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/identity/api/awstest"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

const domain = "s3.test"

// cloud is the API on one server. The owner has the bucket "box".
type cloud struct {
	*awstest.Cloud
	rates   httpapi.RateLimiter
	t       *testing.T
	dir     string
	service *s3.Service
	client  *http.Client // reaches the server under every name
	owner   awstest.User
	full    atomic.Bool // the disk
	audited atomic.Pointer[audit.Record]
}

var anonymous awstest.User

func newCloud(t *testing.T, options ...func(*objects.Limits)) *cloud {
	t.Parallel()
	return startCloud(t, options...)
}

func startCloud(t *testing.T, options ...func(*objects.Limits)) *cloud {
	c := &cloud{Cloud: awstest.New(t), t: t, dir: t.TempDir()}
	t.Cleanup(diskspace.Pretend(c.dir, func() diskspace.Space {
		if c.full.Load() {
			return diskspace.Space{Total: 1 << 40}
		}
		return diskspace.Space{Total: 1 << 40, Free: 1 << 40}
	}))
	store, err := objectstore.New(objectstore.Config{ID: "server-1", Dir: filepath.Join(c.dir, "objects"),
		Interval: 5 * time.Millisecond}, c.Core)
	require.NoError(t, err)
	var wg sync.WaitGroup
	wg.Go(func() { store.Run(t.Context()) })
	t.Cleanup(wg.Wait)
	limits := objects.Limits{ClusterObjects: -1, Buckets: -1, Objects: -1, Bytes: -1}
	for _, set := range options {
		set(&limits)
	}
	c.service = s3.New(c.Core, store, s3.Options{Limits: limits, Now: c.Now})
	c.Start(httpapi.Options{Rates: &c.rates, Audit: func(r *audit.Record) { c.audited.Store(r) }},
		Services(Options{Service: c.service, Verifier: c.Verifier, Region: "us-east-1", Domain: domain})...)
	c.client = &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{DisableCompression: true, ExpectContinueTimeout: time.Minute,
			DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, strings.TrimPrefix(c.Endpoint, "http://"))
			}}}
	t.Cleanup(c.client.CloseIdleConnections)
	c.owner = c.User("member", "")
	c.openBucket(c.owner, "box")
	return c
}

// openBucket creates a bucket without the three settings of a new one, so that it takes grants and plain objects.
func (c *cloud) openBucket(u awstest.User, name string) {
	c.t.Helper()
	c.ok(u, "PUT /"+name, "")
	for _, setting := range []string{"ownershipControls", "publicAccessBlock", "encryption"} {
		c.ok(u, "DELETE /"+name+"?"+setting, "")
	}
}

// request returns "METHOD TARGET" with pairs of headers, as AWS's SDK signs it. A target is a path or a URL.
func (c *cloud) request(u awstest.User, line, body string, headers ...string) *http.Request {
	method, target, _ := strings.Cut(line, " ")
	if target[0] == '/' {
		target = c.Endpoint + target
	}
	r, err := http.NewRequestWithContext(c.t.Context(), method, target, strings.NewReader(body))
	require.NoError(c.t, err)
	if u.Access != "" {
		r.Header.Set(contentHash, awssign.Hash([]byte(body)))
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if u.Access != "" {
		c.sign(u, r)
	}
	return r
}

func (c *cloud) sign(u awstest.User, r *http.Request) {
	require.NoError(c.t, v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }).SignHTTP(
		c.t.Context(), sdk.Credentials{AccessKeyID: u.Access, SecretAccessKey: u.Secret}, r, r.Header.Get(contentHash),
		"s3", "any-region-1", c.Now()))
}

// reply is an answer.
type reply struct {
	http.Header
	status int
	body   string
}

// all returns the texts of the elements with a name.
func (r reply) all(element string) (texts []string) {
	for _, m := range regexp.MustCompile("<"+element+">([^<]*)</").FindAllStringSubmatch(r.body, -1) {
		texts = append(texts, html.UnescapeString(m[1]))
	}
	return texts
}

func (r reply) first(element string) string { return append(r.all(element), "")[0] }

func (c *cloud) send(r *http.Request) reply {
	response, err := c.client.Do(r)
	require.NoError(c.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(c.t, err)
	require.Equal(c.t, "sandbox nosniff",
		response.Header.Get("Content-Security-Policy")+" "+response.Header.Get("X-Content-Type-Options"))
	return reply{response.Header, response.StatusCode, string(body)}
}

func (c *cloud) do(u awstest.User, line, body string, headers ...string) reply {
	return c.send(c.request(u, line, body, headers...))
}

// ok requires that a request succeeds.
func (c *cloud) ok(u awstest.User, line, body string, headers ...string) reply {
	c.t.Helper()
	r := c.do(u, line, body, headers...)
	require.Less(c.t, r.status, 300, "%s: %s", line, r.body)
	return r
}

// refused requires that a request fails with a code, and changes no bucket, object or upload.
func (c *cloud) refused(code string, u awstest.User, line, body string, headers ...string) reply {
	c.t.Helper()
	return c.refuses(code, c.request(u, line, body, headers...))
}

func (c *cloud) refuses(code string, request *http.Request) reply {
	c.t.Helper()
	before := c.indexes()
	r := c.send(request)
	require.Equal(c.t, code, r.first("Code"), "%s %s: %d %s", request.Method, request.URL, r.status, r.body)
	require.Equal(c.t, before, c.indexes(), "a refused request has written")
	return r
}

func (c *cloud) indexes() (all []uint64) {
	r := c.Core.Stale()
	for b := range objects.Buckets(r) {
		all = append(all, b.ModifyIndex)
		for o := range objects.VersionsFrom(r, b, "") {
			all = append(all, o.ModifyIndex)
		}
		for u := range objects.UploadsFrom(r, b, "") {
			all = append(all, u.ModifyIndex)
		}
	}
	return all
}

// awaitFiles waits until the server has so many files.
func (c *cloud) awaitFiles(want int) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		have := 0
		_ = filepath.WalkDir(c.dir, func(_ string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				have++
			}
			return nil
		})
		return have == want
	}, time.Minute, 5*time.Millisecond)
}

// minio returns MinIO's client, which has both versions of signatures, signed chunks and forms.
func (c *cloud) minio(sign func(id, secret, token string) *credentials.Credentials,
	lookup minio.BucketLookupType) *minio.Client {
	client, err := minio.New(domain, &minio.Options{Creds: sign(c.owner.Access, c.owner.Secret, ""), MaxRetries: 1,
		Region: "us-east-1", Transport: c.client.Transport, BucketLookup: lookup, TrailingHeaders: true})
	require.NoError(c.t, err)
	return client
}

// upload begins an upload of the owner, and returns its path with the query.
func (c *cloud) upload(path string, headers ...string) string {
	return path + "?uploadId=" + c.ok(c.owner, "POST "+path+"?uploads", "", headers...).first("UploadId")
}

// nested returns a text inside of elements, of which the first is the outermost.
func nested(text string, elements ...string) string {
	for _, name := range slices.Backward(elements) {
		text = "<" + name + ">" + text + "</" + name + ">"
	}
	return text
}

// form returns the owner's form for a file, with pairs of fields. Its policy allows them, unless it is among them.
func (c *cloud) form(file string, pairs ...string) *http.Request {
	given := map[string]string{"bucket": "box"}
	for pair := range slices.Chunk(pairs, 2) {
		given[pair[0]] = pair[1]
	}
	policy, err := json.Marshal(map[string]any{"expiration": c.Now().Add(time.Hour), "conditions": []any{given}})
	require.NoError(c.t, err)
	fields := map[string]string{"policy": string(policy), "AWSAccessKeyId": c.owner.Access}
	maps.Copy(fields, given)
	fields["policy"] = base64.StdEncoding.EncodeToString([]byte(fields["policy"]))
	fields["signature"], err = awssign.S3(c.owner.Secret, fields["policy"])
	require.NoError(c.t, err)
	var body strings.Builder
	w := multipart.NewWriter(&body)
	for name, value := range fields {
		require.NoError(c.t, w.WriteField(name, value))
	}
	require.NoError(c.t, w.WriteField("file", file))
	require.NoError(c.t, w.Close())
	return c.request(anonymous, "POST /box", body.String(), "Content-Type", w.FormDataContentType())
}
