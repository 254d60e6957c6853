package target

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume/ceph/cephtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// fakeS3 is a server with the bucket "backups". Its listings have pages of three names.
type fakeS3 struct {
	mu      sync.Mutex
	objects map[string][]byte
	// refuse, if set, returns the status and code of an error for a request, or 0.
	refuse func(*http.Request) (int, string)
}

func startS3(t *testing.T) (*fakeS3, Options) {
	s := &fakeS3{objects: map[string][]byte{"other/instances/x": nil}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	return s, Options{S3: &S3Options{Endpoint: server.URL, Bucket: "backups", Prefix: "north/", AccessKey: "key",
		SecretKey: "secret", PathStyle: true}}
}

func (s *fakeS3) setRefuse(refuse func(*http.Request) (int, string)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuse = refuse
}

func (s *fakeS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	fail := func(status int, code string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>secret</Message></Error>", code)
	}
	if s.refuse != nil {
		if status, code := s.refuse(r); status != 0 {
			fail(status, code)
			return
		}
	}
	bucket, key, _ := strings.Cut(r.URL.Path[1:], "/")
	data, found := s.objects[key]
	sum := md5.Sum(body)
	switch {
	case bucket != "backups":
		fail(http.StatusNotFound, "NoSuchBucket")
	case key == "":
		s.list(w, r)
	case r.Method == http.MethodPut && found && r.Header.Get("If-None-Match") == "*":
		fail(http.StatusPreconditionFailed, "PreconditionFailed")
	case r.Method == http.MethodPut && r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]):
		fail(http.StatusBadRequest, "BadDigest")
	case r.Method == http.MethodPut:
		s.objects[key] = body
	case r.Method == http.MethodDelete:
		delete(s.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case !found:
		fail(http.StatusNotFound, "NoSuchKey")
	default:
		http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(data))
	}
}

func (s *fakeS3) list(w io.Writer, r *http.Request) {
	query := r.URL.Query()
	prefix := query.Get("prefix")
	entries := map[string]string{}
	for key, data := range s.objects {
		rest, ok := strings.CutPrefix(key, prefix)
		entry := fmt.Sprintf("<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(data))
		if first, _, deeper := strings.Cut(rest, "/"); deeper && query.Get("delimiter") == "/" {
			key = prefix + first + "/"
			entry = "<CommonPrefixes><Prefix>" + key + "</Prefix></CommonPrefixes>"
		}
		if ok && key > query.Get("continuation-token") {
			entries[key] = entry
		}
	}
	keys := slices.Sorted(maps.Keys(entries))
	fmt.Fprint(w, "<ListBucketResult>")
	if len(keys) > 3 {
		keys = keys[:3]
		fmt.Fprintf(w, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", keys[2])
	}
	for _, key := range keys {
		fmt.Fprint(w, entries[key])
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

func TestBucket(t *testing.T) {
	t.Parallel()
	runStoreTests(t, func(t *testing.T) Options {
		_, o := startS3(t)
		return o
	})
}

func TestWithRadosGW(t *testing.T) {
	t.Parallel()
	s3 := S3Options{Endpoint: "http://" + cephtest.Start(t).StartS3(t), Bucket: "backups", AccessKey: "key",
		SecretKey: "secret", PathStyle: true}
	b, err := newBucket(s3)
	require.NoError(t, err)
	t.Cleanup(b.close)
	require.NoError(t, b.client.MakeBucket(t.Context(), s3.Bucket, minio.MakeBucketOptions{}))
	runStoreTests(t, func(t *testing.T) Options {
		own := s3
		own.Prefix = t.Name() + "/"
		return Options{S3: &own}
	})
}

func TestBucketFailures(t *testing.T) {
	t.Parallel()
	s, o := startS3(t)
	f := claimed(t, o).Folder("i1")
	m := backUp(t, f, "b1", "one")
	for _, c := range []struct {
		status int
		code   string
		kind   structs.Kind
	}{{403, "QuotaExceeded", structs.KindNoCapacity}, {507, "XMinioStorageFull", structs.KindNoCapacity},
		{403, "AccessDenied", structs.KindUnavailable}} {
		s.setRefuse(func(*http.Request) (int, string) { return c.status, c.code })
		_, err := f.Put(t.Context(), []byte("two"))
		requireKind(t, c.kind, err, "")
		require.NotContains(t, err.Error(), "secret")
	}

	s.setRefuse(func(r *http.Request) (int, string) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/chunks/") {
			return http.StatusForbidden, "AccessDenied"
		}
		return 0, ""
	})
	_, err := f.Verify(t.Context(), []string{"b1"})
	requireKind(t, structs.KindUnavailable, err, "AccessDenied")
	s.setRefuse(nil)
	require.True(t, has(t, f, m.Disks[0].Chunks[0].Sum), "a failed read must not remove a chunk")

	o.S3.Bucket = "missing"
	_, err = open(t, o).Instances(t.Context())
	requireKind(t, structs.KindUnavailable, err, `the bucket "missing" does not exist`)
}

func TestBucketWithoutConditionalWrites(t *testing.T) {
	t.Parallel()
	s, o := startS3(t)
	s.setRefuse(func(r *http.Request) (int, string) {
		if r.Header.Get("If-None-Match") != "" {
			return http.StatusNotImplemented, "NotImplemented"
		}
		return 0, ""
	})
	backUp(t, claimed(t, o).Folder("i1"), "b1", "one")
}
