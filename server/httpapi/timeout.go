package httpapi

import (
	"errors"
	"io"
	"net/http"
	"os"
	"slices"
	"time"
)

// bodyTimeout is the default of Options.BodyTimeout. Without a limit, a client that neither sends
// its body nor reads the response would hold a connection forever: the server reads a body to its
// end even if the response is only a 401.
const bodyTimeout = 30 * time.Second

// startBody sets the deadline for the request's body and removes the one of the connection's last
// response. Raw routes set their own deadlines.
func (c *call) startBody() {
	// Errors are ignored here and below: not every ResponseWriter supports deadlines.
	_ = c.w.control.SetWriteDeadline(time.Time{})
	if c.hasBody() {
		_ = c.w.control.SetReadDeadline(time.Now().Add(c.h.opts.BodyTimeout))
	}
	// net/http hides a Content-Length beside chunks. A proxy that went by the length could disagree
	// about where the next request begins (RFC 9112, section 6.1).
	if len(c.r.TransferEncoding) > 0 {
		c.w.Header().Set("Connection", "close")
	}
}

func (c *call) hasBody() bool { return c.r.Body != nil && c.r.Body != http.NoBody }

// endBody removes the deadline once the body has arrived. From then on the server reads only to
// notice that the client disconnects.
func (c *call) endBody() { _ = c.w.control.SetReadDeadline(time.Time{}) }

// discardBody reads the body of a request whose route takes none.
func (c *call) discardBody() error {
	if !c.hasBody() {
		return nil
	}
	_, err := io.Copy(io.Discard, http.MaxBytesReader(c.w.ResponseWriter, c.r.Body, c.service.maxBody()))
	if err != nil {
		return c.bodyError(err)
	}
	c.endBody()
	return nil
}

// bodyError returns the response for a body that could not be read. It keeps the deadline, since
// the server would otherwise wait for the rest of the body before it responds.
func (c *call) bodyError(err error) error {
	var tooLarge *http.MaxBytesError
	switch {
	case errors.As(err, &tooLarge):
		return errTooLarge
	case errors.As(err, new(*StatusError)): // of xmlBody
		return err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return Statusf(http.StatusRequestTimeout, "The request body did not arrive within %s.", c.h.opts.BodyTimeout)
	}
	return BadRequest("The request body could not be read: it ended early")
}

// chunkSize is how much of a response is sent under one deadline, so that slow clients can still
// read large responses.
const chunkSize = 64 << 10

// startChunk sets the deadline for the next write. It is twice the body's, because before the first
// write the server may still have to read a body that the handler did not want.
func (r *recorder) startChunk() { _ = r.control.SetWriteDeadline(time.Now().Add(2 * r.timeout)) }

// Write sends b in chunks. It fails if the client does not read a chunk in time.
func (r *recorder) Write(b []byte) (int, error) {
	if r.status == 0 {
		r.status = http.StatusOK
	}
	if r.head != nil && *r.head == nil {
		*r.head = slices.Clone(b[:min(len(b), chunkSize)])
	}
	n := 0
	for first := true; first || len(b) > 0; first = false {
		if r.check != nil {
			if err := r.check(); err != nil {
				return n, err
			}
		}
		r.startChunk()
		m, err := r.ResponseWriter.Write(b[:min(len(b), chunkSize)])
		n += m
		if err != nil {
			return n, err
		}
		b = b[m:]
	}
	return n, nil
}
