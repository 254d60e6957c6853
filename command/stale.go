package command

import (
	"net/http"
	"strings"
)

// staleTransport lets a server without a leader answer logins and reads of the native API.
type staleTransport struct{ http.RoundTripper }

// RoundTrip adds stale=true to those requests.
func (t staleTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	read := r.Method == http.MethodGet && strings.HasPrefix(r.URL.Path, "/v1/") && r.URL.Path != "/v1/event/stream"
	if read || strings.HasSuffix(r.URL.Path, "/auth/tokens") {
		r = r.Clone(r.Context())
		query := r.URL.Query()
		query.Set("stale", "true")
		r.URL.RawQuery = query.Encode()
	}
	return t.RoundTripper.RoundTrip(r)
}
