package console

import (
	"context"
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/consolestream"
)

// Pass is how the API admits a WebSocket at /v1/instances/{id}/ssh. So that request has the authentication, rule,
// limits and audit record of any other, and its session is that of a console.
type Pass struct {
	Token  string // of a console; "" unless the API has admitted the request
	Revoke func()
}

type passKey struct{}

// PassOf returns the pass that the route fills in, or nil if its request cannot become a WebSocket.
func PassOf(ctx context.Context) *Pass {
	pass, _ := ctx.Value(passKey{}).(*Pass)
	return pass
}

func asksForSSH(r *http.Request) bool {
	return strings.HasSuffix(r.URL.Path, "/ssh") && strings.HasPrefix(r.URL.Path, "/v1/instances/") &&
		strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

func (h *handler) serveSSH(w http.ResponseWriter, r *http.Request) {
	answer := &admission{ResponseWriter: w}
	h.next.ServeHTTP(answer, r.WithContext(context.WithValue(r.Context(), passKey{}, &answer.pass)))
	if answer.pass.Token != "" {
		defer answer.pass.Revoke()
	}
	if answer.admitted {
		r = r.Clone(r.Context())
		r.URL.RawQuery = "token=" + answer.pass.Token
		h.serveWebSocket(w, r, consolestream.SSH)
	}
}

// admission passes a refusal on, and holds back the empty answer of a success.
type admission struct {
	http.ResponseWriter
	pass     Pass
	admitted bool
}

func (a *admission) WriteHeader(status int) {
	a.admitted = a.pass.Token != "" && status == http.StatusNoContent
	if !a.admitted {
		a.ResponseWriter.WriteHeader(status)
	}
}
