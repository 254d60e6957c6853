package api

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

// checkValues are the checksums of "123456789", which catalogues of algorithms list.
var checkValues = map[string]string{"crc32": "y/Q5Jg==", "crc32c": "4waSgw==", "crc64nvme": "rosUhgp5mIg=",
	"sha1": "98O8HYCOBHMq32eZZczDTKeuNEE=", "sha256": "FeKw08M4keuw8e9gnsQZQgwg4yDOlMZfvIwzEkSOsiU="}

func TestBodiesAreVerified(t *testing.T) {
	c := newCloud(t)
	const put, good, bad, md5 = "PUT /box/k", "123456789", "123456780", "JfnnlDI7RTiF9RgfG2JNCw=="
	for algorithm, value := range checkValues {
		name := "x-amz-checksum-" + algorithm
		c.ok(c.owner, put, good, name, value)
		c.refused("BadDigest", c.owner, put, bad, name, value)
		chunked := func(data, size, trailer string) *http.Request {
			r := c.request(c.owner, put, "", contentHash, unsignedChunks, "X-Amz-Trailer", name,
				"X-Amz-Decoded-Content-Length", size, "Content-Encoding", "gzip, aws-chunked")
			r.ContentLength = -1
			r.Body = io.NopCloser(strings.NewReader("4\r\n" + data[:4] + "\r\n5\r\n" + data[4:] + "\r\n0\r\n" +
				trailer))
			return r
		}
		trailer := name + ":" + value + "\r\n\r\n"
		require.Equal(t, value, c.send(chunked(good, "9", trailer)).Get(name))
		c.refuses("BadDigest", chunked(bad, "9", trailer))
		c.refuses("IncompleteBody", chunked(good, "8", trailer))
		c.refuses("IncompleteBody", chunked(good, "10", trailer))
		c.refuses("MalformedTrailerError", chunked(good, "9", "\r\n"))
	}
	r := c.ok(c.owner, "GET /box/k", "")
	require.Equal(t, []string{good, "gzip"}, []string{r.body, r.Get("Content-Encoding")})
	c.ok(c.owner, put, good, contentHash, unsignedPayload, "Content-MD5", md5)
	c.refused("BadDigest", c.owner, put, bad, contentHash, unsignedPayload, "Content-MD5", md5)
	c.refused("InvalidDigest", c.owner, put, good, "Content-MD5", "x")
	c.refused("XAmzContentSHA256Mismatch", c.owner, put, bad, contentHash, awssign.Hash([]byte(good)))
	c.refused("XAmzContentSHA256Mismatch", c.owner, put, "", contentHash, awssign.Hash([]byte(good)))
	c.refused("InvalidRequest", c.owner, put, good, "X-Amz-Checksum-Xxhash64", "AAAAAAAAAAA=")
	c.refused("BadDigest", c.owner, "POST /box?delete", "<D><Object><Key>k</Key></Object></D>",
		"X-Amz-Checksum-Crc32", checkValues["crc32"])
	c.refused("EntityTooLarge", c.owner, put, "0\r\n\r\n", contentHash, unsignedChunks,
		"X-Amz-Decoded-Content-Length", "5368709121")
	c.awaitFiles(1)
}

type transport func(*http.Request) (*http.Response, error)

func (f transport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestSignedChunks(t *testing.T) {
	c, data := newCloud(t), strings.Repeat("data ", 40_000)
	var (
		change func([]byte)
		form   string
	)
	direct := c.client.Transport
	c.client.Transport = transport(func(r *http.Request) (*http.Response, error) {
		if r.Method == http.MethodPut {
			body, _ := io.ReadAll(r.Body)
			change(body)
			form, r.Body = r.Header.Get(contentHash), io.NopCloser(bytes.NewReader(body))
		}
		return direct.RoundTrip(r)
	})
	client := c.minio(credentials.NewStaticV4, minio.BucketLookupPath)
	put := func(sum minio.ChecksumType, after string) string {
		change = func(body []byte) {
			if after != "" {
				body[bytes.LastIndex(body, []byte(after))+len(after)] = 'X'
			}
		}
		_, err := client.PutObject(t.Context(), "box", "k", strings.NewReader(data), int64(len(data)),
			minio.PutObjectOptions{Checksum: sum, SendContentMd5: sum == minio.ChecksumNone})
		return minio.ToErrorResponse(err).Code
	}
	for want, sum := range map[string]minio.ChecksumType{signedChunks: minio.ChecksumNone,
		signedTrailer: minio.ChecksumCRC32C} {
		require.Empty(t, put(sum, ""))
		require.Equal(t, want, form)
		require.True(t, data == c.ok(c.owner, "GET /box/k", "").body)
		for _, after := range []string{"data da", "chunk-signature="} {
			require.Equal(t, "SignatureDoesNotMatch", put(sum, after), after)
		}
	}
	require.Equal(t, "SignatureDoesNotMatch", put(minio.ChecksumCRC32C, "x-amz-trailer-signature:"))
	c.awaitFiles(1)
}

// FuzzChunkReader checks that the result does not depend on how the body arrives, that no body which ends within
// the data is accepted, and that encoded data is decoded.
func FuzzChunkReader(f *testing.F) {
	for _, seed := range []string{"3\r\nabc\r\n0\r\n\r\n", "1;chunk-signature=0\r\na\r\n0\r\nt:v\n\r\n", "-1\r\n", "",
		"7fffffffffffffff\r\nx", "0\r\nt:\r\nt:v\r\n", strings.Repeat("0", 5000)} {
		f.Add([]byte(seed), uint8(2))
	}
	f.Fuzz(func(t *testing.T, body []byte, mode uint8) {
		signer := awssign.Claim{}.Signer("secret")
		read := func(from io.Reader, trailer string, signed bool) ([]byte, error) {
			r := newChunkReader(from, trailer)
			if signed {
				r.verify(signer, "seed", trailer != "")
			}
			return io.ReadAll(r)
		}
		trailer := []string{"", "t"}[mode&1]
		data, err := read(bytes.NewReader(body), trailer, false)
		again, againErr := read(iotest.OneByteReader(bytes.NewReader(body)), trailer, false)
		require.Equal(t, data, again)
		require.Equal(t, err == nil, againErr == nil)
		_, err = read(bytes.NewReader(body), trailer, true)
		require.Error(t, err, "accepted without the secret")

		var encoded []byte
		signature, last := "seed", 0
		for _, chunk := range append(slices.Collect(slices.Chunk(body, int(mode)+1)), nil) {
			signature, last = signer.Chunk(signature, awssign.Hash(chunk)), len(encoded)
			encoded = fmt.Appendf(encoded, "%x;chunk-signature=%s\r\n%s\r\n", len(chunk), signature, chunk)
		}
		data, err = read(bytes.NewReader(encoded), "", true)
		require.NoError(t, err)
		require.True(t, bytes.Equal(body, data))
		_, err = read(bytes.NewReader(encoded[:last*int(mode)/255]), "", mode&1 == 0)
		require.Error(t, err, "accepted in part")
	})
}

var versions = []func(id, secret, token string) *credentials.Credentials{credentials.NewStaticV2,
	credentials.NewStaticV4}

func TestPresignedURLs(t *testing.T) {
	c := newCloud(t)
	var urls []string
	for _, version := range versions {
		for _, style := range []minio.BucketLookupType{minio.BucketLookupPath, minio.BucketLookupDNS} {
			client, key := c.minio(version, style), "a b/ü+%"
			put, err := client.PresignedPutObject(t.Context(), "box", key, time.Hour)
			require.NoError(t, err)
			c.ok(anonymous, "PUT "+put.String(), "data")
			c.refused("SignatureDoesNotMatch", anonymous, "DELETE "+put.String(), "")
			c.refused("SignatureDoesNotMatch", anonymous, "PUT "+put.String(), "x", "X-Amz-Acl", "public-read")
			c.refused("SignatureDoesNotMatch", anonymous, "PUT "+put.String()+"&x-amz-acl=public-read", "x")
			c.refused("SignatureDoesNotMatch", anonymous, "PUT "+put.String()+"&tagging", "x")
			c.refused("SignatureDoesNotMatch", anonymous, "PUT "+put.String()+"&content-type=text/html", "x")
			get, err := client.PresignedGetObject(t.Context(), "box", key, time.Hour,
				map[string][]string{"response-content-type": {"text/plain; a=b"}})
			require.NoError(t, err)
			r := c.ok(anonymous, "GET "+get.String(), "")
			require.Equal(t, []string{"data", "text/plain; a=b"}, []string{r.body, r.Get("Content-Type")})
			_, err = client.GetObjectTagging(t.Context(), "box", key, minio.GetObjectTaggingOptions{})
			require.NoError(t, err, "a signature in the header")
			urls = append(urls, get.String())
		}
	}
	c.Pass(2 * time.Hour)
	for _, expired := range urls {
		require.Contains(t, c.refused("AccessDenied", anonymous, "GET "+expired, "").body, "expired")
	}
	for _, version := range versions {
		_, err := c.minio(version, minio.BucketLookupPath).ListBuckets(t.Context())
		require.Equal(t, "RequestTimeTooSkewed", minio.ToErrorResponse(err).Code)
	}
}

func TestForms(t *testing.T) {
	c := newCloud(t)
	var last *http.Request
	for i, version := range versions {
		policy := minio.NewPostPolicy()
		for _, err := range []error{policy.SetBucket("box"), policy.SetKeyStartsWith("in/"),
			policy.SetContentLengthRange(2, 100_000), policy.SetExpires(c.Now().Add(time.Hour)),
			policy.SetContentTypeStartsWith("image/"), policy.SetSuccessStatusAction("201")} {
			require.NoError(t, err)
		}
		target, signed, err := c.minio(version, minio.BucketLookupType(i+1)).PresignedPostPolicy(t.Context(), policy)
		require.NoError(t, err)
		post := func(file string, pairs ...string) *http.Request {
			fields := maps.Clone(signed)
			fields["key"], fields["Content-Type"] = "in/${filename}", "image/png"
			for i := 0; i < len(pairs); i += 2 {
				fields[pairs[i]] = pairs[i+1]
			}
			var body bytes.Buffer
			w := multipart.NewWriter(&body)
			for name, value := range fields {
				require.NoError(t, w.WriteField(name, value))
			}
			part, _ := w.CreateFormFile("file", "ü.png")
			_, _ = io.WriteString(part, file)
			require.NoError(t, w.Close())
			return c.request(anonymous, "POST "+target.String(), body.String(), "Content-Type", w.FormDataContentType())
		}
		data := strings.Repeat("x", 100_000-i)
		r := c.send(post(data))
		require.Equal(t, []any{http.StatusCreated, "in/ü.png"}, []any{r.status, r.first("Key")}, r.body)
		r = c.ok(c.owner, "GET /box/in/%C3%BC.png", "")
		require.True(t, r.body == data && r.Get("Content-Type") == "image/png")
		c.refuses("EntityTooLarge", post(data+"xx"))
		c.refuses("EntityTooSmall", post("x"))
		c.refuses("AccessDenied", post("xx", "key", "out/k"))
		c.refuses("AccessDenied", post("xx", "acl", "public-read"))
		c.refuses("AccessDenied", post("xx", "Content-Type", "image/png,text/html"))
		c.refuses("InvalidArgument", post("xx", "policy", ""))
		c.refuses("SignatureDoesNotMatch", post("xx", []string{"signature", "x-amz-signature"}[i], "00"))
		c.refuses("MalformedPOSTRequest", post("xx", "x-ignore-a", strings.Repeat("x", maxFields)))
		last = post("xx")
		c.ok(c.owner, "PUT /other", "")
		elsewhere := post("xx")
		elsewhere.Host, elsewhere.URL.Path = domain, "/other"
		c.refuses("AccessDenied", elsewhere)
	}
	c.Pass(2 * time.Hour)
	c.refuses("AccessDenied", last)
	c.awaitFiles(1)
}
