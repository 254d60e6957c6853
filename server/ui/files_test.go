package ui

import (
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestFiles(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.handler.files = fstest.MapFS{"index.html": {Data: []byte("page")}, "main.js": {Data: []byte("main")},
		"chunk-A1.js": {Data: []byte("chunk")}, "README": {Data: []byte("placeholder")}}
	require.Equal(t, "/ui/?a=b", w.want(302, "GET", "/ui?a=b", "").Header().Get("Location"))
	for _, path := range []string{"/ui/", "/ui/index.html", "/ui/instances/web.1", "/ui/README", "/ui/apis"} {
		a := w.want(200, "GET", path, "", "Sec-Fetch-Site", "cross-site")
		require.Equal(t, "page", a.Body.String())
		require.Equal(t, "text/html; charset=utf-8", a.Header().Get("Content-Type"))
		require.Equal(t, "nosniff", a.Header().Get("X-Content-Type-Options"))
		require.Equal(t, "default-src 'none'; script-src 'self'; worker-src 'self'; style-src 'self'; "+
			"img-src 'self' data: blob:; font-src 'self'; connect-src 'self'; frame-src 'self'; base-uri 'none'; "+
			"form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types kilonova",
			a.Header().Get("Content-Security-Policy"))
	}
	plain := w.want(200, "GET", "/ui/main.js", "", "Accept-Encoding", "br, gzip;q=0")
	require.Equal(t, "main", plain.Body.String())
	require.Equal(t, "no-cache", plain.Header().Get("Cache-Control"))
	w.want(304, "GET", "/ui/main.js", "", "If-None-Match", plain.Header().Get("ETag"))

	zipped := w.want(200, "GET", "/ui/main.js", "", "Accept-Encoding", "gzip, br", "If-None-Match",
		plain.Header().Get("ETag"))
	require.Equal(t, "gzip", zipped.Header().Get("Content-Encoding"))
	reader, err := gzip.NewReader(zipped.Body)
	require.NoError(t, err)
	text, err := io.ReadAll(reader)
	require.NoError(t, err)
	require.Equal(t, "main", string(text))

	require.Contains(t, w.want(200, "GET", "/ui/chunk-A1.js", "").Header().Get("Cache-Control"), "immutable")
	require.Equal(t, "no-store", w.want(404, "GET", "/ui/chunk-B2.js", "").Header().Get("Cache-Control"))
	w.want(405, "POST", "/ui/", "")
	w.want(404, "GET", "/uix", "")
}

func TestBuiltWithoutNpm(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.handler.files = fstest.MapFS{"README": {}}
	require.Contains(t, w.want(501, "GET", "/ui/", "").Body.String(), "install npm and run `make build`")
}

func TestFilesFromDisk(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	dir := filepath.Join(parent, "dist")
	w := newWorld(t, func(_ *world, o *Options) { o.Dir = dir })
	require.Contains(t, w.want(501, "GET", "/ui/", "").Body.String(), "-ui-dir")
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(parent, "outside.txt"), []byte("outside"), 0o600))
	for _, text := range []string{"first", "second"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "index.html"), []byte(text), 0o600))
		for _, path := range []string{"/ui/", "/ui/../outside.txt", "/ui/..%2Foutside.txt"} {
			a := w.want(200, "GET", path, "")
			require.Equal(t, text, a.Body.String())
		}
	}
}
