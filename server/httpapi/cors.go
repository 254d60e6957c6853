package httpapi

import (
	"net/http"
	"slices"

	"github.com/rs/cors"
)

// Headers of the APIs that browsers do not pass between origins by default.
var (
	corsBothWays = []string{"X-Auth-Token", "X-Subject-Token", "X-Service-Token", "Openstack-Auth-Receipt",
		"X-Openstack-Request-Id", standardVersionHeader, "X-OpenStack-Nova-API-Version", "Content-MD5"}
	corsRequest = []string{"Content-Type", "Accept", "Accept-Language", "Range", "If-Match", "X-Openstack-Image-Size",
		"X-Openstack-Append", "X-Image-Meta-Store", "OpenStack-Identity-Access-Rules", "X-Kilonova-Passphrase"}
	corsResponse = []string{"X-Compute-Request-Id", "Location", "Retry-After", "ETag", "Content-Range",
		"WWW-Authenticate", "OpenStack-image-import-methods", "OpenStack-image-store-ids", "X-Kilonova-Index"}
)

// AllowOrigins lets pages of the origins call next, and answers their preflight requests without a token. It never
// allows credentials: a page has to send a token, and the browser's cookies are of no use to it.
func AllowOrigins(origins []string, next http.Handler) http.Handler {
	if len(origins) == 0 { // package cors would allow all
		return next
	}
	return cors.New(cors.Options{AllowedOrigins: origins, AllowedMethods: methods, MaxAge: 3600,
		AllowedHeaders: slices.Concat(corsBothWays, corsRequest),
		ExposedHeaders: slices.Concat(corsBothWays, corsResponse)}).Handler(next)
}
