// Package httpapi has what all HTTP services share: routing, authentication, microversions, policy
// rules, schema validation, paging and request ids. A service is a table of routes with its own
// error format and version headers; this package knows no service by name. One wrapper handles
// every request in Nova's order: token, microversion, content type, project in the path, JSON body,
// schema, policy rule, handler.
package httpapi

import (
	"net/http"
	"net/url"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Service is a service under a prefix of the agent's port.
type Service struct {
	Name   string // in logs and metrics: compute, identity, image, placement, native
	Type   string // service type in access rules of application credentials; "" is Name
	Prefix string // of all routes: "/compute/v2.1"
	Routes []Route
	// Versioning is nil for a service without microversions.
	Versioning *Versioning
	// ProjectInPath also serves every route below Prefix/{project_id}. The id has to be the
	// token's.
	ProjectInPath bool
	// CanonicalPath, if set, maps the escaped path of a request to the spelling that the routes
	// have.
	CanonicalPath func(path string) string
	// HeadFromGet answers HEAD on every GET route that has no HEAD route beside it.
	HeadFromGet bool
	// MaxBody is the largest JSON body in bytes; 0 is 114688, as in Nova. Raw routes have no limit.
	MaxBody int64
	// StrictContentType refuses an unsupported Content-Type even if the request has no body.
	StrictContentType bool
	// RequestIDHeader is a second response header with the request id, or "".
	RequestIDHeader string

	// Signed is set for a service without Prefix, whose requests are recognized by their signature.
	Signed Signed
	// Authenticate returns the token that a request is made with, for a service whose clients sign
	// requests. nil verifies X-Auth-Token. Errors are handled as those of an Authenticator.
	Authenticate func(*http.Request) (*Token, error)
	// Stale, if set, selects the requests that a server answers even while it is cut off from the
	// leader. It then checks their credentials with its own state, which may be old.
	Stale func(*http.Request) bool
	// RejectToken, if set, can refuse an otherwise valid token.
	RejectToken func(*Token) error
	// Scopes are the scopes of tokens that the service accepts, besides unscoped tokens and tokens
	// for a project. Every rule refuses other tokens: the administrator of a domain is not an
	// administrator of the cloud.
	Scopes policy.Scope
	// FollowsPolicy lets a policy file override the service's rules. Without it all rules have to
	// be made by policy.Fixed.
	FollowsPolicy bool

	Errors Errors
	// Unauthorized is the format of the 401 for a missing or invalid token; nil is TokenErrors.
	Unauthorized Errors
	// Refusal is the message if a rule refuses the caller, with %s for the rule's name; "" is
	// Nova's.
	Refusal string
	// InvalidField returns the message for a field that violates a schema; nil is Nova's. The path
	// leads to the field, and reason says what is wrong with its value.
	InvalidField func(path []string, reason string) string
	// OpenPaths answers unknown paths and methods without asking for a token first.
	OpenPaths bool
	// HideMethods answers a wrong method with the 404 of an unknown path instead of a 405.
	HideMethods bool
}

// Route is an entry of a service's route table. The agent refuses to start if a route has no rule.
type Route struct {
	Method string
	Path   string // a gorilla/mux pattern below the prefix: "/servers/{id}"
	// Action is, for POST .../action, the only key of the body. It selects the route. In a Signed
	// service it alone does, and Method is GET for routes that change nothing.
	Action   string
	Min, Max Microversion // outside them the route answers 404
	// Rule is checked before the handler is called, with a target that belongs to the caller. If
	// Rule.ForTarget, the handler has to call Authorize with the rule before anything that the
	// caller could observe; the response of a handler that does not is withheld.
	Rule   *policy.Rule
	Query  *schema.Schema // nil: query parameters are not checked
	Body   *schema.Schema // nil: the route takes no JSON body
	Status int            // of success; 0 is 200
	// Handler answers the request.
	Handler Handler
	// Doc describes the route in an OpenAPI document. Each route of /v1 has one.
	Doc *Doc
	// Raw routes (uploads, downloads, streams) read r.Request.Body and may write to r.Writer. Their
	// handlers return Written if they did.
	Raw bool
	// Audited puts the requests of all users into the audit log, unless they fail without effect.
	Audited bool
	// WatchesToken is set for a Raw route whose handler ends by itself when its token does. For
	// other Raw routes, reads and writes fail as soon as the token is revoked.
	WatchesToken bool
	// IgnoreAccessRules lets a token use the route even if its access rules do not list it.
	IgnoreAccessRules bool
	// Unlimited exempts the route from rate limits. It is for requests that end access.
	Unlimited bool
}

// Handler answers a request. The value is encoded as JSON; nil gives an empty body. An error is
// written in the service's format with the status of its kind.
type Handler func(r *Request) (any, error)

// Written is returned by handlers that have written the response themselves.
var Written = &struct{ written bool }{true}

// Request is a request that was authenticated, validated and authorized.
type Request struct {
	*http.Request
	Writer    http.ResponseWriter // set headers before returning; only Raw handlers may write to it
	Core      nomadlike.Core
	Token     *Token        // nil only if the route needs no token
	Caller    policy.Caller // the token's user with the policy rules in force; pass it to logic
	Version   Microversion  // 0 in a service without microversions
	CutOff    bool          // the server may have missed changes of credentials; see Service.Stale
	Vars      map[string]string
	Body      []byte // the JSON body, which matches the schema; for an action the whole body
	RequestID string // req-<uuid>
	// BaseURL begins links: scheme://host/prefix as the client reached it, with the project id if
	// the request's path has one.
	BaseURL string
	Route   *Route
	Service *Service
	Opened  any // in a Signed service, the Value of Opened
	// Account may be set by a handler that checks credentials, for the audit log: the user they name.
	Account structs.UserID
	// ByAdministrator may be set, for the audit log, if the user is an administrator of the cloud with
	// a token that does not show it.
	ByAdministrator bool

	call      *call
	query     url.Values // returned by Query
	raw       rawQuery   // the query before validation
	rootURL   string     // scheme://host
	projectIn bool       // the path has the project id
	maxLimit  int
}

// Token is a verified token.
type Token = policy.Token
