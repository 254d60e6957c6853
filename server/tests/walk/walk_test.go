package walk

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// maxStricter is the number of lines in stricter.tsv. Lower it when a line goes; never raise it.
const maxStricter = 12

func TestWalk(t *testing.T) {
	t.Parallel()
	w := newWalk(t, "")
	w.visitAll(w.plan(w.services))
	for _, rows := range w.rows {
		for _, r := range rows {
			if !r.used {
				w.report(r.place+": the agent serves no route "+r.route+"; remove the line", "")
			}
		}
	}
	for _, e := range w.exceptions {
		if !e.used {
			w.report(e.place+" matches nothing; remove the line and lower maxStricter", "")
		}
	}
	for _, finding := range w.findings() {
		t.Error(finding)
	}
	require.Len(t, w.exceptions, maxStricter, "stricter.tsv may only shrink, and maxStricter with it")
	t.Logf("%d routes, %d requests", w.routes, w.requests)
}

// TestWalkCanFail plants one fault of each kind.
func TestWalkCanFail(t *testing.T) {
	t.Parallel()
	w := newWalk(t, `{"os_compute_api:servers:stop": "role:reader", "os_compute_api:servers:show": "role:admin",
		"os_compute_api:servers:index:get_all_tenants": "@", "os_compute_api:servers:allow_all_filters": "@",
		"os_compute_api:os-hypervisors:list": "@"}`)
	w.rows["/compute/v2.1 PUT /servers/{id}"][0].body = "{}"
	// This request succeeds, but counts as refused because the answer lacks the side's objects.
	w.rows["/compute/v2.1 DELETE /servers/{id}"][0].filtered = true
	added := &httpapi.Service{Prefix: "/new", Routes: []httpapi.Route{{Method: http.MethodGet, Path: "/things"}}}
	w.visitAll(slices.DeleteFunc(w.plan(append(w.services, added)), func(v *visit) bool {
		return !slices.Contains([]string{"/servers", "/servers/{id}", "/os-hypervisors"}, v.route.Path) &&
			v.route.Action != "os-stop"
	}))
	found := strings.Join(w.findings(), "\n")
	for _, want := range []string{
		`os-stop: more rights than the real service.*reader on own`,
		`GET /servers/\{id\}: fewer rights than the real service.*member on own`,
		`GET /servers: the answer reveals \$server .*member`,
		`GET /os-hypervisors: the answer reveals a host.*reader`,
		`PUT /servers/\{id\}: not conclusive`,
		`DELETE /servers/\{id\}: a refused request changed the state`,
		`no line for "GET /things" in the section \[/new`,
	} {
		require.Regexp(t, want, found)
	}
}

type walk struct {
	*cloud
	book       rulebook
	rows       map[string][]*row
	exceptions []*exception
	secrets    map[string]map[string]string // the ids and names of each side's objects, by variable
	found      map[string][]string          // the cases of each finding

	routes, requests int
}

func newWalk(t *testing.T, overrides string) *walk {
	w := &walk{cloud: newCloud(t, overrides), book: readRules(t), rows: readRows(t), exceptions: readExceptions(t),
		found: map[string][]string{}}
	w.secrets = map[string]map[string]string{own: maps.Clone(w.vars[own]), foreign: maps.Clone(w.vars[foreign])}
	return w
}

func (w *walk) report(finding, detail string) {
	if !slices.Contains(w.found[finding], detail) {
		w.found[finding] = append(w.found[finding], detail)
	}
}

func (w *walk) findings() (all []string) {
	for _, finding := range slices.Sorted(maps.Keys(w.found)) {
		all = append(all, finding+" "+strings.Join(w.found[finding], "; "))
	}
	return all
}

// visit is a row at one microversion, about the objects of one side.
type visit struct {
	*row
	service       *httpapi.Service
	route         *httpapi.Route
	version, side string

	entitled, passed bool   // whether any user was
	refusal          string // the last answer to an entitled user who did not pass
}

func (v *visit) String() string {
	return v.place + ": " + v.service.Prefix + " " + routeName(v.route)
}

// plan returns the visits of all routes, and reports routes without a row.
func (w *walk) plan(services []*httpapi.Service) (visits []*visit) {
	for _, s := range services {
		if s.Signed != nil {
			continue // their own packages walk their actions
		}
		// The legacy API has the rules and requests of microversion 2.1.
		prefix := s.Prefix
		if prefix == "/compute/v2" {
			prefix = "/compute/v2.1"
		}
		for i := range s.Routes {
			route := &s.Routes[i]
			w.routes++
			rows := w.rows[prefix+" "+routeName(route)]
			if len(rows) == 0 {
				w.report(fmt.Sprintf("testdata/routes.tsv has no line for %q in the section [%s ...]. Add one with "+
					"the real service's rules and a valid request; the head of the file describes the columns.",
					routeName(route), prefix), "")
			}
			for _, r := range rows {
				r.used = true
				sides := []string{own}
				if w.hasSides(r) {
					sides = append(sides, foreign)
				}
				for _, version := range versions(s, route, r) {
					for _, side := range sides {
						visits = append(visits, &visit{row: r, service: s, route: route, version: version, side: side})
					}
				}
			}
		}
	}
	return visits
}

// hasSides reports whether a row is about an object of a side.
func (w *walk) hasSides(r *row) bool {
	text := r.path + " " + r.body + " " + r.header
	if r.setup != "" { // it may define variables
		rewind := w.core.Checkpoint()
		for _, side := range []string{own, foreign} {
			w.run(r.setup, side)
			rewind()
		}
	}
	return w.expand(text, own) != w.expand(text, foreign)
}

// versions returns the version headers to send: those of the row, or both ends of the route's range.
func versions(s *httpapi.Service, route *httpapi.Route, r *row) (headers []string) {
	v := s.Versioning
	if v == nil {
		if len(r.versions) > 0 && r.versions[0] > 1 { // not for the legacy API
			return nil
		}
		return []string{""}
	}
	list := r.versions
	if list == nil {
		list = slices.Compact([]httpapi.Microversion{max(route.Min, v.Min), cmp.Or(route.Max, v.Max)})
	}
	for _, version := range list {
		headers = append(headers, v.Type+" "+v.Text(version))
	}
	return headers
}

// visitAll sends the visits as every user. Each request finds the state that setup.tsv made.
func (w *walk) visitAll(visits []*visit) {
	slices.SortStableFunc(visits, func(a, b *visit) int {
		return cmp.Or(strings.Compare(a.setup, b.setup), strings.Compare(a.side, b.side))
	})
	withoutUser := w.core.Checkpoint()
	for _, u := range users {
		token := w.token(u)
		withoutSetup := w.core.Checkpoint()
		var rewind func()
		for i, v := range visits {
			if i == 0 || v.setup != visits[i-1].setup || v.side != visits[i-1].side {
				if withoutSetup(); v.setup != "" {
					w.run(v.setup, v.side)
				}
				rewind = w.core.Checkpoint()
			}
			if w.visit(v, u, token) {
				rewind()
			}
		}
		withoutUser()
	}
	for _, v := range visits {
		if !v.passed && (v.entitled || v.side == own) {
			w.report(v.String()+": not conclusive, because no user succeeds. Correct the request or its setup:",
				v.version+" "+v.refusal)
		}
	}
}

// visit sends one request, compares the outcome with the real service, and reports whether the state
// has changed.
func (w *walk) visit(v *visit, u *user, token string) (changed bool) {
	req := request{method: v.route.Method, path: v.service.Prefix + w.expand(cmp.Or(v.path, v.route.Path), v.side),
		body: w.expand(v.body, v.side), header: w.expand(v.header, v.side), token: token, version: v.version,
		endless: v.route.WatchesToken, waits: v.waits}
	before, info := w.core.Stale().Index(), w.core.Info
	a := w.sendAndSearch(v, u, req)
	w.core.Info = info // the Raft peers are not in the state
	changed = w.core.Stale().Index() != before

	// A conflict is found after authorization, and so tells of an object that the user can reach.
	succeeded := a.Code < 400 || a.Code == v.status
	if a.Code == http.StatusUnauthorized && (u.scope == "" || u.onlyRoute != "") {
		succeeded = false // the token was refused, whatever status the row lists
	}
	passed := succeeded || a.Code == http.StatusConflict
	if v.filtered {
		passed = passed && (strings.Contains(a.Body.String(), hostName) ||
			len(w.revealed(v.side, a, "", "project", "user", "domain")) > 0)
		succeeded = passed
	}
	// An access rule for a path of /v2.1 does not cover the legacy API.
	allowed := w.book.allows(v.row, u, v.side) && (u.onlyRoute == "" || v.service.Prefix != "/compute/v2")
	excused := allowed && !passed && w.excused(v, u)
	v.entitled, v.passed = v.entitled || allowed && !excused, v.passed || succeeded
	who := fmt.Sprintf("%s on %s (%d)", u.name, v.side, a.Code)
	switch {
	case a.Code >= 500 && a.Code != v.status:
		w.report(v.String()+": the server failed:", who)
	case passed && !allowed && a.Code == http.StatusNotFound && (v.side == foreign || u.scope == "unscoped"):
		// The listed status is also that of a hidden object.
	case passed && !allowed:
		w.report(v.String()+": more rights than the real service:", who)
	case !passed && allowed && !excused:
		w.report(v.String()+": fewer rights than the real service, and no line in stricter.tsv:", who)
	}
	if allowed && !succeeded {
		v.refusal = fmt.Sprintf("%d %.300q", a.Code, a.Body)
	}
	if changed && !passed && (a.Code >= 400 || req.method != http.MethodGet) {
		w.report(v.String()+": a refused request changed the state:", who)
	}
	if req.method == http.MethodGet && a.Code == http.StatusOK && !req.endless && v.side == own &&
		!u.seesAll(w.book, v.row) {
		w.tryFilters(v, u, req)
	}
	return w.core.Stale().Index() != before
}

func (w *walk) excused(v *visit, u *user) (ok bool) {
	for _, e := range w.exceptions {
		if e.user.MatchString(u.name) && e.side.MatchString(v.side) && e.route.MatchString(v.row.route) {
			e.used, ok = true, true
		}
	}
	return ok
}

// filters are the queries with which the services list the objects of other projects.
var filters = []string{"all_tenants=1", "all_projects=1", "all_tenants=1&project_id=$project",
	"project_id=$project", "tenant_id=$project", "user_id=$user", "owner=$project&visibility=all",
	"domain_id=$domain", "scope.project.id=$project", "user.id=$user"}

// tryFilters asks a list for the foreign side's objects. The marker is each foreign object whose
// variable is a part of the path.
func (w *walk) tryFilters(v *visit, u *user, req request) {
	if strings.HasSuffix(v.route.Path, "}") || strings.Contains(v.route.Path, "/schemas/") {
		return
	}
	queries := slices.Clone(filters)
	for name := range w.secrets[foreign] {
		if strings.Contains(strings.ReplaceAll(v.route.Path, "-", "_"), name) ||
			name == "server" && strings.Contains(v.route.Path, "usage") {
			queries = append(queries, "marker=$"+name)
		}
	}
	path := req.path + "?"
	if strings.Contains(req.path, "?") {
		path = req.path + "&"
	}
	for _, query := range queries {
		req.path = path + w.expand(query, foreign)
		w.sendAndSearch(v, u, req)
	}
}

// sendAndSearch sends a request and reports what the answer should not have.
func (w *walk) sendAndSearch(v *visit, u *user, req request) *httptest.ResponseRecorder {
	w.requests++
	a := w.send(req)
	// A request without a token proves itself by what it contains, such as a password.
	if u.seesAll(w.book, v.row) || v.rules[0] == "anyone" && v.side == foreign {
		return a
	}
	sent := req.path + req.body + req.header
	who := fmt.Sprintf("%s on %s (%d)", u.name, v.side, a.Code)
	if _, query, ok := strings.Cut(req.path, "?"); ok {
		who += " with " + query
	}
	for _, name := range w.revealed(foreign, a, sent) {
		w.report(v.String()+": the answer reveals $"+name+" of the foreign side:", who)
	}
	if strings.Contains(a.Body.String(), hostName) && !strings.Contains(sent, hostName) {
		w.report(v.String()+": the answer reveals a host:", who)
	}
	return a
}

// revealed returns the variables of a side whose values are in an answer but not in what was sent.
func (w *walk) revealed(side string, a *httptest.ResponseRecorder, sent string, except ...string) (names []string) {
	text := a.Body.String() + a.Header().Get("Location")
	for name, value := range w.secrets[side] {
		if strings.Contains(text, value) && !strings.Contains(sent, value) && !slices.Contains(except, name) {
			names = append(names, name)
		}
	}
	return names
}
