package httpapi

import (
	"io"
	"net/http"
	"time"

	"github.com/kilonova-cloud/kilonova/server/policy/revocation"
)

// transfer ends an upload or a download when the rights that it began with are revoked.
type transfer struct {
	rights func() error
	next   time.Time // of a check
	err    error     // of the check that failed
}

// check spends at most a twentieth of the time on checks, which matters if each asks a Keystone.
func (t *transfer) check() error {
	if began := time.Now(); t.err == nil && !began.Before(t.next) {
		t.err = t.rights()
		t.next = began.Add(min(20*time.Since(began), 5*time.Second))
	}
	return t.err
}

type checkedBody struct {
	io.ReadCloser
	transfer *transfer
}

func (b checkedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		b.transfer.next = time.Time{} // the handler is about to commit the data
	}
	if revoked := b.transfer.check(); revoked != nil {
		return 0, revoked
	}
	return n, err
}

// handle calls the route's handler. The reads and writes of a Raw handler fail after a revocation.
func (c *call) handle(req *Request) (any, error) {
	if !req.Route.Raw || req.Route.WatchesToken || c.token == nil {
		return req.Route.Handler(req)
	}
	t := &transfer{rights: func() error { return revocation.Of(req.Caller).Check(c.h.opts.Auth) }}
	if c.service.Signed != nil {
		t.rights = req.VerifyToken
	}
	if c.hasBody() {
		req.Request = req.WithContext(req.Context()) // net/http needs the original body in its request
		req.Request.Body = checkedBody{req.Request.Body, t}
	}
	c.w.check = t.check
	answer, err := req.Route.Handler(req)
	c.w.check = nil
	switch {
	case t.err == nil:
		return answer, err
	case c.w.status != 0:
		panic(http.ErrAbortHandler) // the client must not take a part for the whole
	}
	return nil, t.err
}
