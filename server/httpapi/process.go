package httpapi

import (
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// process handles an authenticated request: version, content type, project in the path, body,
// schema and policy rule, then the handler.
func (c *call) process(m *methodRoutes) error {
	req := c.newRequest()
	if !c.negotiate(req) {
		return nil
	}
	if err := c.contentType(m); err != nil {
		return err
	}
	if err := c.pathVars(req); err != nil {
		return err
	}
	value, err := c.readBody(m, req)
	if err == nil && !m.raw && c.hasBody() && (c.token != nil || c.r.Method == http.MethodPost) {
		err = req.Reauthenticate()
	}
	if err != nil {
		return err
	}
	if req.Route, err = c.chooseRoute(m, req, value); err != nil {
		return err
	}
	if err := c.validate(req, value); err != nil {
		return err
	}
	return c.run(req)
}

func (c *call) newRequest() *Request {
	c.request = &Request{Request: c.r, Writer: c.w, Core: c.h.core, Token: c.token, RequestID: c.id,
		Service: c.service, rootURL: c.rootURL(), maxLimit: c.h.opts.MaxLimit, CutOff: c.cutOff, call: c}
	return c.request
}

// run checks the rule of the request's route, calls its handler, and writes the answer.
func (c *call) run(req *Request) error {
	if err := c.authorize(req); err != nil {
		return err
	}
	if c.r.Method == http.MethodPost && req.Route.Action == "" && c.isAudited() {
		c.w.head = &c.head
	}
	answer, err := c.handle(req)
	if err != nil {
		return err
	}
	if !req.Caller.Checked() {
		return structs.Errorf(structs.KindInternal, "the handler did not authorize %s", req.Route.Rule.Name())
	}
	return c.answer(req.Route, answer)
}

// validate checks the query and the body against the route's schemas.
func (c *call) validate(req *Request, value any) error {
	route := req.Route
	if route.Query != nil {
		q, err := route.Query.ValidateQuery(req.all(), req.Version)
		if err != nil {
			return err
		}
		req.query = q
	}
	if route.Body == nil {
		return nil
	}
	text := req.Body
	if len(text) == 0 {
		text = []byte("null")
	}
	return route.Body.ValidateValue(value, text, req.Version, c.service.InvalidField)
}

// authorize sets the request's caller and checks the route's rule, unless the handler has to do it.
func (c *call) authorize(req *Request) error {
	rule := req.Route.Rule
	req.Caller = c.token.Caller(c.policy)
	req.Caller.RequestID, req.Caller.Refusal = c.id, c.service.Refusal
	req.Caller.Token = policy.NewSecret(c.r.Header.Get("X-Auth-Token"))
	req.Caller.WrongScope = !c.service.Scopes.Accepts(&req.Caller)
	req.Caller.Refused = &c.refused
	switch {
	case rule == Anyone:
		return nil
	case rule.ForTarget():
		req.Caller = req.Caller.Require(rule)
		return nil
	}
	return req.Authorize(rule, req.Caller.Own())
}

// negotiate determines the microversion and sets the response's version headers. If it refuses the
// version, it writes the response and returns false.
func (c *call) negotiate(req *Request) bool {
	v := c.service.Versioning
	if v == nil {
		return true
	}
	version, refused := v.negotiate(c.r.Header)
	if refused != nil {
		if refused.echo != "" {
			v.setHeaders(c.w.Header(), refused.echo)
		}
		f := &Fault{Status: refused.status, Kind: structs.KindInvalid, Message: refused.message, RequestID: c.id}
		if refused.status == http.StatusNotAcceptable {
			f.Versions = v
		}
		c.wrote(writeFault(c.w, c.service.Errors, f))
		return false
	}
	req.Version, c.version = version, version
	v.setHeaders(c.w.Header(), v.Text(version))
	return true
}

// contentType returns an error if the request declares a body that is not JSON.
func (c *call) contentType(m *methodRoutes) error {
	declared := c.r.Header.Get("Content-Type")
	if declared == "" || m.raw || !c.service.StrictContentType && c.r.ContentLength == 0 {
		return nil
	}
	t, _, err := mime.ParseMediaType(declared)
	if err == nil {
		switch {
		case t == "application/json" || t == "text/plain":
			return nil
		case strings.HasPrefix(t, "application/") && strings.HasSuffix(t, "+json"):
			return nil
		case strings.HasPrefix(t, "application/") && strings.HasSuffix(t, "-json-patch"): // patches of images
			return nil
		}
	}
	return Statusf(http.StatusUnsupportedMediaType, "Unsupported Content-Type")
}

// pathVars decodes the path's variables. A project id in the path has to be the token's.
func (c *call) pathVars(req *Request) error {
	req.Vars = c.vars
	for k, v := range c.vars {
		if strings.Contains(v, "%") {
			d, err := url.PathUnescape(v)
			if err != nil {
				return errNoRoute
			}
			c.vars[k] = d
		}
	}
	req.BaseURL = req.rootURL + c.service.Prefix
	if !c.service.ProjectInPath {
		return nil
	}
	if p, ok := c.vars[projectVar]; ok && segment(c.r.URL.EscapedPath(), len(c.service.Prefix)) == p {
		if c.token != nil && p != string(c.token.ProjectID) {
			return BadRequest("Malformed request URL: URL's project_id '%s' doesn't match Context's project_id '%s'", p,
				c.token.ProjectID)
		}
		req.projectIn = true
		req.BaseURL += "/" + p
	}
	return nil
}

func withBody(method string) bool {
	return method == http.MethodPost || method == http.MethodPut || method == http.MethodPatch
}

// readBody reads and decodes the body. The value is nil if there is no body or the method takes
// none.
func (c *call) readBody(m *methodRoutes, req *Request) (any, error) {
	if m.raw || c.r.Body == nil {
		return nil, nil
	}
	if !withBody(c.r.Method) && !m.body {
		return nil, c.discardBody()
	}
	limit := c.service.maxBody()
	body, err := readAll(http.MaxBytesReader(c.w.ResponseWriter, c.r.Body, limit), c.r.ContentLength)
	if err != nil {
		return nil, c.bodyError(err)
	}
	c.endBody()
	if len(body) == 0 {
		return nil, nil
	}
	value, text, err := schema.Decode(body)
	req.Body = text
	return value, err
}

func readAll(r io.Reader, size int64) ([]byte, error) {
	if size <= 0 {
		return io.ReadAll(r)
	}
	b := make([]byte, size)
	_, err := io.ReadFull(r, b)
	return b, err
}

// chooseRoute returns the route for the body's action, if the path takes actions, and for the
// microversion.
func (c *call) chooseRoute(m *methodRoutes, req *Request, value any) (*Route, error) {
	list := m.byAction[""]
	if c.endpoint.action && c.r.Method == http.MethodPost {
		obj, ok := value.(map[string]any)
		if !ok || len(obj) != 1 {
			return nil, schema.ErrMalformed
		}
		for key := range obj {
			if list, ok = m.byAction[key]; !ok {
				return nil, BadRequest("There is no such action: %s", key)
			}
		}
	}
	route := routeAt(list, req.Version)
	if route == nil {
		return nil, errNoRoute
	}
	return route, nil
}

// answer writes the value that a handler returned.
func (c *call) answer(route *Route, v any) error {
	status := route.Status
	if status == 0 {
		status = http.StatusOK
	}
	if v == any(Written) {
		return nil
	}
	send := c.send
	if d, ok := v.(Document); ok {
		c.w.Header().Set("Content-Type", d.Type)
		return send(status, d.Body)
	}
	if r, ok := v.(Reply); ok {
		v = r.Body
		if r.Gzip {
			send = c.sendCompressed
		}
		if r.Status != 0 {
			status = r.Status
		}
	}
	if v == nil || status == http.StatusNoContent || c.r.Method == http.MethodHead {
		writeEmpty(c.w, status)
		return nil
	}
	return withJSON(v, func(body []byte) error { return send(status, body) })
}

// unknownPath answers a request that matches no route: with 405 if the path has routes for other
// methods, else with 404. Paths outside all services, and services with HideMethods, always answer
// 404 in the format of the router that Nova uses.
func (c *call) unknownPath() {
	if c.service != nil && !c.service.HideMethods {
		if c.endpoint != nil {
			c.wrongMethod()
			return
		}
		c.fault(errNoRoute)
		return
	}
	const text = "The resource could not be found."
	if strings.Contains(c.r.Header.Get("Accept"), "json") {
		c.w.Header().Set("Content-Type", "application/json")
		c.wrote(encodeJSON(c.w, http.StatusNotFound, map[string]string{
			"message": text + "<br /><br />\n\n\n", "code": "404 Not Found", "title": "Not Found"}))
		return
	}
	c.w.Header().Set("Content-Type", "text/plain; charset=UTF-8")
	c.wrote(writeBody(c.w, http.StatusNotFound, []byte("404 Not Found\n\n"+text+"\n\n   ")))
}

func (c *call) wrongMethod() {
	var allowed []string
	for m := range c.endpoint.methods {
		allowed = append(allowed, m)
	}
	slices.Sort(allowed)
	c.route = c.endpoint.template
	list := strings.Join(allowed, ", ")
	c.w.Header().Set("Allow", list)
	c.fault(Statusf(http.StatusMethodNotAllowed, "%s", fmt.Sprintf("The method %s is not allowed for this "+
		"resource; these are: %s.", knownMethod(c.r.Method), list)))
}
