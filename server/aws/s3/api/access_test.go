package api

import (
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity/api/awstest"
)

// sample returns a valid request of an action for the object k and its upload, whose part has an ETag.
func (c *cloud) sample(u awstest.User, request, upload, etag string) *http.Request {
	const tag = "<Tag><Key>a</Key><Value>b</Value></Tag>"
	line, isCopy := strings.CutSuffix(request, " copy")
	line = strings.NewReplacer("/BUCKET/KEY", "/box/k", "/BUCKET", "/box", "list-type", "list-type=2", "partNumber",
		"partNumber=1", "uploadId", strings.TrimPrefix(upload, "/box/k?"),
		"/TAGS", controlPath+"tags/arn%3Aaws%3As3%3A%3A%3Abox").Replace(line)
	headers := []string{"X-Amz-Object-Attributes", "ETag", "X-Amz-Acl", "private", controlHeader, "1"}
	if isCopy {
		headers = append(headers, copySource, "box/k", "X-Amz-Metadata-Directive", "REPLACE")
	}
	return c.request(u, line, map[string]string{
		"PutBucketTagging": "<T><TagSet>" + tag + "</TagSet></T>",
		"PutObjectTagging": "<T><TagSet>" + tag + "</TagSet></T>",
		"TagResource":      "<T><Tags>" + tag + "</Tags></T>",
		"DeleteObjects":    "<D><Object><Key>k</Key></Object></D>",
		"PutBucketCors": "<C><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>" +
			"</CORSRule></C>",
		"PutBucketLifecycleConfiguration": "<L><Rule><Status>Enabled</Status><Expiration><Days>1</Days></Expiration>" +
			"</Rule></L>",
		"CompleteMultipartUpload":            completion(etag),
		"PutPublicAccessBlock":               "<P/>",
		"PutBucketLogging":                   "<L/>",
		"PutBucketNotificationConfiguration": "<N/>",
		"PutBucketAccelerateConfiguration":   "<A><Status>Suspended</Status></A>",
		"PutBucketRequestPayment":            "<P><Payer>BucketOwner</Payer></P>",
		"PutBucketVersioning":                "<V><Status>Enabled</Status></V>",
		"PutBucketOwnershipControls":         ownershipOf("ObjectWriter"),
		"PutBucketEncryption":                encryptionOf(aes256),
	}[requests[request].name], headers...)
}

func TestWhoMayUseEachAction(t *testing.T) {
	c := newCloud(t)
	reader, stranger := c.User("reader", c.owner.Project), c.User("member", "")
	for _, request := range slices.Sorted(maps.Keys(requests)) {
		a := requests[request]
		if a == preflight || a == postObject || a.name == "ListBuckets" { // they have tests of their own
			continue
		}
		c.ok(c.owner, "PUT /box/k", "secret")
		upload := c.upload("/box/k")
		etag := c.ok(c.owner, "PUT "+upload+"&partNumber=1", "secret").Get("ETag")
		refused := []awstest.User{stranger, reader}
		allowed := c.owner
		if a.rule == s3.RuleRead {
			refused, allowed = refused[:1], reader
		}
		for _, u := range refused {
			code := "AccessDenied"
			if strings.HasPrefix(request, "HEAD") {
				code = ""
			} else if a.name == "CreateBucket" && u.ID == stranger.ID {
				code = "BucketAlreadyExists"
			}
			r := c.refuses(code, c.sample(u, request, upload, etag))
			require.Contains(t, []int{http.StatusForbidden, http.StatusConflict}, r.status, a.name)
			require.Empty(t, r.Get("ETag"))
		}
		if !strings.Contains(request, "/TAGS") {
			r, before := c.sample(anonymous, request, upload, etag), c.indexes()
			r.Host, r.URL.Path = "box."+domain, strings.TrimPrefix(r.URL.Path, "/box")
			require.Equal(t, http.StatusForbidden, c.send(r).status, a.name)
			require.Equal(t, before, c.indexes())
		}
		r := c.send(c.sample(allowed, request, upload, etag))
		unset := r.status == http.StatusNotFound && strings.Contains(r.body, "no such configuration")
		require.True(t, r.status < 300 || unset || r.first("Code") == "BucketNotEmpty", "%s: %s", a.name, r.body)
	}
	require.Empty(t, c.ok(stranger, "GET /", "").all("Name"))
	require.Equal(t, []string{"box"}, c.ok(reader, "GET /", "").all("Name"))
	c.refused("AccessDenied", stranger, "GET /box/missing", "")
	c.ok(stranger, "PUT /own", "")
	c.refused("AccessDenied", stranger, "PUT /own/k", "", copySource, "box/k")
	id := c.ok(stranger, "POST /own/k?uploads", "").first("UploadId")
	c.refused("AccessDenied", stranger, "PUT /own/k?partNumber=1&uploadId="+id, "", copySource, "box/k")
	c.refused("NoSuchUpload", stranger, "GET /own"+strings.TrimPrefix(c.upload("/box/k"), "/box"), "")
}

func TestGrants(t *testing.T) {
	c := newCloud(t)
	partner, stranger := c.User("member", ""), c.User("member", "")
	reader, to := c.User("reader", partner.Project), `id="`+string(partner.Project)+`"`
	c.ok(c.owner, "PUT /box/private", "x")
	c.ok(c.owner, "PUT /box/shared", "x", "X-Amz-Grant-Read", to)
	c.ok(reader, "GET /box/shared", "")
	c.refused("AccessDenied", partner, "GET /box/shared?acl", "")
	c.refused("AccessDenied", partner, "GET /box", "")
	c.refused("AccessDenied", stranger, "GET /box/shared", "")
	c.ok(c.owner, "PUT /box/copy", "", copySource, "box/shared")
	c.refused("AccessDenied", partner, "GET /box/copy", "")

	c.ok(c.owner, "PUT /box?acl", "", "X-Amz-Grant-Read", to, "X-Amz-Grant-Write", to)
	c.ok(c.owner, "PUT /box?acl", c.ok(c.owner, "GET /box?acl", "").body)
	c.ok(reader, "GET /box", "")
	c.refused("AccessDenied", partner, "GET /box/private", "")
	c.refused("AccessDenied", reader, "PUT /box/theirs", "x")
	c.refused("AccessDenied", partner, "PUT /box?acl", "", "X-Amz-Acl", "public-read")
	c.refused("AccessDenied", partner, "DELETE /box", "")
	c.ok(partner, "PUT /box/theirs", "x")
	c.ok(partner, "GET /box/theirs", "")
	c.refused("MalformedACLError", partner, "PUT /box/theirs", "x", "X-Amz-Grant-Read",
		strings.Repeat("uri="+allUsers+",", 19)+"uri="+allUsers) // with its own they are 21
	c.ok(c.owner, "GET /box/theirs", "")
	slow := c.held(c.request(partner, "PUT /box/late", "xx"))
	c.ok(c.owner, "PUT /box?acl", "", "X-Amz-Acl", "private")
	require.Equal(t, "AccessDenied", slow().first("Code"))

	c.refused("InvalidArgument", c.owner, "PUT /box?acl", "", "X-Amz-Grant-Read", "id=nobody")
	c.refused("InvalidArgument", c.owner, "PUT /box?acl", "", "X-Amz-Grant-Read", "id=*")
	c.refused("NotImplemented", c.owner, "PUT /box?acl", "", "X-Amz-Grant-Write", "uri="+allUsers)
	c.refused("NotImplemented", c.owner, "PUT /box?acl", "", "X-Amz-Acl", "public-read-write")
	c.ok(c.owner, "GET /box", "", "X-Amz-Expected-Bucket-Owner", ec2s.AccountID(c.owner.Project))
	c.refused("AccessDenied", c.owner, "PUT /box/k", "", "X-Amz-Expected-Bucket-Owner", ec2s.AccountID(partner.Project))
}

func TestPublicRead(t *testing.T) {
	c := newCloud(t)
	const host = "http://box." + domain + ":4746"
	c.ok(c.owner, "PUT /box/public", "hello", "X-Amz-Acl", "public-read")
	c.ok(c.owner, "PUT /box/private", "x")
	require.Equal(t, "hello", c.ok(anonymous, "GET "+host+"/public", "").body)
	c.refused("AccessDenied", anonymous, "GET "+host+"/private", "")
	c.refused("AccessDenied", anonymous, "GET "+host+"/", "")
	c.refused("AccessDenied", anonymous, "GET "+host+"/public?tagging", "")
	c.refused("InvalidRequest", anonymous, "GET "+host+"/public?response-content-type=text/html", "")
	c.ok(c.owner, "PUT /box?acl", "", "X-Amz-Acl", "public-read")
	require.Len(t, c.ok(anonymous, "GET "+host+"/", "").all("Key"), 2)
	c.refused("AccessDenied", anonymous, "DELETE "+host+"/public", "")

	// The buckets of a deleted project remain, for administrators alone.
	admin := c.User("admin", "")
	require.Empty(t, c.ok(admin, "GET /", "").all("Name"))
	c.Want(http.StatusNoContent, http.MethodDelete, "/projects/"+string(c.owner.Project), c.AdminToken(), "")
	c.refused("AccessDenied", anonymous, "GET "+host+"/public", "")
	require.Equal(t, []string{"box"}, c.ok(admin, "GET /", "").all("Name"))
	c.ok(admin, "POST /box?delete", "<D><Object><Key>public</Key></Object><Object><Key>private</Key></Object></D>")
	c.ok(admin, "DELETE /box", "")
	c.awaitFiles(0)
}

func TestRevokedKeyEndsAnUpload(t *testing.T) {
	c := newCloud(t)
	slow := c.held(c.request(c.owner, "PUT /box/k", "data"))
	c.Want(http.StatusNoContent, http.MethodDelete, "/users/"+string(c.owner.ID)+"/credentials/OS-EC2/"+c.owner.Access,
		c.AdminToken(), "")
	require.Equal(t, http.StatusForbidden, slow().status)
	c.awaitFiles(0)
}

func TestNothingIsAcceptedAndIgnored(t *testing.T) {
	c := newCloud(t)
	c.ok(c.owner, "PUT /box/k", "x")
	for _, line := range []string{"PUT /box?policy", "PUT /box?object-lock", "PUT /box?website", "PUT /box?replication",
		"POST /box/k?select&select-type=2", "PUT /box/k?retention", "GET /box/k?torrent", "GET /box?metrics&id=1"} {
		require.Equal(t, http.StatusNotImplemented, c.refused("NotImplemented", c.owner, line, "").status)
	}
	for name, value := range map[string]string{"Server-Side-Encryption": "aws:kms", "Object-Lock-Mode": "GOVERNANCE",
		"Server-Side-Encryption-Customer-Key": "1", "Storage-Class": "GLACIER", "Write-Offset-Bytes": "1"} {
		c.refused("NotImplemented", c.owner, "PUT /box/k", "y", "X-Amz-"+name, value)
		c.refused("NotImplemented", c.owner, "PUT /box/k?x-amz-"+name+"="+value, "y")
	}
	c.refused("NotImplemented", c.owner, "PUT /new", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	c.ok(c.owner, "PUT /new", "", "X-Amz-Bucket-Object-Lock-Enabled", "False")
	for _, name := range []string{"ab", "Upper", "a..b", "-ab", "192.0.2.1", "a_b", "a--x-s3",
		strings.Repeat("a", 64)} {
		c.refused("InvalidBucketName", c.owner, "PUT /"+name, "")
	}
}

func TestAPIThatIsOffSaysSo(t *testing.T) {
	c := newCloud(t)
	c.Start(httpapi.Options{}, Services(Options{})...)
	c.client.CloseIdleConnections()
	require.Contains(t, c.refused("NotImplemented", c.owner, "GET /", "").body, "server.s3.enabled")
}

func TestControlTags(t *testing.T) {
	c := newCloud(t)
	const path = " http://123456789012." + domain + controlPath + "tags/arn%3Aaws%3As3%3A%3A%3Atagged"
	tags := func(a, b string) string {
		return "<R><Tags><Tag><Key>" + a + "</Key><Value>1</Value></Tag><Tag><Key>" + b + "</Key></Tag></Tags></R>"
	}
	c.ok(c.owner, "PUT /tagged", tags("a", "b"))
	c.ok(c.owner, "POST"+path, tags("b", "c"), controlHeader, "123456789012")
	c.refused("InvalidTag", c.owner, "POST"+path, tags("aws:d", "e"), controlHeader, "123456789012")
	c.ok(c.owner, "DELETE"+path+"?tagKeys=a", "", controlHeader, "123456789012")
	r := c.ok(c.owner, "GET"+path, "", controlHeader, "123456789012")
	require.Equal(t, [][]string{{"b", "c"}, {"1", ""}}, [][]string{r.all("Key"), r.all("Value")})
	require.Equal(t, r.all("Key"), c.ok(c.owner, "GET /tagged?tagging", "").all("Key"))
}

func TestCORS(t *testing.T) {
	c := newCloud(t)
	ask := func(target, origin, method, headers string) reply {
		return c.do(anonymous, "OPTIONS "+target, "", "Origin", origin, "Access-Control-Request-Method", method,
			"Access-Control-Request-Headers", headers)
	}
	const host, app = "http://box." + domain + "/k", "https://app.example.org"
	require.Equal(t, http.StatusForbidden, ask(host, app, "PUT", "").status)
	c.ok(c.owner, "PUT /box?cors", "<C><CORSRule><AllowedOrigin>https://*.example.org</AllowedOrigin>"+
		"<AllowedMethod>PUT</AllowedMethod><AllowedHeader>x-amz-*</AllowedHeader><ExposeHeader>ETag</ExposeHeader>"+
		"</CORSRule></C>")
	for _, target := range []string{host, "/box/k", "/box", "/box/k?AWSAccessKeyId=a&Signature=b&Expires=1"} {
		r := ask(target, app, "PUT", "X-Amz-Acl")
		require.Equal(t, []any{http.StatusOK, app, "X-Amz-Acl", ""}, []any{r.status,
			r.Get("Access-Control-Allow-Origin"), r.Get("Access-Control-Allow-Headers"),
			r.Get("Access-Control-Allow-Credentials")})
	}
	for _, r := range []reply{ask(host, app+".test", "PUT", ""), ask(host, app, "GET", ""), ask(host, app, "PUT", "a"),
		ask(host, app, "PUT", strings.Repeat("x-amz-a,", 101))} {
		require.Equal(t, http.StatusForbidden, r.status)
	}
	require.Equal(t, "ETag", c.ok(c.owner, "PUT /box/k", "", "Origin", app).Get("Access-Control-Expose-Headers"))
	require.Empty(t, c.ok(c.owner, "GET /box/k", "", "Origin", app).Get("Access-Control-Allow-Origin"))
}

func TestConditionsAreEnforcedOrRefused(t *testing.T) {
	c := newCloud(t)
	for _, request := range slices.Sorted(maps.Keys(requests)) {
		a := requests[request]
		if !a.writes() && a.name != "GetObjectAttributes" || a == postObject {
			continue
		}
		c.ok(c.owner, "PUT /box/k", "x")
		upload := c.upload("/box/k")
		etag := c.ok(c.owner, "PUT "+upload+"&partNumber=1", "x").Get("ETag")
		r := c.sample(c.owner, request, upload, etag)
		r.Header.Set("If-Match", `"other"`)
		assert.Contains(t, []string{"PreconditionFailed", "NotImplemented"}, c.send(r).first("Code"), a.name)
	}
}

func TestUnusableHeadersAreRefused(t *testing.T) {
	c := newCloud(t)
	upload := c.upload("/box/k", "X-Amz-Checksum-Algorithm", "CRC32")
	parts := completion(c.ok(c.owner, "PUT "+upload+"&partNumber=1", "x").Get("ETag"))
	for _, test := range [][]string{ // the code, the request, its body and headers
		{"InvalidArgument", "PUT /box/k", "", copySource, ""},
		{"InvalidArgument", "PUT /box/k", "", copySource, "box/k", copySource + "-Range", "bytes=0-0"},
		{"InvalidArgument", "PUT /box/k", "", "If-Match", ""},
		{"InvalidArgument", "DELETE /box/k", "", "If-Match", ","},
		{"InvalidArgument", "PUT /box/k", "", "If-Match", strings.Repeat(`",`, maxLine)},
		{"InvalidArgument", "PUT /box/k", "", "If-None-Match", ""},
		{"BadDigest", "PUT /box/k?content-md5=JfnnlDI7RTiF9RgfG2JNCw%3D%3D", "other"},
		{"BadDigest", "PUT /box/k?Content-MD5=JfnnlDI7RTiF9RgfG2JNCw%3D%3D", "other"},
		{"InvalidArgument", "PUT /box/k?content-type=image/png", "", "Content-Type", "text/html"},
		{"BadDigest", "POST " + upload, parts, "X-Amz-Checksum-Type", "FULL_OBJECT"},
		{"AccessDenied", "PUT /box?acl", "<A><Owner><ID>another</ID></Owner></A>"},
		{"InvalidTag", "PUT /box?lifecycle", "<L><Rule><Status>Enabled</Status><Filter><And><Tag/><Tag/></And>" +
			"</Filter><Expiration><Days>1</Days></Expiration></Rule></L>"},
	} {
		c.ok(c.owner, "PUT /box/k", "data")
		assert.Equal(t, test[0], c.do(c.owner, test[1], test[2], test[3:]...).first("Code"), "%.80s", test[1:])
	}
	c.ok(c.owner, "POST "+upload, parts, "X-Amz-Checksum-Type", "COMPOSITE")
}

func TestGrantsEndWithTheDomainOfTheOwner(t *testing.T) {
	c := newCloud(t)
	d := c.Make("domains", "domain", `{"name": "customer"}`)
	owner := c.User("member", structs.ProjectID(c.Make("projects", "project", `{"name": "p", "domain_id": "`+d+`"}`)))
	c.openBucket(owner, "site")
	c.ok(owner, "PUT /site?acl", "", "X-Amz-Acl", "public-read")
	c.ok(c.owner, "GET /site", "")
	c.Want(http.StatusOK, http.MethodPatch, "/domains/"+d, c.AdminToken(), `{"domain": {"enabled": false}}`)
	c.refused("AccessDenied", c.owner, "GET /site", "")
}

func TestLaggingServerKnowsOfARevokedGrant(t *testing.T) {
	c := newCloud(t)
	partner := c.User("member", "")
	c.ok(c.owner, "PUT /box?acl", "", "X-Amz-Grant-Write", "id="+string(partner.Project))
	granted := c.Core.Stale()
	body := readerFunc(func([]byte) (int, error) {
		c.ok(c.owner, "PUT /box?acl", "", "X-Amz-Acl", "private")
		c.Core.Lag(granted)
		return 0, io.EOF
	})
	_, err := c.service.Put(t.Context(), partner.Caller, s3.Target{Path: s3.Path{Bucket: "box", Key: "k"}},
		&s3.Body{Reader: body})
	require.True(t, structs.IsKind(err, structs.KindForbidden), err)
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestOwnPagesLoadNoScriptsFromBuckets(t *testing.T) {
	c := newCloud(t)
	c.ok(c.owner, "PUT /box/a.js", "alert(1)", "Content-Type", "text/javascript")
	for _, dest := range []string{"script", "sharedworker"} {
		c.refused("AccessDenied", c.owner, "GET /box/a.js", "", "Sec-Fetch-Site", "same-origin", "Sec-Fetch-Dest", dest)
		c.ok(c.owner, "GET /box/a.js", "", "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", dest)
	}
}

func TestAuditNamesTheBucketOfAHost(t *testing.T) {
	c := newCloud(t)
	c.refused("AccessDenied", c.User("reader", c.owner.Project), "PUT http://box."+domain+"/key", "")
	require.Eventually(t, func() bool { return c.audited.Load() != nil }, time.Minute, time.Millisecond)
	require.Equal(t, "/box/key", c.audited.Load().Path)
}

func TestPublicAccessBlock(t *testing.T) {
	c := newCloud(t)
	const block, page = "/box?publicAccessBlock", "GET http://box." + domain + "/page"
	set := func(name string) {
		c.ok(c.owner, "PUT "+block,
			"<PublicAccessBlockConfiguration><"+name+">true</"+name+"></PublicAccessBlockConfiguration>")
		require.Equal(t, "true", c.ok(c.owner, "GET "+block, "").first(name))
	}
	c.ok(c.owner, "PUT /box/page", "x", "X-Amz-Acl", "public-read")
	set("BlockPublicAcls")
	for _, line := range []string{"PUT /box/other", "PUT /box/page?acl", "PUT /box?acl", "POST /box/large?uploads"} {
		c.refused("AccessDenied", c.owner, line, "", "X-Amz-Acl", "public-read")
	}
	c.ok(anonymous, page, "")
	set("IgnorePublicAcls")
	c.refused("AccessDenied", anonymous, page, "")
	c.ok(c.owner, "DELETE "+block, "")
	c.refused("NoSuchPublicAccessBlockConfiguration", c.owner, "GET "+block, "")
	c.ok(anonymous, page, "")
}

func TestRateLimits(t *testing.T) {
	c := newCloud(t)
	c.rates.Set(map[string]int{http.MethodPost: 1})
	c.ok(c.owner, "PUT /box/a", "1")
	require.Equal(t, "SlowDown", c.do(c.owner, "PUT /box/b", "1").first("Code"))
	require.Equal(t, "NoSuchKey", c.do(c.owner, "GET /box/b", "").first("Code"))
}

func TestUnsignedPathsHideNothingElse(t *testing.T) {
	c := newCloud(t)
	c.ok(c.owner, "PUT /box/logo.png", "hello", "X-Amz-Acl", "public-read")
	c.ok(c.owner, "PUT /box/private", "x")
	require.Equal(t, "hello", c.ok(anonymous, "GET /box/logo.png?v=2", "").body)
	c.refused("AccessDenied", anonymous, "GET /box/private", "")
	c.refused("AccessDenied", anonymous, "PUT /box/logo.png", "")
	api := restAPI{&Options{Service: c.service, Others: func() []*httpapi.Service {
		return []*httpapi.Service{{Prefix: "/image/v2"}}
	}}}
	for _, name := range []string{"image", "console", "services"} {
		c.openBucket(c.owner, name)
		require.False(t, api.Claims(c.request(anonymous, "GET /"+name+"/k", "")), name)
	}
	require.False(t, api.Claims(c.request(anonymous, "GET /missing/k", "")))
	for _, header := range []string{"X-Auth-Token", "X-Instance-Id"} {
		require.False(t, api.Claims(c.request(anonymous, "GET /box/k", "", header, "1")), header)
	}
}

func ownershipOf(value string) string { return nested(value, "O", "Rule", "ObjectOwnership") }

func TestOwnership(t *testing.T) {
	c := newCloud(t)
	const put = "PUT /box?ownershipControls"
	partner := c.User("member", "")
	c.ok(c.owner, "PUT /box?acl", "", "X-Amz-Grant-Write", "id="+string(partner.Project))
	c.ok(c.owner, "PUT /box/public", "x", "X-Amz-Acl", "public-read")
	c.ok(c.owner, put, ownershipOf("BucketOwnerPreferred"))
	c.ok(partner, "PUT /box/kept", "x")
	c.ok(partner, "GET /box/kept", "")
	c.ok(partner, "PUT /box/given", "x", "X-Amz-Acl", handOver)
	c.refused("AccessDenied", partner, "GET /box/given", "")

	c.refused("InvalidBucketAclWithObjectOwnership", c.owner, put, ownershipOf("BucketOwnerEnforced"))
	c.ok(c.owner, "PUT /box?acl", "", "X-Amz-Acl", "private")
	c.ok(c.owner, put, ownershipOf("BucketOwnerEnforced"))
	c.refused("AccessDenied", partner, "GET /box/kept", "")
	c.refused("AccessDenied", anonymous, "GET /box/public", "")
	require.Len(t, c.ok(c.owner, "GET /box/public?acl", "").all("Permission"), 1)
	for _, line := range []string{"PUT /box/k", "PUT /box/k?acl", "PUT /box?acl", "POST /box/k?uploads"} {
		c.refused("AccessControlListNotSupported", c.owner, line, "", "X-Amz-Acl", "public-read")
		c.ok(c.owner, line, "", "X-Amz-Acl", handOver)
	}
	c.ok(c.owner, "DELETE /box?ownershipControls", "")
	c.ok(anonymous, "GET /box/public", "")

	c.ok(c.owner, "PUT /box", "", ownershipHeader, "ObjectWriter")
	c.refused("BucketAlreadyOwnedByYou", c.owner, "PUT /box", "", ownershipHeader, "BucketOwnerEnforced")
	c.refused("InvalidBucketAclWithObjectOwnership", c.owner, "PUT /new", "", ownershipHeader, "BucketOwnerEnforced",
		"X-Amz-Acl", "public-read")
	c.ok(c.owner, "PUT /new", "", ownershipHeader, "ObjectWriter")
	require.Equal(t, "ObjectWriter", c.ok(c.owner, "GET /new?ownershipControls", "").first("ObjectOwnership"))
}

func TestNewBucketIsPrivateAndEncrypted(t *testing.T) {
	c := newCloud(t)
	public := []string{"X-Amz-Acl", "public-read"}
	c.refused("InvalidBucketAclWithObjectOwnership", c.owner, "PUT /new", "", public...)
	c.refused("InvalidBucketAclWithBlockPublicAccessError", c.owner, "PUT /new", "",
		append(public, ownershipHeader, "ObjectWriter")...)
	c.ok(c.owner, "PUT /new", "", "X-Amz-Acl", "private")
	require.Equal(t, "BucketOwnerEnforced", c.ok(c.owner, "GET /new?ownershipControls", "").first("ObjectOwnership"))
	require.Equal(t, aes256, c.ok(c.owner, "PUT /new/key", "data").Header.Get(encryptionHeader))
	c.refused("AccessControlListNotSupported", c.owner, "PUT /new/key", "data", public...)
	c.ok(c.owner, "DELETE /new?ownershipControls", "")
	c.refused("AccessDenied", c.owner, "PUT /new/key", "data", public...)
	c.ok(c.owner, "DELETE /new?publicAccessBlock", "")
	c.ok(c.owner, "PUT /new/key", "data", public...)

	c.ok(c.owner, "PUT /box", "") // an existing bucket keeps its settings
	require.Empty(t, c.ok(c.owner, "PUT /box/key", "data", public...).Header.Get(encryptionHeader))
}
