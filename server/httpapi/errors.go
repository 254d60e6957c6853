package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/clip"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Errors is the error format of a service. It lives with the service.
type Errors interface {
	// Status returns the HTTP status for a kind of error, or 0 for the usual one.
	Status(kind structs.Kind) int
	// Body returns the body of an error response. A []byte is sent as it is, and Body sets its
	// Content-Type in the header; anything else is encoded as JSON.
	Body(f *Fault, h http.Header) any
}

// Fault is an error on its way to the client.
type Fault struct {
	Status    int
	Message   string
	Kind      structs.Kind
	Reason    string // of the structs.Error or StatusError, or ""
	Cause     error  // that the handler returned, or nil; its text may be for the log only
	RequestID string
	Version   Microversion // of the request; 0 if it is not known yet
	Accept    string       // the request's Accept header
	// RetryAfter is the number of seconds until a rate limit allows the request, or 0.
	RetryAfter int
	// Versions are the supported microversions if the requested one is not among them, else nil.
	Versions *Versioning
}

// Title returns the status in words, such as "Not Found".
func (f *Fault) Title() string { return http.StatusText(f.Status) }

// TokenErrors is the format of Keystone and of its middleware, which refuses invalid tokens on
// behalf of the other OpenStack services: {"error": {"code": 401, "title": ..., "message": ...}}.
type TokenErrors struct{}

// Status implements Errors.
func (TokenErrors) Status(structs.Kind) int { return 0 }

// Body implements Errors.
func (TokenErrors) Body(f *Fault, _ http.Header) any {
	type body struct {
		Code    int    `json:"code"`
		Title   string `json:"title"`
		Message string `json:"message"`
	}
	return map[string]body{"error": {f.Status, f.Title(), f.Message}}
}

// NamedErrors has the Body of Nova's and Cinder's format: {"badRequest": {"code": 400, "message":
// ...}}. Embed it in an Errors.
type NamedErrors struct{}

// faultNames maps statuses to the keys of errors (api-guide, Faults). The key of other statuses is
// computeFault.
var faultNames = map[int]string{400: "badRequest", 401: "unauthorized", 403: "forbidden", 404: "itemNotFound",
	405: "badMethod", 409: "conflictingRequest", 413: "overLimit", 415: "badMediaType", 429: "overLimit",
	501: "notImplemented", 503: "serviceUnavailable"}

type fault struct {
	Code       int    `json:"code"`
	Message    string `json:"message"`
	RetryAfter string `json:"retryAfter,omitempty"`
}

// Body implements Errors.
func (NamedErrors) Body(f *Fault, h http.Header) any {
	v := fault{Code: f.Status, Message: f.Message}
	if f.Status == http.StatusRequestEntityTooLarge || f.Status == http.StatusTooManyRequests {
		v.RetryAfter = strconv.Itoa(f.RetryAfter)
		h.Set("Retry-After", v.RetryAfter)
	}
	return map[string]fault{cmp.Or(faultNames[f.Status], "computeFault"): v}
}

// StatusError is an error with a status that no kind of structs.Error maps to, such as 405, 410 and
// 416. Use a kind where there is one.
type StatusError struct {
	Status  int
	Message string
	Reason  string      // as in structs.Error
	Header  http.Header // added to the response
}

func (e *StatusError) Error() string { return e.Message }

// Statusf returns a StatusError.
func Statusf(status int, format string, args ...any) *StatusError {
	return &StatusError{Status: status, Message: fmt.Sprintf(format, args...)}
}

// Gone returns Nova's 410 for an API that it has removed.
func Gone() error {
	return Statusf(http.StatusGone, "This resource is no longer available. No forwarding address is given.")
}

// BadRequest returns a 400 with the message.
func BadRequest(format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, format, args...)
}

// NotFound returns a 404 with the message.
func NotFound(format string, args ...any) error {
	return structs.Errorf(structs.KindNotFound, format, args...)
}

// Conflict returns a 409 with the message.
func Conflict(format string, args ...any) error {
	return structs.Errorf(structs.KindConflict, format, args...)
}

// Forbidden returns a 403 with the message.
func Forbidden(format string, args ...any) error {
	return structs.Errorf(structs.KindForbidden, format, args...)
}

var (
	// errNoRoute is the answer for an unknown path, and for a route outside its microversions.
	errNoRoute  = NotFound("The resource could not be found.")
	errTooLarge = structs.Errorf(structs.KindTooLarge, "Request is too large.")
)

// retryAfter is the time after which clients should repeat a request that was answered with 429 or
// 503, unless a rate limit gives another.
const retryAfter = 1 * time.Second

// statusOf returns the HTTP status of an error. It is the only place that maps kinds to statuses.
func statusOf(err error, format Errors) int {
	var se *StatusError
	if errors.As(err, &se) {
		return se.Status
	}
	kind := structs.KindOf(err)
	if status := format.Status(kind); status != 0 {
		return status
	}
	switch kind {
	case structs.KindNotFound:
		return http.StatusNotFound
	case structs.KindConflict, structs.KindNoCapacity:
		return http.StatusConflict
	case structs.KindInvalid:
		return http.StatusBadRequest
	case structs.KindQuota, structs.KindForbidden:
		return http.StatusForbidden
	case structs.KindUnavailable, structs.KindNotLeader, structs.KindTimeout:
		return http.StatusServiceUnavailable
	case structs.KindUnauthorized:
		return http.StatusUnauthorized
	case structs.KindNotSupported:
		return http.StatusNotImplemented
	case structs.KindTooLarge:
		return http.StatusRequestEntityTooLarge
	case structs.KindBusy:
		return http.StatusTooManyRequests
	case structs.KindInternal:
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			return http.StatusServiceUnavailable
		}
	}
	return http.StatusInternalServerError
}

// kindOfStatus returns the kind of a StatusError.
func kindOfStatus(status int) structs.Kind {
	switch status {
	case http.StatusNotFound:
		return structs.KindNotFound
	case http.StatusConflict:
		return structs.KindConflict
	case http.StatusUnauthorized:
		return structs.KindUnauthorized
	case http.StatusForbidden:
		return structs.KindForbidden
	case http.StatusRequestEntityTooLarge:
		return structs.KindTooLarge
	case http.StatusTooManyRequests:
		return structs.KindBusy
	case http.StatusServiceUnavailable:
		return structs.KindUnavailable
	case http.StatusNotImplemented:
		return structs.KindNotSupported
	}
	if status >= 500 {
		return structs.KindInternal
	}
	return structs.KindInvalid
}

// maxMessage limits the bytes of an error's message, which may quote the request.
const maxMessage = 1000

// message returns what the client may read of an error. Internal errors could contain secrets, so
// their text goes to the log only.
func message(err error, status int) string {
	if status == http.StatusInternalServerError {
		return "Unexpected API Error. Please contact the administrator"
	}
	var se *StatusError
	if errors.As(err, &se) {
		return se.Message
	}
	var e *structs.Error
	if errors.As(err, &e) && e.Kind != structs.KindInternal {
		return e.Message
	}
	return "The request could not be answered in time; it may or may not have been done."
}

// writeFault writes an error response. Nothing may have been written before.
func writeFault(w http.ResponseWriter, format Errors, f *Fault) error {
	h := w.Header()
	h.Set("Content-Type", "application/json; charset=UTF-8")
	h.Del("Location")
	if f.Status == http.StatusServiceUnavailable || f.Status == http.StatusTooManyRequests {
		h.Set("Retry-After", strconv.Itoa(cmp.Or(f.RetryAfter, int(retryAfter.Seconds()))))
	}
	f.Message = clip.Middle(f.Message, maxMessage)
	body := format.Body(f, h)
	if raw, ok := body.([]byte); ok {
		return writeBody(w, f.Status, raw)
	}
	return encodeJSON(w, f.Status, body)
}
