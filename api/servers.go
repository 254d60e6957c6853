package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// connectTimeout is how long a request waits for a connection while other servers are left to try.
const connectTimeout = 3 * time.Second

// Servers are the addresses of several servers of one cluster. Requests go to one of them until it fails, and then to
// the next. It is safe for concurrent use.
type Servers struct {
	all     []*url.URL
	current atomic.Int64
}

// NewServers returns the servers at addresses like https://10.0.0.1:4746. All must have the same scheme, so that a
// failure cannot turn TLS off.
func NewServers(addresses ...string) (*Servers, error) {
	s := &Servers{}
	for _, address := range addresses {
		u, err := url.Parse(address)
		if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
			return nil, fmt.Errorf("invalid agent address %q (want, for example, http://127.0.0.1:4746)", address)
		}
		if len(s.all) > 0 && u.Scheme != s.all[0].Scheme {
			return nil, fmt.Errorf("the agent addresses have both http and https (want %s in %q)", s.all[0].Scheme,
				address)
		}
		if !s.has(u) {
			s.all = append(s.all, &url.URL{Scheme: u.Scheme, Host: u.Host})
		}
	}
	if len(s.all) == 0 {
		return nil, errors.New("missing agent address")
	}
	return s, nil
}

func (s *Servers) has(u *url.URL) bool {
	return slices.ContainsFunc(s.all, func(o *url.URL) bool { return o.Scheme == u.Scheme && o.Host == u.Host })
}

// String returns the addresses, with commas between them.
func (s *Servers) String() string {
	var all []string
	for _, u := range s.all {
		all = append(all, u.String())
	}
	return strings.Join(all, ", ")
}

// Current returns scheme://host:port of the server that the next request goes to.
func (s *Servers) Current() string { return s.all[s.current.Load()].String() }

// Transport returns a transport that sends the requests for any of the servers to the current one, through next. It
// leaves other requests alone, so it also serves clients of the OpenStack APIs.
//
// A request goes on to the next server if it was not sent. A read or a login also does after a broken connection, or
// after 502, 503 or 504. A write that may have happened is never repeated: its caller gets the failure, and the next
// request goes to the next server.
func (s *Servers) Transport(next http.RoundTripper) http.RoundTripper {
	if next == nil {
		next = http.DefaultTransport
	}
	if len(s.all) == 1 {
		return next
	}
	return serversTransport{s, next}
}

type serversTransport struct {
	*Servers
	next http.RoundTripper
}

// CloseIdleConnections lets http.Client reach the transport below.
func (t serversTransport) CloseIdleConnections() {
	(&http.Client{Transport: t.next}).CloseIdleConnections()
}

// repeatable reports whether a request may reach two servers. The power actions of hosts are writes with GET.
func repeatable(r *http.Request) bool {
	if r.Method == http.MethodPost {
		return strings.HasSuffix(r.URL.Path, "/auth/tokens") && r.GetBody != nil
	}
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	return reads && !strings.Contains(r.URL.Path, "/os-hosts/") && (r.Body == nil || r.Body == http.NoBody)
}

// RoundTrip implements http.RoundTripper.
func (t serversTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if !t.has(r.URL) {
		return t.next.RoundTrip(r)
	}
	first := int(t.current.Load())
	var answer *http.Response // the first refusal says more than the silence of later servers
	var failures []error
	for n := range t.all {
		i := (first + n) % len(t.all)
		response, sent, err := t.attempt(r, t.all[i], n < len(t.all)-1)
		failed := err != nil || isUnavailable(response.StatusCode)
		if failed && !errors.Is(r.Context().Err(), context.Canceled) { // a deadline may be shorter than connectTimeout
			t.current.CompareAndSwap(int64(i), int64((i+1)%len(t.all)))
		}
		if !failed || r.Context().Err() != nil {
			closeBody(answer)
			return response, err
		}
		switch {
		case err != nil && sent && !repeatable(r):
			return nil, fmt.Errorf("%s may have carried out the request, so it was not repeated: %w", t.all[i].Host,
				err)
		case err != nil:
			failures = append(failures, err)
		case !repeatable(r):
			return response, nil
		case answer == nil:
			answer = response
		default:
			closeBody(response)
		}
	}
	if r.Body != nil {
		_ = r.Body.Close()
	}
	if answer != nil {
		return answer, nil
	}
	return nil, errors.Join(failures...)
}

func isUnavailable(status int) bool {
	return status == http.StatusBadGateway || status == http.StatusServiceUnavailable ||
		status == http.StatusGatewayTimeout
}

func closeBody(r *http.Response) {
	if r != nil {
		_ = r.Body.Close()
	}
}

// attempt sends a request to one server. sent is false if the server cannot have seen any of it.
func (t serversTransport) attempt(r *http.Request, to *url.URL, hurry bool) (_ *http.Response, sent bool, err error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	var connected, wrote atomic.Bool
	if hurry {
		timer := time.AfterFunc(connectTimeout, func() {
			if !connected.Load() {
				cancel(fmt.Errorf("%s accepts no connection", to.Host))
			}
		})
		defer timer.Stop()
	}
	// net/http retries on a new connection if a reused one was dead, even after it has written a GET. So each
	// attempt to connect resets connected.
	trace := &httptrace.ClientTrace{GetConn: func(string) { connected.Store(false) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }, WroteHeaders: func() { wrote.Store(true) }}
	out := r.Clone(httptrace.WithClientTrace(ctx, trace))
	out.URL.Host, out.Host = to.Host, ""
	switch {
	case r.Body == nil || r.Body == http.NoBody:
	case r.GetBody != nil:
		if out.Body, err = r.GetBody(); err != nil {
			cancel(nil)
			return nil, false, err
		}
	default:
		out.Body = keptBody{r.Body, &connected}
	}
	response, err := t.next.RoundTrip(out)
	if err != nil {
		cancel(nil)
		return nil, connected.Load() || (wrote.Load() && r.Method == http.MethodGet), err
	}
	if response.StatusCode == http.StatusSwitchingProtocols {
		cancel(nil) // the body is the connection, which belongs to the caller and must stay writable
		return response, true, nil
	}
	response.Body = endingBody{response.Body, cancel}
	return response, true, nil
}

// endingBody is the body of a response that releases the context of its request.
type endingBody struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

func (b endingBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

// keptBody is a body that stays open for the next server unless there was a connection.
type keptBody struct {
	io.ReadCloser
	connected *atomic.Bool
}

func (b keptBody) Close() error {
	if b.connected.Load() {
		return b.ReadCloser.Close()
	}
	return nil
}
