package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gorilla/mux"
	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi/connlimit"
	"github.com/kilonova-cloud/kilonova/server/httpapi/messages"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/policy/revocation"
)

// handler is the wrapper around all services.
type handler struct {
	core     nomadlike.Core
	services []*Service // with a prefix, longest first
	signed   []signedService
	router   *mux.Router
	opts     Options
	log      hclog.Logger
	requests *budget
	unread   *budget // bytes of responses
}

// NewHandler returns the handler of all services. It returns an error that names the route if a
// route has no policy rule, is a duplicate, has an action on a path that takes none, or has a
// schema that does not compile.
func NewHandler(core nomadlike.Core, services []*Service, opts Options) (http.Handler, error) {
	h := &handler{core: core, opts: opts, log: opts.Logger,
		requests: newBudget("requests in progress", opts.MaxPerUser, opts.MaxRequests),
		unread:   newBudget("bytes of unread responses", maxUnreadPerUser, maxUnread)}
	if h.log == nil {
		h.log = hclog.NewNullLogger()
	}
	if h.opts.MaxLimit <= 0 {
		h.opts.MaxLimit = 1000
	}
	if h.opts.BodyTimeout <= 0 {
		h.opts.BodyTimeout = bodyTimeout
	}
	if h.opts.Rates == nil {
		h.opts.Rates = &RateLimiter{}
	}
	h.opts.PublicURL = strings.TrimRight(opts.PublicURL, "/")
	prefixes, routed := map[string]string{}, []*Service{}
	for _, s := range services {
		if s.Errors == nil {
			return nil, fmt.Errorf("httpapi: service %s has no error format", s.Name)
		}
		if s.Signed != nil {
			if err := h.addSigned(s); err != nil {
				return nil, err
			}
			continue
		}
		if s.Prefix == "" || s.Prefix[0] != '/' || strings.HasSuffix(s.Prefix, "/") || strings.Contains(s.Prefix, "{") {
			return nil, fmt.Errorf("httpapi: service %s: invalid prefix %q (want, for example, /image/v2)", s.Name,
				s.Prefix)
		}
		if other, taken := prefixes[s.Prefix]; taken {
			return nil, fmt.Errorf("httpapi: services %s and %s share the prefix %s", other, s.Name, s.Prefix)
		}
		prefixes[s.Prefix], routed = s.Name, append(routed, s)
	}
	router, err := buildRouter(routed)
	if err != nil {
		return nil, err
	}
	h.router = router
	h.services = longestFirst(routed)
	return h, nil
}

// call is one request on its way through the wrapper.
type call struct {
	h         *handler
	w         *recorder
	r         *http.Request
	id        string // req-<uuid>
	global    string // request id of the client, for the log
	service   *Service
	endpoint  *endpoint
	opened    Opened // of a Signed service
	cutOff    bool   // see Request.CutOff
	aborted   bool   // the response was cut short
	forwarded bool   // another server has answered
	vars      map[string]string
	token     *Token
	policy    *policy.Set
	version   Microversion
	route     string // for metrics
	started   time.Time
	request   *Request                    // nil until the route is known
	refused   atomic.Pointer[policy.Rule] // the last rule that has refused the caller
	head      []byte                      // of the response to an audited POST
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodPost || r.Method == http.MethodPut || r.Method == http.MethodPatch {
		r = r.WithContext(nomadlike.WithUserWrite(r.Context()))
	}
	c := &call{h: h, w: &recorder{ResponseWriter: w, control: http.NewResponseController(w),
		timeout: h.opts.BodyTimeout},
		r: r, id: newRequestID(), global: globalID(r.Header), route: "unmatched", started: time.Now()}
	hdr := w.Header()
	hdr["X-Openstack-Request-Id"] = []string{c.id}
	signed := h.signedOf(r)
	if c.service = signed.Service; c.service == nil {
		c.service = h.serviceOf(r.URL.EscapedPath())
	}
	if c.service != nil && c.service.RequestIDHeader != "" {
		hdr.Set(c.service.RequestIDHeader, c.id)
	}
	defer c.finish()
	c.startBody()
	if signed.Service == nil {
		c.serve()
	} else if err := c.serveSigned(signed.routes); err != nil {
		c.fault(err)
	}
}

// finish turns a panic into a 500, and logs and counts the response.
func (c *call) finish() {
	if p := recover(); p != nil {
		if p == http.ErrAbortHandler {
			c.aborted = true
			defer panic(p) // the documented way to close the connection
		} else {
			c.h.log.Error("handler panicked", "request_id", c.id, "route", c.route, "panic", fmt.Sprint(p), "stack",
				string(debug.Stack()))
			c.fault(structs.Errorf(structs.KindInternal, "panic"))
		}
	}
	c.audit()
	took := time.Since(c.started)
	name := "none"
	if c.service != nil {
		name = c.service.Name
	}
	if c.h.opts.Metrics != nil {
		c.h.opts.Metrics.Observe(name, c.route, knownMethod(c.r.Method), c.w.code(), took)
	}
	if c.h.log.IsDebug() {
		args := []any{"method", c.r.Method, "path", loggedPath(c.r.URL.Path), "status", c.w.code(), "took", took,
			"service", name, "request_id", c.id}
		if c.global != "" {
			args = append(args, "global_request_id", c.global)
		}
		if c.token != nil {
			args = append(args, "user_id", c.token.UserID, "project_id", c.token.ProjectID)
		}
		c.h.log.Debug("request", args...)
	}
}

// secretParts match path segments that are secrets, such as the token that opens a console. They
// are never logged.
var secretParts = regexp.MustCompile(`(/os-console-auth-tokens/+)[^/]+`)

func loggedPath(path string) string { return secretParts.ReplaceAllString(path, "$1(hidden)") }

// knownMethod returns the method, or OTHER for an unknown one, to bound the values of a metric's
// label.
func knownMethod(m string) string {
	for _, k := range methods {
		if m == k {
			return m
		}
	}
	return "OTHER"
}

func (h *handler) serviceOf(path string) *Service {
	for _, s := range h.services {
		if hasPathPrefix(path, s.Prefix) {
			return s
		}
	}
	return nil
}

// serve handles the request in the order of Nova's middleware: size, token, path, then process.
func (c *call) serve() {
	if c.service == nil {
		c.unknownPath()
		return
	}
	var match mux.RouteMatch
	if c.h.router.Match(c.routed(), &match) {
		c.endpoint, _ = match.Handler.(*endpoint)
		c.vars = match.Vars
	}
	var m *methodRoutes
	if c.endpoint != nil {
		c.service = c.endpoint.service
		m = c.endpoint.methods[c.r.Method]
	}
	if (m == nil || !m.raw) && c.r.ContentLength > c.service.maxBody() {
		c.fault(errTooLarge)
		return
	}
	if !c.authenticate(m) {
		return
	}
	if m == nil {
		c.unknownPath()
		return
	}
	c.route = c.endpoint.template
	err := c.counted(c.r.Method, m.unlimited, func() error {
		if taken, err := c.forward(m); taken {
			return err
		}
		return c.process(m)
	})
	if errors.Is(err, errTokenEnded) || errors.Is(err, revocation.ErrRevoked) {
		c.unauthorized()
	} else if err != nil {
		c.fault(err)
	}
}

// counted calls serve as one of the user's requests in progress, within the rate limit of the method unless
// unlimited is set.
func (c *call) counted(method string, unlimited bool, serve func() error) error {
	if c.token != nil && !unlimited {
		if err := c.h.opts.Rates.take(c.token, method); err != nil {
			return err
		}
	}
	if c.token != nil {
		if err := c.h.requests.take(c.token, 1); err != nil {
			return err
		}
		defer c.h.requests.give(c.token, 1)
		connlimit.Keep(c.r.Context())
		defer connlimit.Release(c.r.Context())
	}
	return serve()
}

// routed returns the request with the path by which its route is found.
func (c *call) routed() *http.Request {
	if c.service.CanonicalPath == nil {
		return c.r
	}
	path := c.r.URL.EscapedPath()
	canonical := c.service.CanonicalPath(path)
	plain, err := url.PathUnescape(canonical)
	if canonical == path || err != nil {
		return c.r
	}
	r, u := *c.r, *c.r.URL
	u.Path, u.RawPath = plain, canonical
	r.URL = &u
	return &r
}

// defaultMaxBody is Nova's limit for a body, in bytes.
const defaultMaxBody = 114688

func (s *Service) maxBody() int64 {
	if s.MaxBody > 0 {
		return s.MaxBody
	}
	return defaultMaxBody
}

// authenticate sets the caller's token. It writes the response and returns false if the token is
// missing, invalid or not accepted. m is nil for an unknown path or method.
func (c *call) authenticate(m *methodRoutes) bool {
	if m == nil && c.service.OpenPaths || m != nil && m.needNoToken() {
		return c.r.Method != http.MethodPost || c.awaitIdentities() // a body can have credentials
	}
	if !c.awaitIdentities() {
		return false
	}
	t, err := c.verify()
	switch {
	case structs.IsKind(err, structs.KindUnavailable): // after a 401 the client would discard a good token
		c.fault(err)
		return false
	case err != nil:
		c.unauthorized()
		return false
	}
	c.token = t
	if !permits(t, c.service, m, c.r) {
		c.refused.Store(ruleAccessRules)
		c.unauthorized()
		return false
	}
	if c.service.RejectToken != nil {
		if err := c.service.RejectToken(t); err != nil {
			c.fault(err)
			return false
		}
	}
	if c.service.FollowsPolicy {
		c.policy = c.h.opts.Policy.Set()
	}
	return true
}

var errNoToken = structs.Errorf(structs.KindUnauthorized, "no token")

// verify returns the token that the request is made with.
func (c *call) verify() (*Token, error) {
	if c.opened.Verify != nil {
		return c.opened.Verify()
	}
	if c.service.Authenticate != nil {
		return c.service.Authenticate(c.r)
	}
	text := c.r.Header.Get("X-Auth-Token")
	if text == "" || c.h.opts.Auth == nil {
		return nil, errNoToken
	}
	return c.h.opts.Auth.Verify(text)
}

// needNoToken reports whether no route that could match the request needs a token.
func (m *methodRoutes) needNoToken() bool {
	for _, list := range m.byAction {
		for _, route := range list {
			if route.Rule != Anyone {
				return false
			}
		}
	}
	return true
}

// unauthorized answers a request without a valid token.
func (c *call) unauthorized() {
	c.w.Header().Set("WWW-Authenticate", c.challenge())
	format := c.service.Unauthorized
	if format == nil {
		format = TokenErrors{}
	}
	c.writeFault(format, &Fault{Status: http.StatusUnauthorized, Kind: structs.KindUnauthorized,
		Message: "The request you have made requires authentication.", RequestID: c.id})
}

// fault answers with an error. If the response has begun already, it only logs the error.
func (c *call) fault(err error) {
	if c.w.status != 0 {
		c.h.log.Debug("response aborted", "request_id", c.id, "error", err)
		return
	}
	var format Errors = TokenErrors{}
	if c.service != nil {
		format = c.service.Errors
	}
	if c.r.Context().Err() != nil {
		c.h.log.Debug("client disconnected", "request_id", c.id, "error", err)
	}
	status := statusOf(err, format)
	f := &Fault{Status: status, Kind: structs.KindOf(err), Message: message(err, status), RequestID: c.id,
		Cause: err, Version: c.version, Accept: strings.Join(c.r.Header.Values("Accept"), ",")}
	var e *structs.Error
	if errors.As(err, &e) {
		f.Reason = e.Reason
	}
	if limited, ok := errors.AsType[rateError](err); ok {
		f.RetryAfter = limited.retryAfter
	}
	var se *StatusError
	if errors.As(err, &se) {
		f.Kind, f.Reason = kindOfStatus(status), se.Reason
		for k, v := range se.Header {
			c.w.Header()[k] = v
		}
	}
	switch status {
	case http.StatusInternalServerError:
		f.Message += "\n<request " + c.id + ">"
		c.h.log.Error("request failed", "request_id", c.id, "route", c.route, "error", err)
	case http.StatusServiceUnavailable:
		c.h.log.Debug("service unavailable", "request_id", c.id, "route", c.route, "error", err)
	case http.StatusUnauthorized:
		if c.w.Header().Get("WWW-Authenticate") == "" && (c.service == nil || c.service.Signed == nil) {
			c.w.Header().Set("WWW-Authenticate", c.challenge())
		}
	}
	c.writeFault(format, f)
}

// writeFault writes an error in the language that the client prefers. AWS has errors in English only.
func (c *call) writeFault(format Errors, f *Fault) {
	if c.service == nil || c.service.Signed == nil {
		var language string
		f.Message, language = messages.Translate(f.Message, strings.Join(c.r.Header.Values("Accept-Language"), ","))
		c.w.Header().Set("Content-Language", language)
		c.w.Header().Add("Vary", "Accept-Language")
	}
	c.wrote(writeFault(c.w, format, f))
}

// wrote handles the error of writing a response. A value that cannot be encoded becomes a 500;
// other errors are the connection's.
func (c *call) wrote(err error) {
	if err == nil {
		return
	}
	var ee *encodeError
	if errors.As(err, &ee) {
		c.fault(structs.Errorf(structs.KindInternal, "%w", err))
		return
	}
	c.h.log.Debug("write response failed", "request_id", c.id, "error", err)
}

// challenge returns the WWW-Authenticate header, which says where to get a token.
func (c *call) challenge() string {
	url := c.h.opts.AuthURL
	if url == "" {
		url = c.rootURL() + "/identity"
	}
	return `Keystone uri="` + url + `"`
}

// rootURL returns scheme://host as the client reached it.
func (c *call) rootURL() string {
	if c.h.opts.PublicURL != "" {
		return c.h.opts.PublicURL
	}
	scheme, host := "http", c.r.Host
	if c.r.TLS != nil {
		scheme = "https"
	}
	if c.h.opts.TrustForwarded {
		if p := c.r.Header.Get("X-Forwarded-Proto"); p == "http" || p == "https" {
			scheme = p
		}
		if f := c.r.Header.Get("X-Forwarded-Host"); f != "" {
			host = f
		}
	}
	return (&url.URL{Scheme: scheme, Host: host}).String()
}
