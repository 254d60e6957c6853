package console

import (
	"errors"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
)

// Proxy returns a handler that passes the requests below /console to one of the servers, and
// refuses all others. It needs no credentials, because the servers check tokens and origins.
func Proxy(servers []*url.URL, transport http.RoundTripper, logger hclog.Logger) http.Handler {
	proxy := &httputil.ReverseProxy{
		// The request keeps its Host, which the server compares with Origin.
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetXForwarded() },
		Transport: &failover{servers: servers, transport: transport, logger: logger},
		ErrorLog:  logger.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
		ModifyResponse: func(response *http.Response) error {
			if response.StatusCode == http.StatusForbidden { // see refuseWebSocket
				response.Header.Set("Connection", "close")
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			http.Error(w, "No server can be reached.", http.StatusBadGateway)
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p := r.URL.Path
		if r.Method != http.MethodGet && r.Method != http.MethodHead || r.ContentLength != 0 ||
			!strings.HasPrefix(p, prefix) && p != websockify || path.Clean(p) != p {
			http.NotFound(w, r)
			return
		}
		proxy.ServeHTTP(w, r)
	})
}

// failover sends a request without a body to the server that answered last, then to the others.
type failover struct {
	servers   []*url.URL
	transport http.RoundTripper
	logger    hclog.Logger
	current   atomic.Int64
}

func (f *failover) RoundTrip(r *http.Request) (*http.Response, error) {
	first := int(f.current.Load())
	for i := range f.servers {
		n := (first + i) % len(f.servers)
		attempt := r.Clone(r.Context())
		attempt.URL.Scheme, attempt.URL.Host = f.servers[n].Scheme, f.servers[n].Host
		response, err := f.transport.RoundTrip(attempt)
		switch {
		case err != nil && r.Context().Err() != nil:
			return nil, err
		case err != nil:
			f.logger.Warn("server not reached", "server", f.servers[n].Host, "error", err)
		case response.StatusCode == http.StatusServiceUnavailable && i < len(f.servers)-1:
			_ = response.Body.Close() // this server may be cut off from the leader or the host
		default:
			f.current.Store(int64(n))
			return response, nil
		}
	}
	return nil, errors.New("no server can be reached")
}
