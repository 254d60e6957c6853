package cloud

import (
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/plugins/redirect"
)

// httpClient returns a client that moves on to the next of servers, which may be nil.
func (l *Login) httpClient(servers *api.Servers) http.Client {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment}
	if usual, ok := http.DefaultTransport.(*http.Transport); ok { // a program may have replaced it
		transport = usual.Clone()
	}
	transport.TLSClientConfig = l.tls
	client := http.Client{Transport: transport, CheckRedirect: redirect.Check}
	if l.options.WrapTransport != nil {
		client.Transport = l.options.WrapTransport(client.Transport)
	}
	if servers != nil {
		client.Transport = servers.Transport(client.Transport)
	}
	return client
}

// sdkTransport does for gophercloud what api.Client does by itself.
type sdkTransport struct {
	next  http.RoundTripper
	stale bool
}

// RoundTrip waits and repeats a request that a rate limit has refused, and marks a stale login.
func (t sdkTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.stale && strings.HasSuffix(r.URL.Path, "/auth/tokens") {
		r = r.Clone(r.Context())
		query := r.URL.Query()
		query.Set("stale", "true")
		r.URL.RawQuery = query.Encode()
	}
	return api.Retry(r, t.next.RoundTrip)
}

// CloseIdleConnections lets http.Client reach the transport below.
func (t sdkTransport) CloseIdleConnections() {
	if next, ok := t.next.(interface{ CloseIdleConnections() }); ok {
		next.CloseIdleConnections()
	}
}
