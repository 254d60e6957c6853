package config

import (
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/connlimit"
)

// API is the api block within server: limits of the HTTP port. See [Securing the API](api-security.md).
type API struct {
	// Connections to this server's HTTP port. The server lowers it to a third of its limit of open
	// files. At the limit, a new connection replaces an idle one.
	MaxConnections int `hcl:"max_connections,optional" default:"10000" min:"1"`
	// The same for one IPv4 address or IPv6 /64, other than `trusted_proxies`.
	MaxConnectionsPerAddress int `hcl:"max_connections_per_address,optional" default:"256" min:"1"`
	// Requests of one user that this server works on at the same time, including streams and blocking
	// queries. Further ones get 429.
	MaxRequestsPerUser int `hcl:"max_requests_per_user,optional" default:"256" min:"1"`
	// Requests per minute that each user may send to this server, by method, such as
	// `{ GET = 600, POST = 60 }`. Further ones get 429. See [rate limits](api-security.md#rate-limits).
	RateLimits map[string]int `hcl:"rate_limits,optional" unset:"no limits" reload:"true"`
	// Origins whose pages may [call the APIs](api-security.md#pages-of-other-origins) with a token, such
	// as `["https://portal.example.org"]`.
	AllowedOrigins []string `hcl:"allowed_origins,optional"`
	// Accept and send [XML](api.md#xml) on `/compute/v2`.
	XML bool `hcl:"xml,optional"`
	// Addresses or networks of load balancers and console proxies, such as `["10.0.0.0/29"]`. The
	// server believes their `X-Forwarded-For`, `X-Forwarded-Proto` and `X-Forwarded-Host`.
	TrustedProxies []string `hcl:"trusted_proxies,optional"`
}

// webOrigin matches an origin as browsers send it. There is no wildcard, because a browser on a server's
// machine reaches the routes that need no token there.
var webOrigin = regexp.MustCompile(`^https?://([A-Za-z0-9._-]+|\[[0-9a-f:]+])(:[0-9]+)?$`)

func (r *resolver) api() {
	for _, text := range r.config.Server.API.AllowedOrigins {
		if !webOrigin.MatchString(text) {
			r.errorf("server.api.allowed_origins", `invalid origin %q (want, for example, "https://portal.example.org")`,
				text)
		}
	}
	limits := r.config.Server.API.RateLimits
	for _, method := range slices.Sorted(maps.Keys(limits)) {
		if !slices.Contains(httpapi.RateMethods, method) || limits[method] < 1 {
			r.errorf("server.api.rate_limits", "invalid limit %s = %d (want at least 1 for one of %s)", method,
				limits[method], strings.Join(httpapi.RateMethods, ", "))
		}
	}
	for _, text := range r.config.Server.API.TrustedProxies {
		if !parseNetwork(text).IsValid() {
			r.errorf("server.api.trusted_proxies", `invalid address %q (want, for example, "10.0.0.1" or "10.0.0.0/29")`,
				text)
		}
	}
}

// Connections returns MaxConnections, lowered to what the limit of open files allows.
func (a *API) Connections() int { return min(a.MaxConnections, connlimit.MaxTotal()) }

// Proxies returns TrustedProxies as networks.
func (a *API) Proxies() (networks []netip.Prefix) {
	for _, text := range a.TrustedProxies {
		networks = append(networks, parseNetwork(text))
	}
	return networks
}

// parseNetwork parses a network or a single address. The result is invalid for other text.
func parseNetwork(text string) netip.Prefix {
	if a, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(a, a.BitLen())
	}
	p, _ := netip.ParsePrefix(text)
	return p
}
