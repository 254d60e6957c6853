package httpapi

import (
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Signed is a service whose requests name an action and carry a signature, at any path.
type Signed interface {
	// Claims reports whether a request is for the service. It must not read the body.
	Claims(*http.Request) bool
	// Open finds the action of a request that the service has claimed. It may read the body.
	Open(*http.Request) (Opened, error)
}

// Opened is a request whose action is known.
type Opened struct {
	Action string
	Path   string // for the audit log, if that of the URL does not name the resource
	// Verify returns the rights of the request's key. It is called again while a transfer lasts. If it is nil,
	// the request is anonymous, and the route's rule decides about a caller without a token.
	Verify func() (*Token, error)
	Value  any // for the handler
	// Header is added to the answer, also if Open or Verify fails.
	Header http.Header
}

type signedService struct {
	*Service
	routes map[string]*Route
}

func (h *handler) addSigned(s *Service) error {
	routes := map[string]*Route{}
	for i := range s.Routes {
		r := &s.Routes[i]
		if err := r.check(s); err != nil {
			return err
		}
		if routes[r.Action] != nil {
			return fmt.Errorf("httpapi: service %s: duplicate action %s", s.Name, r.Action)
		}
		routes[r.Action] = r
	}
	h.signed = append(h.signed, signedService{s, routes})
	return nil
}

func (h *handler) signedOf(r *http.Request) signedService {
	for _, s := range h.signed {
		if s.Signed.Claims(r) {
			return s
		}
	}
	return signedService{}
}

// SignedFirst returns a handler that gives api the requests that one of the services claims, and others all
// other requests. Then no path of others hides a bucket.
func SignedFirst(services []*Service, api, others http.Handler) http.Handler {
	services = slices.DeleteFunc(slices.Clone(services), func(s *Service) bool { return s.Signed == nil })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if slices.ContainsFunc(services, func(s *Service) bool { return s.Signed.Claims(r) }) {
			api.ServeHTTP(w, r)
		} else {
			others.ServeHTTP(w, r)
		}
	})
}

func (c *call) serveSigned(routes map[string]*Route) (err error) {
	c.opened, err = c.service.Signed.Open(c.r)
	maps.Copy(c.w.Header(), c.opened.Header)
	if err != nil {
		return err
	}
	route := routes[c.opened.Action]
	if route == nil {
		return structs.Errorf(structs.KindInternal, "no route for the action %q", c.opened.Action)
	}
	if c.route = route.Action; !route.Raw {
		c.endBody()
	}
	if c.opened.Verify != nil {
		if err := c.syncIdentities(); err != nil {
			return err
		}
		if c.token, err = c.opened.Verify(); err != nil {
			return err
		}
		if c.token.AccessRules != nil {
			c.refused.Store(ruleAccessRules)
			return Forbidden("The key belongs to an application credential with access rules, which name no actions.")
		}
	}
	if c.service.FollowsPolicy {
		c.policy = c.h.opts.Policy.Set()
	}
	req := c.newRequest()
	req.Route, req.Opened, req.BaseURL = route, c.opened.Value, req.rootURL
	return c.counted(route.Method, route.Unlimited, func() error { return c.run(req) })
}
