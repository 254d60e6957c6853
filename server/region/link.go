// Package region carries HTTP requests between the regions of a federation, and decides which of them another
// region answers.
package region

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/identity/token"
)

// Link is both ends of the method Region.HTTP, whose calls have one HTTP request each. Safe for concurrent use.
type Link struct {
	core    nomadlike.Core
	regions *federation.Federation
	logger  hclog.Logger

	// Compute answers the calls about instances. It must be set before Serve.
	Compute compute.LocalPeer

	api   http.Handler
	ready chan struct{} // closed when api is set
}

// NewLink registers the method, which waits for Serve.
func NewLink(core nomadlike.Core, f *federation.Federation, logger hclog.Logger) *Link {
	l := &Link{core: core, regions: f, logger: logger, ready: make(chan struct{})}
	f.HandleConn("Region.HTTP", l.serveConn)
	l.handleInstances()
	return l
}

// Serve lets api answer the requests of other regions.
func (l *Link) Serve(api http.Handler) {
	l.api = api
	close(l.ready)
}

// lifetimeHeader carries token.Lifetime, with which the dashboard logs in. Clients cannot set it.
const lifetimeHeader = "X-Kilonova-Token-Lifetime"

// forwarded reports whether another region has sent the request of a context. It is never sent on.
func forwarded(ctx context.Context) bool { return rpc.CallerRegion(ctx) != "" }

func (l *Link) serveConn(ctx context.Context, conn net.Conn) {
	select {
	case <-l.ready:
	case <-ctx.Done():
		return
	}
	one := &oneConn{next: make(chan net.Conn, 1), addr: conn.LocalAddr()}
	one.next <- closingConn{conn, sync.OnceFunc(func() { close(one.next) })}
	server := http.Server{Handler: http.HandlerFunc(l.answer), ReadHeaderTimeout: time.Minute,
		BaseContext: func(net.Listener) context.Context { return ctx }, ErrorLog: l.logger.StandardLogger(nil)}
	_ = server.Serve(one) // until the connection is closed
	// The caller sends the whole body before it reads an answer, even a refusal.
	_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
	_, _ = io.Copy(io.Discard, conn)
}

// answer serves a request as if its client had sent it to this region's URL through a proxy.
func (l *Link) answer(w http.ResponseWriter, r *http.Request) {
	r.RemoteAddr = net.JoinHostPort(r.Header.Get("X-Forwarded-For"), "0")
	r.Header.Del("X-Forwarded-Host")
	r.Header.Del("X-Forwarded-Proto")
	l.asOwn(r)
	if life, err := time.ParseDuration(r.Header.Get(lifetimeHeader)); err == nil {
		r = r.WithContext(token.WithLifetime(r.Context(), life))
	}
	l.api.ServeHTTP(w, r)
}

func (l *Link) asOwn(r *http.Request) {
	if own := regions.Get(l.core.Stale(), l.regions.Own()); own != nil {
		u, _ := url.Parse(own.URL) // it was checked
		if r.Host = u.Host; u.Scheme == "https" {
			r.TLS = &tls.ConnectionState{}
		}
	}
}

// oneConn is a listener that has one connection, and ends with it.
type oneConn struct {
	next chan net.Conn
	addr net.Addr
}

func (o *oneConn) Accept() (net.Conn, error) {
	if conn, ok := <-o.next; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (o *oneConn) Close() error { return nil }

func (o *oneConn) Addr() net.Addr { return o.addr }

type closingConn struct {
	net.Conn
	closed func()
}

func (c closingConn) Close() error {
	defer c.closed()
	return c.Conn.Close()
}

// Send sends a request to a region, once. Its URL needs a path only, and its RemoteAddr is audited there. The
// caller must close the body of the answer. An error is a *federation.DownError if nothing was sent.
func (l *Link) Send(region string, r *http.Request) (*http.Response, error) {
	server, err := l.regions.Reach(r.Context(), region)
	if err != nil {
		return nil, err
	}
	return send(server, region, r)
}

func send(server federation.Server, region string, r *http.Request) (answer *http.Response, err error) {
	ctx, cancel := context.WithCancel(r.Context())
	r = r.Clone(ctx)
	client, _, _ := net.SplitHostPort(r.RemoteAddr)
	r.Host, r.Close = region, true
	r.Header.Set("X-Forwarded-For", client)
	r.Header.Del("Expect")
	r.Header.Del(lifetimeHeader)
	if life, ok := token.Lifetime(ctx); ok {
		r.Header.Set(lifetimeHeader, life.String())
	}
	conn, err := server.Open(ctx, "Region.HTTP")
	if err == nil {
		err = r.Write(conn)
	}
	if err == nil {
		answer, err = http.ReadResponse(bufio.NewReader(conn), r)
	}
	if err != nil {
		cancel()
		return nil, structs.Errorf(structs.KindUnavailable, "the connection to region %s broke: a change may or may "+
			"not have been made", region)
	}
	answer.Body = endingBody{answer.Body, cancel}
	return answer, nil
}

// endingBody does not read to the end when it is closed, because a stream has none.
type endingBody struct {
	io.Reader
	end func()
}

func (b endingBody) Close() error {
	b.end()
	return nil
}
