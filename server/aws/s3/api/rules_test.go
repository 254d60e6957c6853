package api

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

// sampler returns the owner's valid request of an action, signed after some changes.
type sampler func(changes ...func(*http.Request)) *http.Request

// eachAction calls test for all actions that are signed in their headers. Each finds the object k and an upload.
func (c *cloud) eachAction(test func(*action, sampler)) {
	for _, request := range slices.Sorted(maps.Keys(requests)) {
		if a := requests[request]; a == preflight || a == postObject {
			continue
		}
		c.ok(c.owner, "PUT /box/k", "data")
		upload := c.upload("/box/k")
		etag := c.ok(c.owner, "PUT "+upload+"&partNumber=1", "data").Get("ETag")
		test(requests[request], func(changes ...func(*http.Request)) *http.Request {
			r := c.sample(c.owner, request, upload, etag)
			for _, change := range changes {
				change(r)
			}
			c.sign(c.owner, r)
			return r
		})
	}
}

func withQuery(query string) func(*http.Request) {
	return func(r *http.Request) { r.URL.RawQuery += "&" + query }
}

func withHeader(name string, values ...string) func(*http.Request) {
	return func(r *http.Request) { r.Header[name] = values }
}

func withBody(body string) func(*http.Request) {
	return func(r *http.Request) {
		r.Body, r.ContentLength = io.NopCloser(strings.NewReader(body)), int64(len(body))
		r.Header.Set(contentHash, awssign.Hash([]byte(body)))
	}
}

func bodyOf(r *http.Request) string {
	body, _ := io.ReadAll(r.Body) // of a string
	return string(body)
}

// fails is refuses for a status, which the answer to a HEAD has, too.
func (c *cloud) fails(status int, request *http.Request) {
	c.t.Helper()
	before := c.indexes()
	r := c.send(request)
	assert.Equal(c.t, status, r.status, "%s %s: %s", request.Method, request.URL, r.body)
	assert.Equal(c.t, before, c.indexes(), "a refused request has written")
}

// leaf matches an element with a text.
var leaf = regexp.MustCompile(`<(\w+)>[^<]+</\w+>`)

func TestNoActionIsDoneInPart(t *testing.T) {
	c := newCloud(t)
	c.eachAction(func(a *action, sample sampler) {
		changes := []func(*http.Request){withHeader("X-Amz-Acl", "public-read", "private"),
			withQuery("prefix=a&prefix=b")}
		if a.name != "CreateBucket" {
			changes = append(changes, withHeader(ownershipHeader, "BucketOwnerEnforced"))
		}
		if !absentSubresources[strings.TrimSuffix(sample().URL.RawQuery, "=")] {
			changes = append(changes, withQuery("acl&tagging"))
		}
		if !a.hasEncryption {
			changes = append(changes, withHeader(encryptionHeader, aes256))
		}
		if sample().Header.Get(copySource) != "" {
			changes = append(changes, withBody("data"))
		}
		if body := bodyOf(sample()); body != "" {
			changes = append(changes, withBody(body+body))
			for _, m := range leaf.FindAllStringSubmatch(body, -1) {
				if !listElements[m[1]] {
					changes = append(changes, withBody(strings.Replace(body, m[0], nested("2", m[1])+m[0], 1)))
				}
			}
		}
		for _, change := range changes {
			c.fails(http.StatusBadRequest, sample(change))
		}
	})
	c.refused("InvalidRequest", c.owner, "PUT /box/k", "ta", "Content-Range", "bytes 2-3/4")
	c.refused("InvalidRequest", c.owner, "PUT "+c.upload("/box/k")+"&partNumber=1", "x", encryptionHeader, aes256)
	for _, name := range []string{"Cache-Control", "X-Amz-Tagging"} {
		c.refused("InvalidRequest", c.owner, "PUT /box/k", "", copySource, "box/k", encryptionHeader, aes256, name, "a")
	}
	c.refuses("InvalidArgument", c.form("x", "key", "k", "acl", "public-read", "x-amz-acl", "private"))
	form := c.form("x", "key", "k")
	form.Header.Set(encryptionHeader, aes256)
	c.refuses("InvalidArgument", form)
}

func TestWhatIsReadCanBeWritten(t *testing.T) {
	c := newCloud(t)
	gone := c.User("member", "").Project
	c.ok(c.owner, "PUT /box/k", "x", "X-Amz-Grant-Read", "id="+string(gone))
	c.Want(http.StatusNoContent, http.MethodDelete, "/projects/"+string(gone), c.AdminToken(), "")
	// These are no settings, or AWS cannot delete them.
	onlyRead := words("attributes list-type location object-lock policyStatus uploadId uploads versions")
	writeBack := func() {
		for request := range requests {
			_, resource, _ := strings.Cut(request, "?")
			path, isRead := strings.CutPrefix(strings.NewReplacer("BUCKET", "box", "KEY", "k").Replace(request), "GET ")
			if !isRead || resource == "" || onlyRead[resource] {
				continue
			}
			if r := c.do(c.owner, "GET "+path, ""); r.status == http.StatusNotFound {
				c.ok(c.owner, "DELETE "+path, "")
			} else {
				c.ok(c.owner, "PUT "+path, r.body)
				require.Equal(t, r.body, c.ok(c.owner, "GET "+path, "").body)
			}
		}
	}
	writeBack()
	c.eachAction(func(a *action, sample sampler) {
		if !strings.HasPrefix(a.name, "Put") {
			return
		}
		require.Less(t, c.send(sample()).status, 300, a.name)
		read := c.ok(c.owner, "GET "+sample().URL.String(), "")
		for _, element := range leaf.FindAllString(bodyOf(sample()), -1) {
			require.Contains(t, read.body, element)
		}
	})
	writeBack()
}

// signWithDate replaces a request's signature by one that has its time in Date.
func (c *cloud) signWithDate(r *http.Request, layout string) *http.Request {
	signed := awssign.Request{Verb: r.Method, Path: r.URL.EscapedPath(), Params: r.URL.Query(), Headers: r.Header,
		BodyHash: r.Header.Get(contentHash)}
	auth := strings.NewReplacer(";x-amz-date", "", "host;", "date;host;", "content-length;", "").
		Replace(r.Header.Get("Authorization"))
	r.Header.Set("Authorization", auth)
	claim, err := awssign.ClaimOf(signed)
	require.NoError(c.t, err)
	r.Header.Del("X-Amz-Date")
	r.Header.Set("Date", c.Now().UTC().Format(layout))
	r.Header.Set("Host", r.Host)
	signature := claim.Signer(c.owner.Secret).Request(signed)
	r.Header.Set("Authorization", strings.Replace(auth, claim.Signature, signature, 1))
	return r
}

func TestEachActionTakesValidForms(t *testing.T) {
	c := newCloud(t)
	for _, layout := range []string{http.TimeFormat, time.RFC1123Z, "20060102T150405Z"} {
		c.eachAction(func(a *action, sample sampler) {
			changes := []func(*http.Request){withHeader("Content-Encoding", "gzip, aws-chunked"),
				withHeader("X-Amz-Storage-Class", storageClass), withQuery("x-id=" + a.name)}
			if !a.writes() {
				changes = append(changes, withQuery("v=2&utm_source=a&utm_source=b"))
			}
			r := c.send(c.signWithDate(sample(changes...), layout))
			unset := strings.Contains(r.body, "no such configuration")
			assert.True(t, r.status < 300 || unset || r.first("Code") == "BucketNotEmpty", "%s: %s", a.name, r.body)
		})
	}
	c.ok(c.owner, "PUT /box/k", "x", "Content-Encoding", "gzip, aws-chunked")
	require.Equal(t, "gzip", c.ok(c.owner, "GET /box/k", "").Get("Content-Encoding"))
	c.refused("InvalidRequest", c.owner, "PUT /box/k", "0\r\n\r\n", "Content-Encoding", chunkedEncoding,
		decodedLength, "0")
	old := c.signWithDate(c.request(c.owner, "GET /box/k", ""), http.TimeFormat)
	c.Pass(time.Hour)
	c.refuses("RequestTimeTooSkewed", old)
}

func TestMalformedRequestsOfEachAction(t *testing.T) {
	c := newCloud(t)
	freeText := words("Key Value AllowedOrigin")
	c.eachAction(func(_ *action, sample sampler) {
		for name, values := range headerChoices {
			c.fails(http.StatusBadRequest, sample(withHeader(name, "moon")))
			if len(values.absent) > 0 {
				c.fails(http.StatusNotImplemented, sample(withHeader(name, values.absent[0])))
			}
		}
		c.fails(http.StatusBadRequest, sample(withQuery("versionId=moon")))
		body := bodyOf(sample())
		for _, at := range regexp.MustCompile(`></`).FindAllStringIndex(body, -1) {
			c.refuses("MalformedXML", sample(withBody(body[:at[0]+1]+"<Moon/>"+body[at[0]+1:])))
		}
		for _, m := range leaf.FindAllStringSubmatch(body, -1) {
			if !freeText[m[1]] {
				c.fails(http.StatusBadRequest, sample(withBody(strings.Replace(body, m[0], nested("moon", m[1]), 1))))
			}
		}
	})
	for _, test := range [][]string{ // the code, the request, its body and headers
		{"InvalidArgument", "PUT /box/k", "", "X-Amz-Acl", "privat"},
		{"InvalidArgument", "PUT /box/k", "", "X-Amz-Grant-Read", "uri=moon"},
		{"InvalidArgument", "PUT /box/k", "", "X-Amz-Grant-Read", "moon"},
		{"NotImplemented", "PUT /box/k", "", "X-Amz-Grant-Read", "emailAddress=a@example.org"},
		{"InvalidArgument", "PUT /box/k", "", contentHash, "STREAMING-MOON"},
		{"InvalidStorageClass", "PUT /box/k", "", "X-Amz-Storage-Class", "moon"},
		{"InvalidBucketOwnerAWSAccountID", "GET /box", "", "X-Amz-Expected-Bucket-Owner", "moon"},
		{"InvalidArgument", "DELETE /box/k?moon", ""},
		{"MethodNotAllowed", "DELETE /box/k?acl", ""},
		{"InvalidArgument", "GET /box/missing?partNumber=moon", ""},
		{"InvalidArgument", "GET /box/missing?attributes", ""},
		{"InvalidArgument", "PUT /box/k?uploadId=missing&partNumber=0", ""},
		{"KeyTooLongError", "GET /box/" + strings.Repeat("k", 1025), ""},
		{"BadRequest", "OPTIONS /box/k", ""},
		{"BadRequest", "OPTIONS /box/k", "", "Origin", "https://example.org"},
		{"MalformedXML", "PUT /box?encryption", "<E><Rule/></E>"},
		{"NotImplemented", "PUT /box?encryption", encryptionOf("aws:kms")},
		{"NotImplemented", "PUT /box?versioning", nested("Enabled", "V", "MfaDelete")},
		{"NotImplemented", "PUT /box?accelerate", nested("Enabled", "A", "Status")},
		{"NotImplemented", "PUT /box?requestPayment", nested("Requester", "P", "Payer")},
		{"NotImplemented", "PUT /box?logging", nested("", "L", "LoggingEnabled")},
		{"NotImplemented", "PUT /box?notification", nested("", "N", "EventBridgeConfiguration")},
	} {
		c.refused(test[0], c.owner, test[1], test[2], test[3:]...)
	}
	c.refuses("InvalidArgument", c.form("x"))
	const policy = `{"expiration": "2100-01-01T00:00:00Z"%s}`
	c.refuses("InvalidPolicyDocument", c.form("x", "key", "k", "policy", fmt.Sprintf(policy, "")))
	capitals := fmt.Sprintf(policy, `, "conditions": [{"key": "k"}], "CONDITIONS": [{"bucket": "box"}]`)
	require.Equal(t, http.StatusNoContent, c.send(c.form("x", "key", "k", "policy", capitals)).status)
}

func TestAnswersHaveWhatClientsRead(t *testing.T) {
	c := newCloud(t)
	rule := nested("*", "AllowedOrigin")
	for _, method := range []string{"GET", "HEAD", "PUT", "POST", "DELETE"} {
		rule += nested(method, "AllowedMethod")
	}
	c.ok(c.owner, "PUT /box?cors", nested(rule, "C", "CORSRule"))
	c.eachAction(func(a *action, sample sampler) {
		expired, malformed := sample(), sample()
		malformed.Header.Set("X-Amz-Date", "moon")
		c.Pass(time.Hour)
		for _, request := range []*http.Request{expired, malformed} {
			request.Header.Set("Origin", "https://example.org")
			r := c.send(request)
			require.GreaterOrEqual(t, r.status, 400)
			require.NotEmpty(t, r.Get("X-Amz-Request-Id"))
			require.Equal(t, strings.HasPrefix(request.URL.Path, "/box"), r.Get("Access-Control-Allow-Origin") == "*",
				a.name)
		}
	})
	c.ok(c.owner, "PUT /box?lifecycle", nested("<ID>soon</ID><Status>Enabled</Status>"+
		nested("1", "AbortIncompleteMultipartUpload", "DaysAfterInitiation"), "L", "Rule"))
	upload := c.upload("/box/k", "X-Amz-Checksum-Algorithm", "SHA256")
	require.Equal(t, "soon", c.ok(c.owner, "GET "+upload, "").Get("X-Amz-Abort-Rule-Id"))
	c.ok(c.owner, "POST "+upload, completion(c.ok(c.owner, "PUT "+upload+"&partNumber=1", "x").Get("ETag")))
	r := c.ok(c.owner, "HEAD /box/k?partNumber=1", "", "X-Amz-Checksum-Mode", "ENABLED")
	require.Equal(t, "COMPOSITE", r.Get("X-Amz-Checksum-Type"))
	require.Equal(t, "us-east-1", c.ok(c.owner, "GET /box", "").Get("X-Amz-Bucket-Region"))
}

func TestSimultaneousWritesOfSettingsSucceed(t *testing.T) {
	c := newCloud(t)
	c.eachAction(func(a *action, sample sampler) {
		if !strings.HasPrefix(a.name, "Put") {
			return
		}
		var all sync.WaitGroup
		for range 50 {
			request := sample()
			all.Go(func() { assert.Less(t, c.send(request).status, 300, a.name) })
		}
		all.Wait()
	})

	// Another server wins many rounds, and its setting stays.
	rounds, other := 0, s3.New(c.Core, nil, c.service.Options)
	require.NoError(t, other.UpdateBucket(t.Context(), c.owner.Caller, "box", func(b *objects.Bucket) {
		if rounds < 50 {
			rounds++
			c.ok(c.owner, "PUT /box?tagging", nested(fmt.Sprint(rounds), "T", "TagSet", "Tag", "Key"))
		}
		b.Versioning = objects.VersioningSuspended
	}))
	require.Equal(t, "50", c.ok(c.owner, "GET /box?tagging", "").first("Key"))
	require.Equal(t, "Suspended", c.ok(c.owner, "GET /box?versioning", "").first("Status"))
}

// A presigned URL has headers as parameters, and a browser sends its preflight to that URL.
func TestPreflightTakesTheParametersOfAnyAction(t *testing.T) {
	c := newCloud(t)
	c.ok(c.owner, "PUT /box?cors", nested(nested("*", "AllowedOrigin")+nested("PUT", "AllowedMethod"), "C", "CORSRule"))
	queries := []string{"versionId=null", "uploadId=", "prefix=a&prefix=b"}
	for name, values := range headerChoices {
		for _, value := range slices.Concat(values.present, values.absent) {
			queries = append(queries, name+"="+value)
		}
	}
	for _, query := range queries {
		c.ok(anonymous, "OPTIONS /box/k?"+query, "", "Origin", "https://example.org",
			"Access-Control-Request-Method", "PUT")
	}
}

func TestHarmlessCopyOntoItself(t *testing.T) {
	c := newCloud(t)
	c.ok(c.owner, "PUT /box/k", "data", "X-Amz-Meta-A", "b")
	for _, headers := range [][]string{nil, {"X-Amz-Storage-Class", storageClass}, {"X-Amz-Meta-A", "b"},
		{"X-Amz-Acl", "public-read"}} {
		c.Pass(time.Hour)
		before := c.ok(c.owner, "HEAD /box/k", "")
		c.ok(c.owner, "PUT /box/k", "", append(headers, copySource, "box/k")...)
		after := c.ok(c.owner, "HEAD /box/k", "")
		require.NotEqual(t, before.Get("Last-Modified"), after.Get("Last-Modified"))
		require.Equal(t, "b", after.Get("X-Amz-Meta-A"))
	}
	c.ok(c.owner, "PUT /box?encryption", encryptionOf(aes256))
	c.refused("InvalidRequest", c.owner, "PUT /box/k", "", copySource, "box/k")
	require.Equal(t, "data", c.ok(anonymous, "GET /box/k", "").body)
	c.ok(c.owner, "PUT /box/k", "", copySource, "box/k", "X-Amz-Acl", "private")
	c.refused("AccessDenied", anonymous, "GET /box/k", "")
}

func TestHarmlessRequestsOfReleasesSucceed(t *testing.T) {
	c := newCloud(t)
	c.ok(c.owner, "PUT /box?acl", "", "X-Amz-Acl", "public-read")
	c.ok(c.owner, "PUT /box", "")
	c.ok(anonymous, "GET /box", "")

	c.ok(c.owner, "PUT /box/k", "", "Content-Range", "bytes */0")
	c.ok(c.owner, "PUT /box/k", "data", "Content-Range", "bytes 0-3/4")
	const chunks = "4\r\ndata\r\n0\r\nx-amz-checksum-crc32:rfPzYw==\r\n\r\n"
	c.ok(c.owner, "PUT /box/k", chunks, "Content-Range", "bytes 0-3/4",
		contentHash, unsignedChunks, decodedLength, "4", "X-Amz-Trailer", "x-amz-checksum-crc32")

	for _, path := range []string{"/box?tagging", "/box/k?tagging"} {
		c.ok(c.owner, "PUT "+path, nested("a", "T", "TagSet", "Tag", "Key"))
		c.ok(c.owner, "PUT "+path, "<Tagging/>")
		require.Empty(t, c.do(c.owner, "GET "+path, "").all("Key"))
	}
}
