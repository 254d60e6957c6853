// Package ui serves the dashboard below /ui: its files, its sessions, and the APIs for its scripts.
//
// A session is an Identity token in a cookie that scripts cannot read. Only /ui/api accepts the
// cookie, and no answer has the token. The package has no rights of its own: it passes requests to
// the APIs, whose rules, limits and audit log apply.
package ui

import (
	"io/fs"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/server/external/keystone"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

const (
	prefix    = "/ui/"
	apiPrefix = "/ui/api"
)

// Options configure the handler.
type Options struct {
	// API is the handler of all services, which gets the requests below /ui/api.
	API    http.Handler
	Tokens httpapi.Authenticator
	// Keystone is where users log in; nil selects the Identity service of API.
	Keystone *keystone.Authenticator
	// Codes issues and redeems the codes of links.
	Codes  *token.Authenticator
	Policy *policy.Live // decides who is an administrator; nil selects the built-in rules
	// SessionTTL is the lifetime of a login at the Identity service of API.
	SessionTTL time.Duration
	// Dir has the files to serve in place of the built-in ones, or is "". They are read for each request.
	Dir string
	// TrustForwarded accepts X-Forwarded-Host and X-Forwarded-Proto.
	TrustForwarded  bool
	Region, Version string
	Services        Services
	// Others returns the other regions of the federation; nil has none.
	Others func() []Region
	Logger hclog.Logger
}

// Services says which services this server serves itself.
type Services struct {
	Identity bool `json:"identity"`
	Image    bool `json:"image"`
	Network  bool `json:"network"`
	Volume   bool `json:"volume"`
	Objects  bool `json:"objects"`
}

// Region is another region that the dashboard can show.
type Region struct {
	Name     string   `json:"name"`
	URL      string   `json:"url"`
	Services Services `json:"services"`
}

// Handler serves the paths below /ui.
type Handler struct {
	o          Options
	next       http.Handler
	files      fs.FS
	loaded     sync.Map // built-in *file by name
	localCodes sync.Map // credentials by the codes of LocalLink
}

// New returns a handler that passes requests for other paths to next.
func New(o Options, next http.Handler) *Handler {
	return &Handler{o: o, next: next, files: filesIn(o.Dir)}
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := r.URL.EscapedPath()
	if path != "/ui" && !strings.HasPrefix(path, prefix) {
		h.next.ServeHTTP(w, r)
		return
	}
	setHeaders(w.Header())
	var err error
	switch {
	case path == "/ui":
		to := url.URL{Path: prefix, RawQuery: r.URL.RawQuery}
		http.Redirect(w, r, to.String(), http.StatusFound)
	case path != "/ui/session" && path != "/ui/link" && !strings.HasPrefix(path+"/", apiPrefix+"/"):
		err = h.serveFile(w, r)
	case !h.sameOrigin(r):
		err = refuse(http.StatusForbidden, "Only the dashboard's own pages may send this request.")
	case path == "/ui/session":
		err = h.logIn(w, r)
	case path == "/ui/link":
		err = h.createLink(w, r)
	case path == apiPrefix+"/session":
		err = h.serveSession(w, r)
	default:
		err = h.proxy(w, r)
	}
	if err != nil {
		h.writeError(w, err)
	}
}

func setHeaders(header http.Header) {
	header.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; worker-src 'self'; "+
		"style-src 'self'; img-src 'self' data: blob:; font-src 'self'; connect-src 'self'; "+
		"frame-src 'self'; base-uri 'none'; form-action 'none'; "+
		"frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types kilonova")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "same-origin")
	header.Set("Cross-Origin-Opener-Policy", "same-origin")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	header.Set("Cache-Control", "no-store")
}
