package httpapi

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/internal/uuids"
)

func newRequestID() string { return "req-" + uuid.NewV4().String() }

// globalID returns the request id that the client sent, if it has the form req-<uuid>. Anything
// else is ignored, since it could forge log lines.
func globalID(h http.Header) string {
	id := h.Get("X-Openstack-Request-Id")
	if rest, ok := strings.CutPrefix(id, "req-"); ok && len(rest) == 36 && uuids.Valid(rest) {
		return id
	}
	return ""
}

func longestFirst(services []*Service) []*Service {
	out := slices.Clone(services)
	slices.SortStableFunc(out, func(a, b *Service) int { return cmp.Compare(len(b.Prefix), len(a.Prefix)) })
	return out
}

// recorder is a ResponseWriter that records the status and sets deadlines.
type recorder struct {
	http.ResponseWriter
	control *http.ResponseController
	timeout time.Duration
	status  int          // 0 until the response has begun
	check   func() error // if set, is asked before each chunk
	head    *[]byte      // if set, receives the first chunk of the body
}

func (r *recorder) WriteHeader(status int) {
	if r.status == 0 {
		r.status = status
	}
	r.startChunk()
	r.ResponseWriter.WriteHeader(status)
}

// Flush implements http.Flusher.
func (r *recorder) Flush() {
	if f, ok := r.ResponseWriter.(http.Flusher); ok {
		f.Flush()
	}
}

// Unwrap lets http.ResponseController find the other methods of the server's ResponseWriter.
func (r *recorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }

// code returns the response's status. If nothing was written, the server sends 200.
func (r *recorder) code() int {
	if r.status == 0 {
		return http.StatusOK
	}
	return r.status
}
