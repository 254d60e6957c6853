package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/connlimit"
	"github.com/kilonova-cloud/kilonova/server/ui"
)

// httpServer serves the agent's HTTP port.
type httpServer struct {
	listener *connlimit.Listener
	refused  atomic.Int64 // connections
	srv      *http.Server
	errs     chan error
	cancel   context.CancelFunc         // ends every request's context
	tls      atomic.Pointer[tls.Config] // for new connections; nil without TLS

	rates     httpapi.RateLimiter
	dashboard *ui.Handler // nil if it is disabled

	mu    sync.Mutex
	fresh map[net.Conn]struct{} // accepted connections without a request
}

func (h *httpServer) failed() <-chan error {
	if h == nil {
		return nil
	}
	return h.errs
}

// maxHeader limits the request line and the headers together, in bytes.
const maxHeader = 32 << 10

// serve starts to serve the connections of l.
func (h *httpServer) serve(l net.Listener, handler http.Handler, logger hclog.Logger) {
	// There is no write timeout, because uploads and event streams have no time limit. Headers and
	// idle connections have one.
	base, cancel := context.WithCancel(context.Background())
	h.cancel, h.fresh = cancel, map[net.Conn]struct{}{}
	h.srv = &http.Server{Handler: withBodyDeadline(handler), ConnState: h.track, ConnContext: connlimit.WithConn,
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: maxHeader,
		DisableGeneralOptionsHandler: true, // it would read a body without a deadline
		ErrorLog:                     logger.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
		BaseContext:                  func(net.Listener) context.Context { return base }}
	go func() {
		if err := h.srv.Serve(l); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			h.errs <- err
		}
	}()
}

// withBodyDeadline limits the time for a body that no handler reads, because net/http waits for it.
// Handlers that read one set their own deadlines.
func withBodyDeadline(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Body != http.NoBody {
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(30 * time.Second))
		}
		next.ServeHTTP(w, r)
	})
}

func (h *httpServer) track(c net.Conn, state http.ConnState) {
	h.listener.Track(c, state)
	h.mu.Lock()
	defer h.mu.Unlock()
	if state == http.StateNew {
		h.fresh[c] = struct{}{}
	} else {
		delete(h.fresh, c)
	}
}

const (
	// freshGrace is the time for the first request of a new connection, TLS handshake included,
	// when close begins.
	freshGrace = 200 * time.Millisecond
	// streamGrace is the time for ordinary requests. After it, close cancels the contexts of all
	// requests, because streams do not end by themselves.
	streamGrace = 500 * time.Millisecond
	// lastGrace is the time after which close cuts off all remaining requests.
	lastGrace = 3 * time.Second
)

// awaitFresh gives new connections time to send their request: once Shutdown begins, net/http
// answers no request that it has not read.
func (h *httpServer) awaitFresh() {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(freshGrace); time.Now().Before(end); <-tick.C {
		h.mu.Lock()
		n := len(h.fresh)
		h.mu.Unlock()
		if n == 0 {
			return
		}
	}
}

// closeFresh closes connections without a request. Clients open some in advance, and Shutdown
// treats them as idle only after 5 seconds.
func (h *httpServer) closeFresh() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for c := range h.fresh {
		_ = c.Close()
	}
}

// close accepts no further connections and waits for running requests. It returns an error if it
// had to cut some off.
func (h *httpServer) close() error {
	if h.srv == nil {
		return h.listener.Close()
	}
	defer h.cancel()
	defer time.AfterFunc(streamGrace, h.cancel).Stop()
	_ = h.listener.Close()
	h.srv.SetKeepAlivesEnabled(false) // also closes idle connections
	h.awaitFresh()
	ctx, cancel := context.WithTimeout(context.Background(), lastGrace)
	defer cancel()
	h.srv.RegisterOnShutdown(h.closeFresh)
	if err := h.srv.Shutdown(ctx); errors.Is(err, context.DeadlineExceeded) {
		_ = h.srv.Close()
		return fmt.Errorf("requests still running after %s: %w", lastGrace, err)
	}
	return nil
}
