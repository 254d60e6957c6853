package glance

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
)

// failover sends the requests for the first endpoint to the one that has worked last.
type failover struct {
	endpoints []string
	next      http.RoundTripper
	log       hclog.Logger
	current   atomic.Int64
}

// RoundTrip repeats a request at the other endpoints if that is safe: it only reads, or it was not sent.
// After any other failure only the following requests go elsewhere.
func (f *failover) RoundTrip(r *http.Request) (resp *http.Response, err error) {
	rest, ok := strings.CutPrefix(r.URL.String(), f.endpoints[0]+"/v2/")
	if !ok { // a login or a redirect
		return f.next.RoundTrip(r)
	}
	first, count := f.current.Load(), int64(len(f.endpoints))
	for n := int64(0); ; n++ {
		at := (first + n) % count
		attempt := r.Clone(r.Context())
		if attempt.URL, err = url.Parse(f.endpoints[at] + "/v2/" + rest); err != nil {
			return nil, err
		}
		if attempt.Host = ""; n > 0 && r.GetBody != nil {
			if attempt.Body, err = r.GetBody(); err != nil {
				return nil, err
			}
		}
		resp, err = f.next.RoundTrip(attempt)
		if errors.Is(err, backups.ErrAwaitsTakeOver) { // no fault of the endpoint
			return nil, err
		}
		if err == nil && (resp.StatusCode < http.StatusBadGateway || resp.StatusCode > http.StatusGatewayTimeout) ||
			errors.Is(r.Context().Err(), context.Canceled) {
			return resp, err
		}
		if f.current.CompareAndSwap(at, (at+1)%count) {
			cause := err
			if cause == nil {
				cause = errors.New(http.StatusText(resp.StatusCode))
			}
			f.log.Warn("endpoint of the Image service failed", "endpoint", f.endpoints[at], "error", cause,
				"next", f.endpoints[(at+1)%count])
		}
		if n == count-1 || r.Context().Err() != nil || !repeatable(r, err) {
			return resp, err
		}
		if resp != nil {
			_ = resp.Body.Close()
		}
	}
}

func repeatable(r *http.Request, err error) bool {
	var failed *net.OpError
	return r.Method == http.MethodGet ||
		errors.As(err, &failed) && failed.Op == "dial" && (r.Body == nil || r.GetBody != nil)
}
