// Package api serves Keystone's Identity API v3. One file serves one resource.
package api

import (
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/connlimit"
	"github.com/kilonova-cloud/kilonova/server/identity"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Services returns the version list at /identity and the API at /identity/v3. core and auth may be
// nil if nothing but the routes and their rules are used.
func Services(core nomadlike.Core, auth *token.Authenticator, o identity.Options) []*httpapi.Service {
	v3 := newService("/identity/v3", withRequester(newHandlers(core, auth, o).routes()))
	v3.RejectToken = rejectSigned
	v3.CanonicalPath = func(path string) string { return strings.TrimSuffix(path, "/") } // as Keystone does
	return []*httpapi.Service{newService("/identity", []httpapi.Route{
		{Method: http.MethodGet, Path: "", Rule: httpapi.Anyone, Handler: versions},
		{Method: http.MethodGet, Path: "/", Rule: httpapi.Anyone, Handler: versions},
	}), v3}
}

// withRequester makes the routes check the caller's token again before they write, and counts their
// password checks for the caller. It marks all changes for the audit log.
func withRequester(routes []httpapi.Route) []httpapi.Route {
	for i, route := range routes {
		routes[i].Audited = route.Method != http.MethodGet && route.Method != http.MethodHead &&
			!strings.HasSuffix(route.Path, "tokens")
		routes[i].Handler = func(r *httpapi.Request) (any, error) {
			// An administrator's token without a scope is enough to give the role away in a trust.
			if t := r.Token; r.Route.Audited && t != nil && t.TrustID == "" && t.ApplicationCredID == "" {
				r.ByAdministrator = identity.IsAdministrator(r.Core.Stale(), t.UserID)
			}
			ctx, source := r.Context(), connlimit.Source(r.RemoteAddr).String()
			if r.Token != nil {
				ctx, source = identity.WithRecheck(ctx, r.Reauthenticate), string(r.Token.UserID)
			}
			r.Request = r.WithContext(identity.WithSource(ctx, source))
			return route.Handler(r)
		}
	}
	return routes
}

// newService returns a service with Keystone's conventions.
func newService(prefix string, routes []httpapi.Route) *httpapi.Service {
	return &httpapi.Service{Name: "identity", Prefix: prefix, Routes: routes, FollowsPolicy: true, HeadFromGet: true,
		Scopes: policy.DomainScope | policy.SystemScope, Errors: httpapi.TokenErrors{}, OpenPaths: true,
		Stale:   staleLogin,
		Refusal: "You are not authorized to perform the requested action: %s.", InvalidField: invalidField}
}

// invalidField returns Keystone's message for a field that violates a schema. Keystone's schemas
// are for the value of the body's only key, so the path leaves that key out.
func invalidField(path []string, reason string) string {
	if len(path) < 2 {
		return reason
	}
	return "Invalid input for field '" + strings.Join(path[1:], "/") + "': " + reason
}

// rejectSigned refuses tokens that were issued for a signed request, as Keystone does since July
// 2026. Otherwise a client that can sign requests could create passwords, keys and delegations that
// outlive the signing key. The same holds for a service that has received the token of a job.
func rejectSigned(t *httpapi.Token) error {
	if t.Confined {
		return httpapi.Forbidden("The token of a job cannot be used for the Identity API.")
	}
	if slices.Contains(t.Methods, "ec2credential") {
		return httpapi.Forbidden("EC2 credential tokens cannot be used for authorization.")
	}
	return nil
}

// service has the handlers of /identity/v3.
type service struct {
	identity *identity.Service
	auth     *token.Authenticator
	tokens   *token.Service
}

func newHandlers(core nomadlike.Core, auth *token.Authenticator, o identity.Options) *service {
	s := identity.New(core, o)
	return &service{s, auth, token.NewService(auth, s)}
}

// routes returns the routes of /identity/v3.
func (s *service) routes() []httpapi.Route {
	versions := []httpapi.Route{
		{Method: http.MethodGet, Path: "", Rule: httpapi.Anyone, Handler: version},
	}
	return slices.Concat(versions, s.domainRoutes(), s.configRoutes(), s.projectRoutes(), s.tagRoutes(), s.userRoutes(),
		s.groupRoutes(), s.tokenRoutes(), s.credentialRoutes(), s.ec2Routes(), s.appCredRoutes(), s.accessRuleRoutes(),
		s.trustRoutes(), s.roleRoutes(), s.impliedRoleRoutes(), s.grantRoutes(), s.assignmentRoutes(), s.regionRoutes(),
		s.serviceRoutes(), s.endpointRoutes(), s.endpointFilterRoutes(), s.policyRoutes(), s.limitRoutes(),
		s.registeredLimitRoutes())
}
