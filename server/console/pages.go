package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"time"
)

// dist has what `make console` builds from website/console. Only a placeholder is in git.
//
//go:embed all:dist
var dist embed.FS

func built() fs.FS {
	files, _ := fs.Sub(dist, "dist") // fails only for an invalid path
	return files
}

const notBuilt = "This binary was built without the pages of consoles. Install a package of Kilonova, or run " +
	"`make build` in its sources, with npm. " +
	"The WebSockets and `kilonova instance console -attach` work without the pages."

func (h *handler) setHeaders(header http.Header, name string) {
	styles := "'self'"
	if name == "serial" {
		styles += " 'unsafe-inline'" // xterm.js writes style elements
	}
	header.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src "+styles+
		"; img-src 'self' data: blob:; media-src blob:; connect-src 'self'; base-uri 'none'; form-action 'none'; "+
		"require-trusted-types-for 'script'; frame-ancestors "+strings.Join(append([]string{"'self'"}, h.Origins...), " "))
	header.Set("Referrer-Policy", "no-referrer") // the URL has the token
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Cross-Origin-Opener-Policy", "same-origin")
	header.Set("Cache-Control", "no-store")
}

func (h *handler) servePage(w http.ResponseWriter, r *http.Request, kind string) {
	if speaksVNC(kind) {
		kind = "vnc"
	}
	page, err := fs.ReadFile(h.files, kind+".html")
	if err != nil {
		http.Error(w, notBuilt, http.StatusNotImplemented)
		return
	}
	http.ServeContent(w, r, kind+".html", time.Time{}, bytes.NewReader(page))
}

// assetTypes does not depend on the machine's table of types, which may be wrong on Windows.
var assetTypes = map[string]string{"js": "text/javascript", "css": "text/css", "txt": "text/plain"}

func (h *handler) serveAsset(w http.ResponseWriter, r *http.Request, name string) {
	_, extension, _ := strings.Cut(name, ".")
	data, err := fs.ReadFile(h.files, name)
	if name == "spice-html5.js" && h.SPICELibrary != "" {
		if data, err = os.ReadFile(h.SPICELibrary); err != nil {
			h.Logger.Error("cannot read spice_html5_file", "err", err)
		}
	}
	if err != nil || assetTypes[extension] == "" {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", assetTypes[extension]+"; charset=utf-8")
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, sha256.Sum256(data)))
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(data))
}
