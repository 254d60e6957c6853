package api

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty/dutytest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

var oddKeys = []string{"..", ".", "../../escape", "a/../b", "a//b", "/lead", "trail/", "a b", " ", "100%", "%41", "%2F",
	"a+b", "ü/日本語/🙂", "a?b#c", "a&b=<c>;\"'", `back\slash`, "line\nbreak", strings.Repeat("k", 1024)}

func TestKeysComeBackAsTheyWent(t *testing.T) {
	c := newCloud(t)
	c.openBucket(c.owner, "copies")
	for _, key := range oddKeys {
		path := awssign.EscapePath(key)
		c.ok(c.owner, "PUT /box/"+path, key)
		c.ok(c.owner, "PUT /copies/"+path, "", copySource, "box/"+path)
		require.Equal(t, key, c.ok(c.owner, "GET http://copies."+domain+"/"+path, "").body)
		require.Contains(t, c.ok(c.owner, "GET /box?prefix="+path, "").all("Key"), key)
	}
	sorted := slices.Sorted(slices.Values(oddKeys))
	require.Equal(t, sorted, c.ok(c.owner, "GET /box?list-type=2", "").all("Key"))
	for i, encoded := range c.ok(c.owner, "GET /box?encoding-type=url", "").all("Key") {
		key, err := url.QueryUnescape(encoded)
		require.NoError(t, err)
		require.Equal(t, sorted[i], key)
	}
	files, _ := filepath.Glob(filepath.Join(c.dir, "objects", "blobs", "??", "*-*-*-*-*"))
	require.Len(t, files, len(oddKeys), "a copy shares the file, and no key is in a path")
	c.refused("KeyTooLongError", c.owner, "PUT /box/"+strings.Repeat("k", 1025), "")
	c.refused("InvalidArgument", c.owner, "PUT /box/%00", "")
	c.refused("InvalidArgument", c.owner, "PUT /box/%FF", "")
	for _, bucket := range []string{"/box", "/copies"} {
		c.awaitFiles(len(oddKeys))
		c.refused("BucketNotEmpty", c.owner, "DELETE "+bucket, "")
		for _, key := range oddKeys {
			c.ok(c.owner, "DELETE "+bucket+"/"+awssign.EscapePath(key), "")
		}
		c.ok(c.owner, "DELETE "+bucket, "")
	}
	c.awaitFiles(0)
	require.Zero(t, objects.Usage(c.Core.Stale(), objects.Everyone))
}

func TestReads(t *testing.T) {
	c := newCloud(t)
	etag := c.ok(c.owner, "PUT /box/k", "0123456789", "Content-Type", "text/html", "X-Amz-Meta-A", "b",
		"X-Amz-Sdk-Checksum-Algorithm", "CRC32").Get("ETag")
	require.Equal(t, fmt.Sprintf(`"%x"`, md5.Sum([]byte("0123456789"))), etag)
	past, future := httpTime(c.Now().Add(-time.Hour)), httpTime(c.Now())
	for _, test := range []struct {
		want    string
		headers []string
	}{
		{"206 234", []string{"Range", "bytes=2-4", "If-Match", etag}},
		{"206 89", []string{"Range", "bytes=8-"}},
		{"206 789", []string{"Range", "bytes=-3"}},
		{"206 9", []string{"Range", "bytes=9-99"}},
		{"206 0123456789", []string{"Range", "bytes=-99"}},
		{"416 InvalidRange", []string{"Range", "bytes=10-"}},
		{"416 InvalidRange", []string{"Range", "bytes=-0"}},
		{"200 0123456789", []string{"Range", "bytes=1-2,4-5"}},
		{"200 0123456789", []string{"Range", "bytes=1-2", "If-Range", `"old"`}},
		{"412 PreconditionFailed", []string{"If-Match", `"other"`}},
		{"412 PreconditionFailed", []string{"If-Unmodified-Since", past}},
		{"200 0123456789", []string{"If-Match", `"other", ` + etag, "If-Unmodified-Since", past}},
		{"304 ", []string{"If-None-Match", "W/" + etag}},
		{"304 ", []string{"If-Modified-Since", future}},
		{"200 0123456789", []string{"If-None-Match", `"other"`, "If-Modified-Since", future}},
	} {
		r := c.do(c.owner, "GET /box/k", "", append(test.headers, "X-Amz-Checksum-Mode", "ENABLED")...)
		require.Equal(t, test.want, fmt.Sprint(r.status, " ", cmp.Or(r.first("Code"), r.body)), test.headers)
		require.Equal(t, r.body == "0123456789", r.Get("X-Amz-Checksum-Crc32") != "", "only the whole has a checksum")
		if test.headers[0] != "Range" && r.status != http.StatusOK {
			c.refused("PreconditionFailed", c.owner, "PUT /box/l", "", copySource, "/box/k",
				copySource+"-"+test.headers[0], test.headers[1])
		}
	}
	r := c.ok(c.owner, "HEAD /box/k?response-content-disposition=inline", "")
	require.Equal(t, []string{"10", "text/html", "b", "inline"}, []string{r.Get("Content-Length"),
		r.Get("Content-Type"), r.Get("X-Amz-Meta-A"), r.Get("Content-Disposition")})
	c.refused("NoSuchKey", c.owner, "GET /box/none", "")
	c.refused("NoSuchBucket", c.owner, "GET /none/k", "")
	c.refused("InvalidArgument", c.owner, "GET /box/k?versionId=7", "")
	c.refused("MetadataTooLarge", c.owner, "PUT /box/k", "", "X-Amz-Meta-A", strings.Repeat("x", 2048))

	data, size, err := c.service.Open(t.Context(), c.owner.Caller, "box", "k")
	require.NoError(t, err)
	require.NoError(t, iotest.TestReader(data, []byte("0123456789")[:size]))
	require.NoError(t, data.Close())
	_, _, err = c.service.Open(t.Context(), c.User("member", "").Caller, "box", "k")
	require.True(t, structs.IsKind(err, structs.KindForbidden))
}

func TestDamagedDataEndsTheAnswer(t *testing.T) {
	c := newCloud(t)
	c.ok(c.owner, "PUT /box/k", strings.Repeat("x", 1<<20))
	files, _ := filepath.Glob(filepath.Join(c.dir, "objects", "blobs", "*", "*"))
	file, err := os.ReadFile(files[0])
	require.NoError(t, err)
	file[900_000] = 'y'
	require.NoError(t, os.WriteFile(files[0], file, 0o600))
	response, err := c.client.Do(c.request(c.owner, "GET /box/k", ""))
	require.NoError(t, err)
	defer response.Body.Close()
	got, err := io.ReadAll(response.Body)
	require.Error(t, err)
	require.NotContains(t, string(got), "y")
	require.Equal(t, http.StatusGone, c.refused("DataLost", c.owner, "GET /box/k", "", "Range", "bytes=900000-").status)
}

// held sends a request up to the last byte of its body. The result sends the rest.
func (c *cloud) held(r *http.Request) func() reply {
	body, _ := io.ReadAll(r.Body)
	from, to := io.Pipe()
	r.Body, r.GetBody = from, nil
	r.Header.Set("Expect", "100-continue") // so the server has checked the request when it takes the first byte
	replies := make(chan reply, 1)
	go func() {
		defer close(replies)
		replies <- c.send(r)
	}()
	_, err := to.Write(body[:len(body)-1])
	require.NoError(c.t, err)
	return func() reply {
		_, _ = to.Write(body[len(body)-1:])
		_ = to.Close()
		return <-replies
	}
}

func TestConditionsAndQuotasAreDecidedAtTheCommit(t *testing.T) {
	c := newCloud(t, func(l *objects.Limits) { l.Bytes = 20 })
	slow := c.held(c.request(c.owner, "PUT /box/k", "slow", "If-None-Match", "*"))
	etag := c.ok(c.owner, "PUT /box/k", "fast", "If-None-Match", "*").Get("ETag")
	require.Equal(t, http.StatusPreconditionFailed, slow().status)

	slow = c.held(c.request(c.owner, "PUT /box/k", "slow", "If-Match", etag))
	newer := c.ok(c.owner, "PUT /box/k", "newer", "If-Match", etag).Get("ETag")
	require.Equal(t, http.StatusPreconditionFailed, slow().status)
	c.refused("PreconditionFailed", c.owner, "DELETE /box/k", "", "If-Match", etag)
	c.refused("NotImplemented", c.owner, "PUT /box/k", "", "If-None-Match", etag)
	require.Equal(t, []string{"PreconditionFailed"}, c.ok(c.owner, "POST /box?delete",
		"<Delete><Object><Key>k</Key><ETag>x</ETag></Object><Object><Key>none</Key></Object></Delete>").all("Code"))
	c.ok(c.owner, "DELETE /box/k", "", "If-Match", newer)
	c.refused("NoSuchKey", c.owner, "PUT /box/k", "", "If-Match", newer)

	slow = c.held(c.request(c.owner, "PUT /box/a", "eleven byte"))
	c.ok(c.owner, "PUT /box/b", "eleven byte")
	require.Equal(t, "QuotaExceeded", slow().first("Code"))
	c.ok(c.owner, "DELETE /box/b", "")

	slow = c.held(c.request(c.owner, "PUT /box/k", "slow"))
	c.ok(c.owner, "DELETE /box", "")
	c.ok(c.owner, "PUT /box", "")
	require.Equal(t, "NoSuchBucket", slow().first("Code"))
	c.awaitFiles(0)
}

func TestRefusalsPrecedeTheBody(t *testing.T) {
	c := newCloud(t, func(l *objects.Limits) {
		*l = objects.Limits{ClusterObjects: 4, Buckets: 1, Objects: 3, Bytes: 10}
	})
	early := func(code string, r *http.Request) int {
		t.Helper()
		r.Header.Set("Expect", "100-continue")
		r.Body = io.NopCloser(iotest.ErrReader(io.ErrClosedPipe))
		return c.refuses(code, r).status
	}
	other := c.User("member", "")
	c.ok(c.owner, "PUT /box/a", "123456")
	early("AccessDenied", c.request(other, "PUT /box/b", "x"))
	early("AccessDenied", c.request(other, "POST /box?delete", "x"))
	early("PreconditionFailed", c.request(c.owner, "PUT /box/a", "x", "If-None-Match", "*"))
	require.Equal(t, http.StatusForbidden, early("QuotaExceeded", c.request(c.owner, "PUT /box/b", "12345")))
	c.refused("QuotaExceeded", c.owner, "PUT /box/b", "", copySource, "box/a")
	c.ok(c.owner, "PUT /box/a", "123456789")
	c.full.Store(true)
	require.Equal(t, http.StatusInsufficientStorage,
		early("InsufficientStorage", c.request(c.owner, "PUT /box/b", "x")))
	c.full.Store(false)
	upload := c.upload("/box/u")
	c.ok(c.owner, "PUT "+upload+"&partNumber=1", "x")
	c.refused("QuotaExceeded", c.owner, "PUT "+upload+"&partNumber=2", "")
	c.refused("QuotaExceeded", c.owner, "POST /box/v?uploads", "")
	c.refused("QuotaExceeded", c.owner, "PUT /second", "")
	c.ok(other, "PUT /second", "")
	c.ok(other, "PUT /second/a", "")
	require.Contains(t, c.refused("QuotaExceeded", other, "PUT /second/b", "").body, "cluster")
	c.ok(c.owner, "DELETE "+upload, "")
	c.ok(other, "PUT /second/b", "")
}

func completion(etags ...string) string {
	var b strings.Builder
	for i, etag := range etags {
		if etag != "" {
			fmt.Fprintf(&b, "<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, etag)
		}
	}
	return "<CompleteMultipartUpload>" + b.String() + "</CompleteMultipartUpload>"
}

func TestMultipart(t *testing.T) {
	c, large := newCloud(t), strings.Repeat("12345", s3.MinPartSize/5)
	upload := c.upload("/box/k", "X-Amz-Meta-A", "b")
	put := func(number int, data string) string {
		return c.ok(c.owner, fmt.Sprintf("PUT %s&partNumber=%d", upload, number), data).Get("ETag")
	}
	replaced := put(1, "old")
	first, unused, last := put(1, large), put(2, "unused"), put(3, "end")
	c.refused("InvalidArgument", c.owner, "PUT "+upload+"&partNumber=10001", "x")
	c.refused("InvalidArgument", c.owner, "PUT /box/k?partNumber=1", "x")
	c.refused("InvalidPart", c.owner, "POST "+upload, completion(replaced))
	c.refused("EntityTooSmall", c.owner, "POST "+upload, completion(first, unused, last))
	c.refused("InvalidPartOrder", c.owner, "POST "+upload,
		strings.Replace(completion(first, "", last), ">3<", ">1<", 1))
	c.refused("MalformedXML", c.owner, "POST "+upload, completion())
	c.refused("MalformedXML", c.owner, "POST "+upload, "<C>"+strings.Repeat("<Part/>", maxMarkup)+"</C>")
	c.refused("NoSuchUpload", c.owner, "POST "+strings.Replace(upload, "/k", "/l", 1), completion(first))
	c.ok(c.owner, "PUT /box/k", "there")
	c.refused("PreconditionFailed", c.owner, "POST "+upload, completion(first), "If-None-Match", "*")
	a, b := md5.Sum([]byte(large)), md5.Sum([]byte("end"))
	for range 2 { // a client repeats the request if the answer is lost
		require.Equal(t, fmt.Sprintf(`"%x-2"`, md5.Sum(append(a[:], b[:]...))),
			c.ok(c.owner, "POST "+upload, completion(first, "", last)).first("ETag"))
	}
	require.Equal(t, "45end", c.ok(c.owner, "GET /box/k", "", "Range", "bytes=-5").body)
	r := c.ok(c.owner, "GET /box/k?partNumber=2", "")
	require.Equal(t, []string{"end", "2", "b"}, []string{r.body, r.Get("X-Amz-Mp-Parts-Count"), r.Get("X-Amz-Meta-A")})
	c.refused("InvalidPartNumber", c.owner, "GET /box/k?partNumber=3", "")
	c.awaitFiles(2)
	require.Equal(t, objects.Amount{Objects: 2, Bytes: s3.MinPartSize + 3},
		objects.Usage(c.Core.Stale(), c.owner.Project))

	upload = c.upload("/box/copy")
	copyRange := func(number, from, to int) string {
		return c.ok(c.owner, fmt.Sprintf("PUT %s&partNumber=%d", upload, number), "", copySource, "box/k",
			copySource+"-Range", fmt.Sprintf("bytes=%d-%d", from, to)).first("ETag")
	}
	c.ok(c.owner, "POST "+upload, completion(copyRange(1, 0, len(large)-1), copyRange(2, len(large)-1, len(large))))
	c.awaitFiles(3) // the first part is shared
	c.ok(c.owner, "DELETE /box/k", "")
	c.awaitFiles(2)
	require.True(t, large+"5e" == c.ok(c.owner, "GET /box/copy", "").body)

	c.ok(c.owner, "DELETE /box/copy", "")
	upload = c.upload("/box/left")
	put(1, "x")
	c.ok(c.owner, "DELETE /box", "")
	c.awaitFiles(0)
	require.Zero(t, objects.Usage(c.Core.Stale(), c.owner.Project))
}

func TestExpiry(t *testing.T) {
	c := newCloud(t)
	rule := func(status, rest string) string { return "<Rule><Status>" + status + "</Status>" + rest + "</Rule>" }
	const put, day = "PUT /box?lifecycle", 24 * time.Hour
	const inADay = "<Expiration><Days>1</Days></Expiration>"
	c.refused("NotImplemented", c.owner, put, "<L>"+rule("Enabled", "<Transition><Days>1</Days></Transition>")+"</L>")
	c.refused("MalformedXML", c.owner, put,
		"<L>"+rule("Enabled", "<Filter><Suffix>a</Suffix></Filter>"+inADay)+"</L>")
	c.ok(c.owner, put, "<L>"+rule("Disabled", inADay)+rule("Enabled", "<Prefix>tmp/</Prefix>"+inADay+
		"<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation>"+
		"</AbortIncompleteMultipartUpload>")+
		rule("Enabled", "<Filter><And><Tag><Key>a</Key><Value>b</Value></Tag><ObjectSizeGreaterThan>1"+
			"</ObjectSizeGreaterThan></And></Filter><Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration>")+"</L>")
	require.Contains(t, c.ok(c.owner, "PUT /box/tmp/a", "xx").Get("X-Amz-Expiration"), "00:00:00 GMT")
	c.ok(c.owner, "PUT /box/tmp/rewritten", "xx")
	c.ok(c.owner, "PUT /box/tagged", "xx", "X-Amz-Tagging", "a=b&c=d")
	c.ok(c.owner, "PUT /box/small", "x", "X-Amz-Tagging", "a=b")
	c.ok(c.owner, "PUT /box/other", "xx", "X-Amz-Tagging", "a=c")
	c.upload("/box/tmp/u")
	c.ok(c.owner, "PUT "+c.upload("/box/u")+"&partNumber=1", "x")
	dutytest.Fails(t, dutytest.Refusal, func(ctx context.Context) {
		s3.RunExpiry(ctx, dutytest.Refusing{Core: c.Core})
	})
	left := func(after time.Duration, meanwhile func()) []string {
		r := c.Core.Stale()
		meanwhile()
		require.NoError(t, s3.Expire(t.Context(), r, c.Core, c.Now().Add(after)))
		return append(c.ok(c.owner, "GET /box", "").all("Key"), c.ok(c.owner, "GET /box?uploads", "").all("Key")...)
	}
	require.Equal(t, []string{"other", "small", "tmp/a", "tmp/rewritten", "tmp/u", "u"}, left(day, func() {}))
	require.Equal(t, []string{"other", "small", "tmp/rewritten", "u"},
		left(2*day, func() { c.ok(c.owner, "PUT /box/tmp/rewritten", "yy") }))
	require.Equal(t, []string{"other", "small", "tmp/rewritten"},
		left(7*day, func() { c.ok(c.owner, "DELETE /box?lifecycle", "") }))
	c.awaitFiles(3)
}

// heapWatcher is an endless source and sink that notes the largest heap.
type heapWatcher struct{ bytes, peak uint64 }

func (w *heapWatcher) Read(p []byte) (int, error) { return w.Write(p) }

func (w *heapWatcher) Write(p []byte) (int, error) {
	if w.bytes%(16<<20) < uint64(len(p)) {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		w.peak = max(w.peak, m.HeapAlloc)
	}
	w.bytes += uint64(len(p))
	return len(p), nil
}

// The whole object is one chunk. The test is not parallel, because it measures the process.
func TestMemoryOfALargeObject(t *testing.T) {
	testtool.Slow(t)
	mib, err := strconv.ParseInt(cmp.Or(os.Getenv("KILONOVA_TEST_OBJECT_MIB"), "128"), 10, 64)
	require.NoError(t, err)
	c, heap := startCloud(t), &heapWatcher{}
	r := c.request(c.owner, "PUT /box/k", "", contentHash, unsignedChunks, "X-Amz-Sdk-Checksum-Algorithm", "CRC64NVME",
		"X-Amz-Decoded-Content-Length", fmt.Sprint(mib<<20))
	r.ContentLength, r.Body = -1, io.NopCloser(io.MultiReader(bytes.NewReader(fmt.Appendf(nil, "%x\r\n", mib<<20)),
		io.LimitReader(heap, mib<<20), strings.NewReader("\r\n0\r\n\r\n")))
	runtime.GC()
	require.Equal(t, http.StatusOK, c.send(r).status)
	response, err := c.client.Do(c.request(c.owner, "GET /box/k", ""))
	require.NoError(t, err)
	defer response.Body.Close()
	read := &heapWatcher{}
	size, err := io.Copy(read, response.Body)
	require.NoError(t, err)
	require.Equal(t, mib<<20, size)
	t.Logf("%d MiB: a heap of %d MiB up, %d MiB down", mib, heap.peak>>20, read.peak>>20)
	require.Less(t, max(heap.peak, read.peak), uint64(64<<20))
}

// interrupting is a cluster that calls a function before it applies the next command.
type interrupting struct {
	objectstore.Cluster
	before func()
}

func (i *interrupting) Propose(ctx context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	if before := i.before; before != nil {
		i.before = nil
		before()
	}
	return i.Cluster.Propose(ctx, typ, body)
}

// interrupted returns the service of another server, on which a function runs before the first command.
func (c *cloud) interrupted(before func()) *s3.Service {
	return s3.New(&interrupting{c.Core, before}, nil, c.service.Options)
}

// Clients change an object's headers by copying it onto itself.
func TestCopyOntoItselfUndoesNoWrite(t *testing.T) {
	c, path := newCloud(t), s3.Path{Bucket: "box", Key: "k"}
	c.ok(c.owner, "PUT /box/k", "old")
	c.ok(c.owner, "PUT /box/shares-the-data", "", copySource, "box/k")
	touch := func(meanwhile, body string) error {
		_, err := c.interrupted(func() { c.ok(c.owner, meanwhile, body) }).Copy(t.Context(), c.owner.Caller,
			s3.Target{Path: path}, s3.Copying{Source: path})
		return err
	}
	require.NoError(t, touch("PUT /box/k", "new"))
	require.Equal(t, "new", c.ok(c.owner, "GET /box/k", "").body)
	c.ok(c.owner, "PUT /box/k", "")
	require.ErrorIs(t, touch("DELETE /box/k", ""), objects.ErrNoKey)
}

func TestOnlyTheSameCompletionIsRepeated(t *testing.T) {
	c := newCloud(t)
	upload := c.upload("/box/k")
	first := c.ok(c.owner, "PUT "+upload+"&partNumber=1", "a").Get("ETag")
	second := c.ok(c.owner, "PUT "+upload+"&partNumber=2", "b").Get("ETag")
	overtaken := c.interrupted(func() { c.ok(c.owner, "POST "+upload, completion(first)) })
	_, err := overtaken.CompleteUpload(t.Context(), c.owner.Caller,
		s3.UploadPath{Path: s3.Path{Bucket: "box", Key: "k"}, ID: strings.TrimPrefix(upload, "/box/k?uploadId=")},
		s3.Completion{Parts: []objects.Part{{Number: 1, ETag: strings.Trim(first, `"`)}}})
	assert.NoError(t, err)
	c.refused("NoSuchUpload", c.owner, "POST "+upload, completion("", second))
}

func TestRunningUploadsAreLimited(t *testing.T) {
	c := newCloud(t, func(l *objects.Limits) { l.Bytes = 10 })
	other := c.User("member", "")
	c.ok(other, "PUT /other", "")
	upload := c.upload("/box/u")
	running := []func() reply{c.held(c.request(c.owner, "PUT /box/k", "123456")),
		c.held(c.request(c.owner, "PUT /box/k", "123456"))}
	for _, line := range []string{"PUT /box/k", "PUT " + upload + "&partNumber=1"} {
		assert.Equal(t, "SlowDown", c.do(c.owner, line, "1").first("Code"))
	}
	c.ok(other, "PUT /other/k", "123456")
	for _, finish := range running {
		assert.Equal(t, http.StatusOK, finish().status)
	}
	c.ok(c.owner, "PUT /box/k", "1")
}

// The quota of objects bounds the memory that a project takes on every server.
func TestLargeRecordsCountAsSeveralObjects(t *testing.T) {
	c := newCloud(t, func(l *objects.Limits) { l.Objects = 3 })
	used := func() int64 { return objects.Usage(c.Core.Stale(), c.owner.Project).Objects }
	var names []string
	for i := range 100 {
		names = append(names, fmt.Sprint("X-Amz-Meta-", i), "")
	}
	tags := "<T><TagSet>"
	for i := range 3 {
		tags += fmt.Sprintf("<Tag><Key>%d</Key><Value>%s</Value></Tag>", i, strings.Repeat("🙂", 256))
	}
	tags += "</TagSet></T>"
	c.ok(c.owner, "PUT /box/"+strings.Repeat("k", 1024), "", "X-Amz-Meta-A", "b", "Content-Type", "text/plain")
	require.EqualValues(t, 1, used())
	c.ok(c.owner, "DELETE /box/"+strings.Repeat("k", 1024), "")
	upload := c.upload("/box/k", names...)
	c.ok(c.owner, "POST "+upload, completion(c.ok(c.owner, "PUT "+upload+"&partNumber=1", "").Get("ETag")))
	require.EqualValues(t, 2, used())
	c.refused("QuotaExceeded", c.owner, "PUT /box/l", "", copySource, "box/k")
	c.refused("QuotaExceeded", c.owner, "POST /box/l?uploads", "", names...)
	c.ok(c.owner, "PUT /box/l", "")
	c.refused("QuotaExceeded", c.owner, "PUT /box/l?tagging", tags)
	c.ok(c.owner, "DELETE /box/k", "")
	c.ok(c.owner, "PUT /box/l?tagging", tags)
	require.EqualValues(t, 2, used())
	c.ok(c.owner, "DELETE /box/l", "")
	require.Zero(t, used())
}

// XML 1.0 lacks some characters of keys. A list has references to them, as in AWS, and never another key.
func TestListsChangeNoKey(t *testing.T) {
	c := newCloud(t)
	for _, key := range []string{"a%01%3C", "b%EF%BF%BE/c", "c"} {
		c.ok(c.owner, "PUT /box/"+key, "")
		c.upload("/box/" + key)
	}
	for _, list := range []string{"", "versions&", "uploads&", "list-type=2&"} {
		for _, most := range []string{"1", "2"} {
			body := c.ok(c.owner, "GET /box?"+list+"delimiter=/&max-keys="+most+"&max-uploads="+most, "").body
			require.Contains(t, body, "<Key>a&#x1;&lt;</Key>")
			require.NotContains(t, body, "\uFFFD")
		}
	}
}

func TestRequestIsNotDoneInPart(t *testing.T) {
	c := newCloud(t)
	shared := []string{ownershipHeader, "ObjectWriter", "X-Amz-Grant-Read",
		"id=" + string(c.User("member", "").Project)}
	c.ok(c.owner, "PUT /open", "", shared...)
	c.ok(c.owner, "PUT /open", "", shared...)
	c.refused("BucketAlreadyOwnedByYou", c.owner, "PUT /open", "", "X-Amz-Acl", "private")
	c.refused("BucketAlreadyOwnedByYou", c.owner, "PUT /box", "", shared...)

	c.ok(c.owner, "PUT /box/k", "data")
	c.refused("InvalidRequest", c.owner, "PUT /box/k", "", copySource, "/box/k", "Content-Type", "text/html")
	c.refused("InvalidRequest", c.owner, "PUT /box/k", "", copySource, "/box/k", "X-Amz-Meta-A", "b",
		"X-Amz-Tagging-Directive", "REPLACE")
	c.ok(c.owner, "PUT /box/k", "", copySource, "/box/k", "X-Amz-Meta-A", "b", "X-Amz-Metadata-Directive", "REPLACE")
}

func TestDownloadsOfDeletedObjectsAreBoundedByTheQuota(t *testing.T) {
	const size = 4 << 20
	c := newCloud(t, func(l *objects.Limits) { l.Bytes = size })
	var readers []io.Reader
	for i := range 3 {
		c.ok(c.owner, "PUT /box/k", strings.Repeat(strconv.Itoa(i), size))
		data, _, err := c.service.Open(t.Context(), c.owner.Caller, "box", "k")
		require.NoError(t, err)
		t.Cleanup(func() { _ = data.Close() })
		readers = append(readers, data)
	}
	for range 50 { // each applies the limit again
		data, _, err := c.service.Open(t.Context(), c.owner.Caller, "box", "k")
		require.NoError(t, err)
		require.NoError(t, data.Close())
	}
	completes := func(r io.Reader) bool {
		_, err := io.Copy(io.Discard, r)
		return err == nil
	}
	require.NotEqual(t, completes(readers[0]), completes(readers[1]), "the quota has room for one of them")
	require.True(t, completes(readers[2]))
}

func TestWrongClockExpiresNothing(t *testing.T) {
	t.Parallel()
	c := startCloud(t)
	c.ok(c.owner, "PUT /box?lifecycle",
		nested("<Status>Enabled</Status><Prefix></Prefix>"+nested("30", "Expiration", "Days"), "L", "Rule"))
	c.ok(c.owner, "PUT /box/today", "x")
	c.upload("/box/begun")
	var skew time.Duration
	lead := withClock{c.Core, clock.New(func() time.Time { return c.Now().Add(skew) }, "")}
	left := func() []string {
		runner := &duty.Runner{}
		stop := duty.Go(runner.ForLeader(t.Context(), "expiry"), func(ctx context.Context) { s3.RunExpiry(ctx, lead) })
		defer stop()
		require.Eventually(t, func() bool { return runner.Status()[0].Runs > 0 }, time.Minute, time.Millisecond)
		return append(c.ok(c.owner, "GET /box", "").all("Key"), c.ok(c.owner, "GET /box?uploads", "").all("Key")...)
	}
	skew = 40 * 24 * time.Hour
	require.Equal(t, []string{"today", "begun"}, left())
	lead.wall.Accept()
	require.Empty(t, left())
}

// withClock is a leader with a clock of its own.
type withClock struct {
	duty.Lead
	wall *clock.Guard
}

func (l withClock) WallClock() *clock.Guard { return l.wall }
