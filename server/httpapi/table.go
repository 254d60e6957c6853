package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/gorilla/mux"

	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// endpoint has the routes of one path template by method.
type endpoint struct {
	service  *Service
	template string // with the prefix, for metrics
	action   bool   // the body's only key selects the route
	methods  map[string]*methodRoutes
}

// methodRoutes are the routes of one method of a path.
type methodRoutes struct {
	byAction  map[string][]*Route // by Action, each with disjoint ranges of microversions, ascending
	body      bool                // a route has a body schema
	raw       bool
	unlimited bool // a route is exempt from rate limits
}

// ServeHTTP is never called. It lets the router return the endpoint as the handler of a match.
func (*endpoint) ServeHTTP(http.ResponseWriter, *http.Request) {}

// routeAt returns the route for a microversion, or nil.
func routeAt(list []*Route, v Microversion) *Route {
	for _, r := range list {
		if schema.Within(v, r.Min, r.Max) {
			return r
		}
	}
	return nil
}

var methods = []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch,
	http.MethodDelete, http.MethodOptions}

func (r *Route) String() string {
	s := r.Method + " " + r.Path
	if r.Action != "" {
		s += " " + r.Action
	}
	return s
}

// check returns an error for a route that would be served wrongly or without protection.
func (r *Route) check(s *Service) error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("httpapi: service %s: route %s: %s", s.Name, r, fmt.Sprintf(format, args...))
	}
	switch {
	case !slices.Contains(methods, r.Method):
		return bad("unknown method %q", r.Method)
	case r.Path != "" && r.Path[0] != '/':
		return bad("the path does not begin with /")
	case r.Rule == nil:
		return bad("no policy rule (use Anyone for a route without a token)")
	case r.Rule != Anyone && r.Rule.Fixed() == s.FollowsPolicy:
		return bad("rule %s: use policy.Define if the service follows the policy file, else policy.Fixed",
			r.Rule.Name())
	case r.Handler == nil:
		return bad("no handler")
	case s.Signed != nil: // the other checks are about paths
	case r.Action != "" && (!strings.HasSuffix(r.Path, "/action") || r.Method != http.MethodPost):
		return bad("a route with an action has to be POST on a path that ends in /action")
	case r.Action == "" && r.Method == http.MethodPost && strings.HasSuffix(r.Path, "/action"):
		return bad("a POST route on a path that ends in /action needs an action")
	case r.Raw && (r.Body != nil || r.Action != ""):
		return bad("a raw route cannot have a body schema or an action")
	case r.Max != 0 && r.Min > r.Max:
		return bad("the microversions %d to %d are an empty range", r.Min, r.Max)
	case s.Versioning == nil && (r.Min != 0 || r.Max != 0):
		return bad("the service has no microversions")
	}
	if r.Body != nil {
		if err := r.Body.CompileBody(r.Min, r.Max); err != nil {
			return bad("%v", err)
		}
	}
	if r.Query != nil {
		if err := r.Query.CompileQuery(r.Min, r.Max); err != nil {
			return bad("%v", err)
		}
	}
	return nil
}

func overlap(a, b *Route) bool {
	return (a.Max == 0 || b.Min <= a.Max) && (b.Max == 0 || a.Min <= b.Max)
}

// endpoints groups a service's routes by path, in the order of their first routes.
func endpoints(s *Service) ([]*endpoint, error) {
	byPath := map[string]*endpoint{}
	var list []*endpoint
	for i := range s.Routes {
		r := &s.Routes[i]
		if err := r.check(s); err != nil {
			return nil, err
		}
		e := byPath[r.Path]
		if e == nil {
			e = &endpoint{service: s, template: s.Prefix + r.Path, action: strings.HasSuffix(r.Path, "/action"),
				methods: map[string]*methodRoutes{}}
			byPath[r.Path] = e
			list = append(list, e)
		}
		m := e.methods[r.Method]
		if m == nil {
			m = &methodRoutes{byAction: map[string][]*Route{}}
			e.methods[r.Method] = m
		}
		for _, other := range m.byAction[r.Action] {
			if overlap(r, other) {
				return nil, fmt.Errorf("httpapi: service %s: duplicate route %s", s.Name, r)
			}
			if r.Raw != other.Raw {
				return nil, fmt.Errorf("httpapi: service %s: routes %s differ in Raw", s.Name, r)
			}
		}
		m.byAction[r.Action] = append(m.byAction[r.Action], r)
		slices.SortFunc(m.byAction[r.Action], func(a, b *Route) int { return cmp.Compare(a.Min, b.Min) })
		m.body = m.body || r.Body != nil
		m.raw = m.raw || r.Raw
		m.unlimited = m.unlimited || r.Unlimited
	}
	for _, e := range list {
		if get := e.methods[http.MethodGet]; s.HeadFromGet && get != nil && e.methods[http.MethodHead] == nil {
			e.methods[http.MethodHead] = get
		}
	}
	return list, nil
}

// projectVar is the variable of the project id in a path; the handler compares it with the token's.
const projectVar = "project_id"

// buildRouter makes the one router of all services. A request is led by its prefix, then by its
// first literal segment, both compared as strings, so that only few patterns are tried.
func buildRouter(services []*Service) (*mux.Router, error) {
	root := mux.NewRouter().SkipClean(true).UseEncodedPath()
	byPrefix := slices.Clone(services)
	slices.SortStableFunc(byPrefix, func(a, b *Service) int { return cmp.Compare(len(b.Prefix), len(a.Prefix)) })
	for _, s := range byPrefix {
		list, err := endpoints(s)
		if err != nil {
			return nil, err
		}
		sub := root.MatcherFunc(underPrefix(s.Prefix)).Subrouter()
		if err := addEndpoints(sub, s.Prefix, list); err != nil {
			return nil, err
		}
		if s.ProjectInPath {
			n := len(s.Prefix)
			in := sub.MatcherFunc(func(r *http.Request, _ *mux.RouteMatch) bool {
				return isProjectSegment(segment(r.URL.EscapedPath(), n))
			}).Subrouter()
			if err := addEndpoints(in, s.Prefix+"/{"+projectVar+":[0-9a-f-]+}", list); err != nil {
				return nil, err
			}
		}
	}
	return root, nil
}

// addEndpoints registers paths below a base, grouped by their first segment. Literal paths come
// before patterns: /servers/detail before /servers/{id}.
func addEndpoints(router *mux.Router, base string, list []*endpoint) error {
	list = slices.Clone(list)
	path := func(e *endpoint) string { return strings.TrimPrefix(e.template, e.service.Prefix) }
	slices.SortStableFunc(list, func(a, b *endpoint) int {
		return cmp.Compare(specificity(path(a)), specificity(path(b)))
	})
	groups := map[string]*mux.Router{}
	for _, e := range list {
		p := path(e)
		to := router
		if first := segment(p, 0); first != "" && !strings.Contains(first, "{") {
			if groups[first] == nil {
				groups[first] = router.MatcherFunc(segmentIs(first, base)).Subrouter()
			}
			to = groups[first]
		}
		pattern := pathPattern(base + p)
		if err := pattern.GetError(); err != nil {
			return fmt.Errorf("httpapi: path %s: %w", e.template, err)
		}
		to.MatcherFunc(pattern.Match).Handler(e)
	}
	return nil
}

// pathPatterns has a *mux.Route for each path. Compiling them is most of the cost of a handler, and the tests of a
// package build hundreds of handlers.
var pathPatterns sync.Map

func pathPattern(path string) *mux.Route {
	pattern, ok := pathPatterns.Load(path)
	if !ok {
		pattern = mux.NewRouter().UseEncodedPath().Path(path)
		pathPatterns.Store(path, pattern)
	}
	return pattern.(*mux.Route)
}

// specificity orders paths: by which segments are patterns, leftmost first, literal ones before.
func specificity(path string) string {
	var b strings.Builder
	for seg := range strings.SplitSeq(path, "/") {
		switch {
		case !strings.Contains(seg, "{"):
			b.WriteByte('0')
		case strings.Contains(seg, ":"):
			b.WriteByte('1')
		default:
			b.WriteByte('2')
		}
	}
	return b.String()
}

// segment returns the path segment that begins after the first from bytes and their slash.
func segment(path string, from int) string {
	if len(path) <= from+1 {
		return ""
	}
	rest := path[from+1:]
	if i := strings.IndexByte(rest, '/'); i >= 0 {
		return rest[:i]
	}
	return rest
}

func segmentIs(want, base string) mux.MatcherFunc {
	if !strings.Contains(base, "{") {
		n := len(base)
		return func(r *http.Request, _ *mux.RouteMatch) bool { return segment(r.URL.EscapedPath(), n) == want }
	}
	n := strings.IndexByte(base, '{') - 1 // the base ends in one pattern: the segment after it counts
	return func(r *http.Request, _ *mux.RouteMatch) bool {
		p := r.URL.EscapedPath()
		return segment(p, n+1+len(segment(p, n))) == want
	}
}

func underPrefix(prefix string) mux.MatcherFunc {
	return func(r *http.Request, _ *mux.RouteMatch) bool { return hasPathPrefix(r.URL.EscapedPath(), prefix) }
}

func hasPathPrefix(path, prefix string) bool {
	return strings.HasPrefix(path, prefix) && (len(path) == len(prefix) || path[len(prefix)] == '/')
}

func isProjectSegment(s string) bool {
	for i := range len(s) {
		if c := s[i]; (c < '0' || c > '9') && (c < 'a' || c > 'f') && c != '-' {
			return false
		}
	}
	return s != ""
}
