package httpapi

import (
	"io"
	"net/http"
	"time"
)

// Forwarder returns the answer of another server to an authenticated request, or nil if this one is to answer. It
// must not read the body in that case. route is the template of the path, and vars has its variables.
type Forwarder func(r *http.Request, s *Service, route string, vars map[string]string) (*http.Response, error)

// forward reports whether Options.Forward has taken the request. The other server checks and audits it.
func (c *call) forward(m *methodRoutes) (taken bool, _ error) {
	if c.h.opts.Forward == nil {
		return false, nil
	}
	r, body := c.r, &forwardedBody{ReadCloser: c.r.Body, c: c, raw: m.raw}
	if c.hasBody() {
		copied := *r // net/http needs the original body in its request
		copied.Body, r = body, &copied
	}
	answer, err := c.h.opts.Forward(r, c.service, c.route, c.vars)
	if answer == nil {
		if body.err != nil {
			err = c.bodyError(body.err)
		}
		return err != nil, err
	}
	defer answer.Body.Close()
	c.forwarded = true
	answer.Header.Del("Connection")
	for name, values := range answer.Header { // order-free: each is set
		if name == "Vary" {
			values = append(values, c.w.Header()[name]...)
		}
		c.w.Header()[name] = values
	}
	c.w.WriteHeader(answer.StatusCode)
	if answer.ContentLength < 0 {
		c.w.Flush()
	}
	if _, err := io.Copy(flushing{c.w}, answer.Body); err != nil {
		panic(http.ErrAbortHandler) // the client must not take a part for the whole
	}
	return true, nil
}

// forwardedBody has the deadlines and the limit that the route itself would set.
type forwardedBody struct {
	io.ReadCloser
	c    *call
	raw  bool
	size int64
	err  error // of the client
}

func (b *forwardedBody) Read(p []byte) (int, error) {
	if b.raw {
		_ = b.c.w.control.SetReadDeadline(time.Now().Add(b.c.h.opts.BodyTimeout))
	}
	n, err := b.ReadCloser.Read(p)
	if b.size += int64(n); !b.raw && b.size > b.c.service.maxBody() {
		n, err = 0, &http.MaxBytesError{}
	}
	if err == io.EOF {
		b.c.endBody()
	} else {
		b.err = err
	}
	return n, err
}

type flushing struct{ *recorder }

func (f flushing) Write(p []byte) (int, error) {
	defer f.Flush()
	return f.recorder.Write(p)
}
