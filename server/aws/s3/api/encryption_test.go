package api

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

const secretText = "a secret text. "

func encryptionOf(algorithm string) string {
	return nested(algorithm, "E", "Rule", "ApplyServerSideEncryptionByDefault", "SSEAlgorithm")
}

// disk returns the bytes in the server's blobs, and the number of those that show secretText.
func (c *cloud) disk() (size, plainFiles int) {
	files, _ := filepath.Glob(filepath.Join(c.dir, "objects", "blobs", "*", "*"))
	for _, path := range files {
		data, _ := os.ReadFile(path) // it may have been removed
		size += len(data)
		if bytes.Contains(data, []byte(secretText)) {
			plainFiles++
		}
	}
	return size, plainFiles
}

func TestEachWriteEncrypts(t *testing.T) {
	t.Parallel()
	data := strings.Repeat(secretText, 10_000)
	for name, asks := range map[string][]string{"header": {encryptionHeader, aes256}, "default": nil} {
		t.Run(name, func(t *testing.T) {
			c := newCloud(t)
			c.ok(c.owner, "PUT /box/plain", data, "X-Amz-Meta-A", "b")
			if asks == nil {
				c.ok(c.owner, "PUT /box?encryption", encryptionOf(aes256))
			}
			check := func(key, want string, written reply) {
				t.Helper()
				read := c.ok(c.owner, "GET /box/"+key, "")
				require.True(t, read.body == want)
				require.Equal(t, aes256+aes256, written.Get(encryptionHeader)+read.Get(encryptionHeader))
				_, plainFiles := c.disk()
				require.Equal(t, 1, plainFiles)
			}
			fromPlain := append([]string{copySource, "box/plain"}, asks...)
			check("empty", "", c.ok(c.owner, "PUT /box/empty", "", asks...))
			check("put", data, c.ok(c.owner, "PUT /box/put", data, asks...))
			check("form", data, c.send(c.form(data, append([]string{"key", "form"}, asks...)...)))
			check("copy", data, c.ok(c.owner, "PUT /box/copy", "", fromPlain...))
			check("shared", data, c.ok(c.owner, "PUT /box/shared", "", copySource, "box/put"))
			check("put", data, c.ok(c.owner, "PUT /box/put", "", copySource, "box/put"))
			large := strings.Repeat(data, s3.MinPartSize/len(data)+1)
			for _, source := range []string{"box/plain", "box/put"} {
				upload := c.upload("/box/parts", asks...)
				first := c.ok(c.owner, "PUT "+upload+"&partNumber=1", large).Get("ETag")
				second := c.ok(c.owner, "PUT "+upload+"&partNumber=2", "", copySource, source).first("ETag")
				check("parts", large+data, c.ok(c.owner, "POST "+upload, completion(first, second), asks...))
			}
			across := fmt.Sprintf("bytes=%d-%d", len(large)-6, len(large)+7)
			require.Equal(t, "text. a secret", c.ok(c.owner, "GET /box/parts", "", "Range", across).body)

			c.ok(c.owner, "PUT "+c.upload("/box/u")+"&partNumber=1", "", copySource, "box/put",
				copySource+"-Range", "bytes=1-999")
			c.ok(c.owner, "PUT /box/plain", "", fromPlain...)
			c.ok(c.owner, "DELETE /box/plain?tagging", "")
			r := c.ok(c.owner, "HEAD /box/plain", "")
			require.Equal(t, []string{fmt.Sprintf(`"%x"`, md5.Sum([]byte(data))), "b", aes256},
				[]string{r.Get("ETag"), r.Get("X-Amz-Meta-A"), r.Get(encryptionHeader)})
			require.Eventually(t, func() bool {
				_, plainFiles := c.disk()
				return plainFiles == 0
			}, time.Minute, 20*time.Millisecond)
		})
	}
}

func TestRunningUploadIsEncrypted(t *testing.T) {
	c := newCloud(t)
	finish := c.held(c.request(c.owner, "PUT /box/k", strings.Repeat(secretText, 100_000), encryptionHeader, aes256))
	require.Eventually(t, func() bool {
		size, _ := c.disk()
		return size > 1<<20
	}, time.Minute, 5*time.Millisecond)
	_, plainFiles := c.disk()
	require.Zero(t, plainFiles)
	require.Equal(t, aes256, finish().Get(encryptionHeader))
}

func TestBucketKeyHasNoEffectOnAES256(t *testing.T) {
	c := newCloud(t)
	r := c.ok(c.owner, "PUT /box/k", "x", encryptionHeader, aes256, encryptionHeader+"-Bucket-Key-Enabled", "true")
	require.Equal(t, aes256, r.Get(encryptionHeader))
}

// A form announces only an upper bound of its size.
func TestEncryptedFormsOfWholePackages(t *testing.T) {
	c := newCloud(t)
	for _, packages := range []int{0, 1, 4, 8} {
		data := strings.Repeat("x", packages*objects.PackageSize)
		require.Equal(t, aes256, c.send(c.form(data, "key", "k", encryptionHeader, aes256)).Get(encryptionHeader))
		require.True(t, data == c.ok(c.owner, "GET /box/k", "").body)
	}
}
