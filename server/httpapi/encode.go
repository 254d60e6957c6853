package httpapi

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strconv"
	"sync"
)

// Reply is returned by handlers whose status depends on the request, or whose body is large. A
// Status of 0 is the route's.
type Reply struct {
	Status int
	Body   any
	Gzip   bool // compress the body if the client accepts that
}

// Document is returned by handlers whose answer is not JSON.
type Document struct {
	Type string // Content-Type
	Body []byte
}

// buffers has encoding buffers. Buffers larger than keepBuffer are not reused.
var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

const keepBuffer = 1 << 20

var jsonType = []string{"application/json"}

// encodeJSON writes v as JSON. It encodes the whole value before it writes, so that the caller can
// still answer 500 if v cannot be encoded; the error is then an *encodeError. Any other error is
// the connection's.
func encodeJSON(w http.ResponseWriter, status int, v any) error {
	return withJSON(v, func(body []byte) error { return writeBody(w, status, body) })
}

// withJSON calls use with the encoding of v, which is valid until use returns.
func withJSON(v any, use func([]byte) error) error {
	if raw, ok := v.(json.RawMessage); ok {
		return use(raw)
	}
	buf := buffers.Get().(*bytes.Buffer)
	buf.Reset()
	enc := json.NewEncoder(buf)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		buffers.Put(buf)
		return &encodeError{err}
	}
	err := use(bytes.TrimSuffix(buf.Bytes(), []byte{'\n'}))
	if buf.Cap() <= keepBuffer {
		buffers.Put(buf)
	}
	return err
}

func writeBody(w http.ResponseWriter, status int, b []byte) error {
	h := w.Header()
	if _, set := h["Content-Type"]; !set {
		h["Content-Type"] = jsonType
	}
	h["Content-Length"] = []string{strconv.Itoa(len(b))}
	w.WriteHeader(status)
	_, err := w.Write(b)
	return err
}

// writeEmpty writes a response without a body. Like Nova it has a Content-Type.
func writeEmpty(w http.ResponseWriter, status int) {
	h := w.Header()
	if _, set := h["Content-Type"]; !set {
		h["Content-Type"] = jsonType
	}
	if status != http.StatusNoContent {
		h["Content-Length"] = []string{"0"}
	}
	w.WriteHeader(status)
}

// encodeError reports a value that cannot be encoded as JSON. Nothing was written.
type encodeError struct{ err error }

func (e *encodeError) Error() string { return "encode response: " + e.err.Error() }
func (e *encodeError) Unwrap() error { return e.err }
