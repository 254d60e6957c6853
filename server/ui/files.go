package ui

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// dist has what `make build` builds from website/ui. Only a placeholder is in git.
//
//go:embed all:dist
var dist embed.FS

// filesIn returns the files in Options.Dir, or the built-in ones if it is "".
func filesIn(dir string) fs.FS {
	if dir != "" {
		return os.DirFS(dir)
	}
	files, _ := fs.Sub(dist, "dist") // fails only for an invalid path
	return files
}

// Built reports whether a handler with dir as Options.Dir has the dashboard. A binary of `go install` lacks it.
func Built(dir string) bool {
	_, err := fs.Stat(filesIn(dir), "index.html")
	return err == nil
}

const (
	notBuilt = "This binary was built without the dashboard. Install a package of Kilonova, or install npm and run " +
		"`make build` in its sources. The APIs and the command line work without the dashboard."
	notInDir = "The directory of server.ui.dir or -ui-dir has no index.html. Build the dashboard into it."
)

// fileTypes lists the files that are served. It does not depend on the machine's table of types,
// which may be wrong on Windows.
var fileTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".txt":  "text/plain; charset=utf-8",
	".map":  "application/json",
	".svg":  "image/svg+xml",
}

var (
	// chunkName matches the files whose name changes with their content.
	chunkName = regexp.MustCompile(`^chunk-[^/]+\.(js|css)$`)
)

type file struct {
	plain, compressed []byte
	hash              string
}

// load returns the dashboard's file with a name, or nil if it is missing or of a type that is not served.
func (h *Handler) load(name string) *file {
	if f, ok := h.loaded.Load(name); ok {
		return f.(*file)
	}
	if fileTypes[path.Ext(name)] == "" {
		return nil
	}
	data, err := fs.ReadFile(h.files, name)
	if err != nil {
		return nil
	}
	var compressed bytes.Buffer
	zip := gzip.NewWriter(&compressed)
	_, _ = zip.Write(data) // a buffer does not fail
	_ = zip.Close()
	f := &file{data, compressed.Bytes(), fmt.Sprintf("%.16x", sha256.Sum256(data))}
	if h.o.Dir == "" {
		h.loaded.Store(name, f)
	}
	return f
}

// serveFile answers with a file. Other paths are views of the page, and get index.html.
func (h *Handler) serveFile(w http.ResponseWriter, r *http.Request) error {
	if err := allow(w, r, http.MethodGet, http.MethodHead); err != nil {
		return err
	}
	name := strings.TrimPrefix(r.URL.Path, prefix)
	f, caching := h.load(name), "no-cache"
	switch {
	case chunkName.MatchString(name) && f == nil:
		return refuse(http.StatusNotFound, "This server has another version of the dashboard. Reload the page.")
	case chunkName.MatchString(name):
		caching = "public, max-age=31536000, immutable"
	case f == nil:
		name = "index.html"
		f = h.load(name)
	}
	if f == nil {
		text := notBuilt
		if h.o.Dir != "" {
			text = notInDir
		}
		http.Error(w, text, http.StatusNotImplemented)
		return nil
	}
	header, data, tag := w.Header(), f.plain, f.hash
	if httpapi.AcceptsGzip(r.Header.Values("Accept-Encoding")) && r.Header.Get("Range") == "" {
		data, tag = f.compressed, tag+"-gzip"
		header.Set("Content-Encoding", "gzip")
	}
	header.Set("Content-Type", fileTypes[path.Ext(name)])
	header.Set("Cache-Control", caching)
	header.Set("Vary", "Accept-Encoding")
	header.Set("ETag", `"`+tag+`"`)
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(data))
	return nil
}
