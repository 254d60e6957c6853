// Package console serves the consoles of guests below /console: pages for browsers, and WebSockets
// that carry the bytes of VNC, SPICE or a serial port.
//
// /console/vnc, /console/mks, /console/spice and /console/serial are both a page and a WebSocket. The
// only credential is the console token in the query, or in a cookie. It is never logged.
package console

import (
	"context"
	"encoding/json"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/consolestream"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy/revocation"
)

const (
	// prefix begins every path of this package but websockify.
	prefix = "/console/"
	// websockify is where programs for Nova's proxies open a console of any kind.
	websockify = "/websockify"
)

// Cluster is the part of cluster.Server that consoles use. See nomadlike.Core for the methods that
// it has, too.
type Cluster interface {
	Read(ctx context.Context) (state.Reader, error)
	Stale() state.Reader
	Newer(ctx context.Context, st state.Reader) (state.Reader, bool)
	AwaitIdentities(ctx context.Context) error
	// OpenConsole connects to a console through the client of its host, until ctx ends.
	OpenConsole(ctx context.Context, req *consolestream.Request) (io.ReadWriteCloser, error)
}

// Options configure the handler.
type Options struct {
	// Origins are the other sites that may frame the pages and open WebSockets, each as
	// scheme://host[:port]. Empty ones are ignored.
	Origins []string
	// MaxPerInstance limits the WebSockets of an instance on all servers together, MaxPerServer those
	// of this handler, and MaxPerProject those of this handler for the instances of one project.
	MaxPerInstance, MaxPerServer, MaxPerProject int
	// SPICELibrary is the path of a file to serve in place of the built-in spice-html5, or "".
	SPICELibrary string
	// Tokens ends URLs and sessions with the rights of the user who asked for them; nil never does.
	Tokens revocation.Verifier
	Logger hclog.Logger
}

type handler struct {
	Options
	cluster    Cluster
	next       http.Handler
	files      fs.FS
	checkEvery time.Duration // interval at which sessions check the viewer and the leader
	sessions   counter
}

// Handler serves the paths below /console, and passes other requests to next. A session ends with
// the context of its request.
func Handler(cluster Cluster, o Options, next http.Handler) http.Handler {
	h := &handler{Options: o, cluster: cluster, next: next, files: built(), checkEvery: 20 * time.Second}
	h.Origins = nil
	for _, origin := range o.Origins {
		if origin != "" {
			h.Origins = append(h.Origins, normalOrigin(origin))
		}
	}
	return h
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if asksForSSH(r) {
		h.serveSSH(w, r)
		return
	}
	name, ok := strings.CutPrefix(r.URL.Path, prefix)
	if !ok && name != websockify {
		h.next.ServeHTTP(w, r)
		return
	}
	h.setHeaders(w.Header(), name)
	isConsole := speaksVNC(name) || name == "spice" || name == "serial"
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "Only GET and HEAD are allowed.", http.StatusMethodNotAllowed)
	case isConsole && r.Header.Get("Upgrade") != "":
		h.serveWebSocket(w, r, name)
	case "/"+strings.TrimPrefix(name, "/") == websockify && r.Header.Get("Upgrade") != "":
		h.serveWebSocket(w, r, "")
	case isConsole:
		h.servePage(w, r, name)
	case name == "session":
		h.describe(w, r)
	case strings.HasPrefix(name, "assets/"):
		h.serveAsset(w, r, strings.TrimPrefix(name, "assets/"))
	default:
		http.NotFound(w, r)
	}
}

// errToken is the answer for every token that opens nothing, whatever the cause.
var errToken = structs.Errorf(structs.KindUnauthorized,
	"This console's URL is invalid, expired or revoked. Ask for a new one.")

// tokenOf returns the parameter token, or else the cookie. In Nova's URLs of noVNC it is inside the
// parameter path.
func tokenOf(r *http.Request) string {
	query := r.URL.Query()
	if _, inner, ok := strings.Cut(query.Get("path"), "?"); ok && !query.Has("token") {
		query, _ = url.ParseQuery(inner)
	}
	if cookie, err := r.Cookie("token"); err == nil && query.Get("token") == "" {
		return cookie.Value
	}
	return query.Get("token")
}

// authenticate returns the request's token if it may begin a session, and its instance.
func (h *handler) authenticate(r *http.Request) (*instances.ConsoleToken, *instances.Instance, error) {
	hash := instances.ConsoleTokenHash(tokenOf(r))
	// Guessed tokens must not cause a request to the leader each.
	if st := h.cluster.Stale(); instances.GetConsoleToken(st, hash) == nil {
		if st, newer := h.cluster.Newer(r.Context(), st); !newer || instances.GetConsoleToken(st, hash) == nil {
			return nil, nil, errToken
		}
	}
	st, err := h.cluster.Read(r.Context())
	if err != nil {
		return nil, nil, err
	}
	t := instances.GetConsoleToken(st, hash)
	if t == nil || !t.Valid(structs.TimeOf(time.Now())) {
		return nil, nil, errToken
	}
	if err := h.checkRights(r, t); err != nil {
		return nil, nil, err
	}
	ins := instances.GetInstance(st, t.InstanceID)
	if ins == nil || ins.Deleted() || ins.HostID != t.HostID {
		return nil, nil, errToken
	}
	return t, ins, nil
}

// checkRights returns an error if the user who asked for the request's console has lost rights since.
func (h *handler) checkRights(r *http.Request, t *instances.ConsoleToken) error {
	rights, err := revocation.Open(tokenOf(r), t.Rights)
	if err != nil {
		return err
	}
	return rights.Check(h.Tokens)
}

// describe tells a page what its token opens. Browsers hide from scripts why a WebSocket was
// refused.
func (h *handler) describe(w http.ResponseWriter, r *http.Request) {
	t, ins, err := h.authenticate(r)
	if err != nil {
		refuse(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(map[string]any{"instance": ins.Name, "read_only": t.ReadOnly})
}

// refuse answers with a text that names no host, path or address.
func refuse(w http.ResponseWriter, err error) {
	switch structs.KindOf(err) {
	case structs.KindUnauthorized:
		http.Error(w, errToken.Error(), http.StatusForbidden)
	case structs.KindBusy:
		http.Error(w, "Too many console sessions are open. Close one and try again.", http.StatusTooManyRequests)
	case structs.KindConflict, structs.KindNotFound:
		http.Error(w, "The instance is not running.", http.StatusConflict)
	case structs.KindNotSupported:
		http.Error(w, "The instance has no such console.", http.StatusNotImplemented)
	default:
		http.Error(w, "The console cannot be reached now.", http.StatusServiceUnavailable)
	}
}

// allowsOrigin reports whether the page that opens a WebSocket may do so. Browsers always send
// Origin; other programs need not.
func (h *handler) allowsOrigin(r *http.Request) bool {
	if len(r.Header.Values("Origin")) == 0 {
		return true
	}
	origin := normalOrigin(r.Header.Get("Origin"))
	// Without TLS here, a load balancer may have ended it.
	return origin == normalOrigin("https://"+r.Host) || r.TLS == nil && origin == normalOrigin("http://"+r.Host) ||
		slices.Contains(h.Origins, origin)
}

// normalOrigin returns an origin as browsers write it: in lower case, without the default port.
func normalOrigin(origin string) string {
	origin = strings.TrimSuffix(strings.ToLower(origin), "/")
	if strings.HasPrefix(origin, "https:") {
		return strings.TrimSuffix(origin, ":443")
	}
	return strings.TrimSuffix(origin, ":80")
}
