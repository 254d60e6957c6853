package httpapi

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/server/httpapi/audit"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Authenticator verifies tokens. It is called for every request, so an implementation that asks
// another server has to cache the answers.
type Authenticator interface {
	// Verify returns the token's user, roles and scope. An error of KindUnavailable means that
	// tokens cannot be verified now and is answered with 503. Any other error is answered with 401,
	// without its text.
	Verify(token string) (*Token, error)
}

// Metrics is told of every response. route is the path template of a route or one of a few
// constants, so that the number of label values is bounded. Package server/httpapi/metrics
// implements it for Prometheus.
type Metrics interface {
	Observe(service, route, method string, status int, took time.Duration)
}

// Options configure a handler. With the zero value only routes that need no token are served.
type Options struct {
	Logger  hclog.Logger  // nil: no log
	Auth    Authenticator // nil: every token is refused
	Metrics Metrics       // nil: none
	// Policy has the rules in force for services that follow the policy file; nil: the defaults.
	Policy *policy.Live
	// AuthURL is sent to clients without a valid token, as the place to get one; "" is the Identity
	// service of this agent.
	AuthURL string
	// PublicURL is the beginning of links, such as "https://cloud.example.org"; "" uses the scheme
	// and host of each request.
	PublicURL string
	// TrustForwarded uses X-Forwarded-Proto and X-Forwarded-Host if PublicURL is "". Set it only
	// together with BehindProxies.
	TrustForwarded bool
	// MaxLimit is the default and the largest page size; 0 is 1000 ([api]max_limit).
	MaxLimit int
	// BodyTimeout bounds how long a client may take to send a JSON body, and to read each part of a
	// response; 0 is 30 seconds.
	BodyTimeout time.Duration
	// MaxPerUser is how many requests of one user are served at the same time; 0 is any number.
	MaxPerUser int
	// MaxRequests is how many requests the server can serve at the same time, of which no domain gets
	// all; 0 is any number.
	MaxRequests int
	// Rates limits the requests of each user by method; nil: no limits.
	Rates *RateLimiter
	// Audit receives refusals, and changes by administrators; nil: none. It must not block.
	Audit func(*audit.Record)
	// Forward lets other regions answer requests; nil: none.
	Forward Forwarder
}
