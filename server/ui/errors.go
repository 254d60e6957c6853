package ui

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const requestIDHeader = "X-Openstack-Request-Id"

// refusal is an error whose message is for the user.
type refusal struct {
	status    int
	kind      string // "" selects that of the status
	message   string
	requestID string // of the Identity API's answer, or ""
}

func (e *refusal) Error() string { return e.message }

func refuse(status int, message string) error { return &refusal{status: status, message: message} }

var errNoSession = refuse(http.StatusUnauthorized, "You are not logged in, or your session has ended.")

var kinds = map[int]structs.Kind{
	http.StatusUnauthorized:          structs.KindUnauthorized,
	http.StatusForbidden:             structs.KindForbidden,
	http.StatusNotFound:              structs.KindNotFound,
	http.StatusRequestEntityTooLarge: structs.KindTooLarge,
	http.StatusTooManyRequests:       structs.KindBusy,
	http.StatusServiceUnavailable:    structs.KindUnavailable,
}

// writeError answers in the form of the native API. Other errors than refusals are only logged,
// because they can name hosts.
func (h *Handler) writeError(w http.ResponseWriter, err error) {
	id := "req-" + uuid.NewV4().String()
	e, ok := errors.AsType[*refusal](err)
	if !ok {
		h.o.Logger.Warn("request failed", "request_id", id, "error", err)
		e = &refusal{status: http.StatusServiceUnavailable,
			message: "The Identity service is unavailable. Try again later."}
	}
	kind, ok := kinds[e.status]
	if !ok {
		kind = structs.KindInvalid
	}
	if kind == structs.KindBusy || kind == structs.KindUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	id = cmp.Or(e.requestID, id)
	w.Header().Set(requestIDHeader, id)
	writeJSON(w, e.status, map[string]api.Error{"error": {Kind: cmp.Or(e.kind, kind.String()), Message: e.message,
		RequestID: id}})
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // fails only with the connection
}

// Limits of the body of a login.
const maxBody, bodyTimeout = 16 << 10, 30 * time.Second

// readJSON decodes the request's body. Its error does not quote the body, which has a password.
func readJSON(w http.ResponseWriter, r *http.Request, into any, want string) error {
	// net/http resets the deadline for the next request. The error means that w supports no deadlines.
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout))
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody)).Decode(into)
	if errors.As(err, new(*http.MaxBytesError)) {
		return refuse(http.StatusRequestEntityTooLarge, "Request is too large.")
	} else if err != nil {
		return invalidBody(want)
	}
	return nil
}

func invalidBody(want string) error {
	return refuse(http.StatusBadRequest, "invalid body (want a JSON object with "+want+")")
}

// allow returns an error unless the request has one of the methods.
func allow(w http.ResponseWriter, r *http.Request, methods ...string) error {
	if slices.Contains(methods, r.Method) {
		return nil
	}
	list := strings.Join(methods, ", ")
	w.Header().Set("Allow", list)
	return refuse(http.StatusMethodNotAllowed, "invalid method (want "+list+")")
}
