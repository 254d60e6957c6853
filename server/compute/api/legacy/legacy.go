package legacy

import (
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// Legacy returns the routes of the API before 2.1. They do the same as the given routes at 2.1, but
// have no microversions and ignore unknown keys in bodies.
func Legacy(routes []httpapi.Route) []httpapi.Route {
	var old []httpapi.Route
	for _, r := range withLegacyExtensions(routes) {
		if r.Min > 1 {
			continue
		}
		r.Min, r.Max = 0, 0
		r.Handler = atFirstVersion(r.Body, r.Handler)
		r.Body = nil
		old = append(old, r)
	}
	return old
}

// atFirstVersion returns a handler that validates the body and answers as at 2.1.
func atFirstVersion(body *schema.Schema, h httpapi.Handler) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		r.Version = 1
		if body != nil {
			if len(r.Body) == 0 {
				r.Body = []byte("null")
			}
			text, err := body.DropUnknown(r.Body, r.Version)
			if err != nil {
				return nil, err
			}
			r.Body = text
		}
		return h(r)
	}
}
