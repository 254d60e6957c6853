package ui

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/server/identity/token"
)

const (
	identityPath = "/identity/v3"
	// identityTimeout limits a call of the Identity API, which may wait for its turn to hash a password.
	identityTimeout = 30 * time.Second
	maxAnswer       = 32 << 20 // bytes
)

type object = map[string]any

type named struct {
	ID   string `json:"id"`
	Name string `json:"name"`
}

// identityCall is a request to the Identity API.
type identityCall struct {
	method, path string
	token        string // of the caller, which is also the subject; "" for a login
	body, answer any    // nil for none
}

// call sends a request to the Identity API on behalf of the browser's request r, and returns the
// token that it has issued, if any. A 4xx is a *refusal.
func (h *Handler) call(r *http.Request, c identityCall) (string, error) {
	ctx, cancel := context.WithTimeout(token.WithLifetime(r.Context(), h.o.SessionTTL), identityTimeout)
	defer cancel()
	var body []byte
	if c.body != nil {
		body, _ = json.Marshal(c.body) // of strings and decoded JSON
	}
	req, err := http.NewRequestWithContext(ctx, c.method, h.authURL(r)+c.path, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	if c.token != "" {
		req.Header.Set("X-Auth-Token", c.token)
		req.Header.Set("X-Subject-Token", c.token)
	}
	a, err := h.send(r, req)
	switch {
	case err != nil:
		return "", err
	case a.status >= 400 && a.status < 500:
		return "", a.refusal(c.token)
	case a.status >= 300:
		return "", fmt.Errorf("%s %s of the Identity API: status %d", c.method, c.path, a.status)
	case c.answer != nil:
		err = json.Unmarshal(a.body.Bytes(), c.answer)
	}
	return a.header.Get("X-Subject-Token"), err
}

// authURL returns the URL of the Identity API, with its version.
func (h *Handler) authURL(r *http.Request) string {
	if h.o.Keystone != nil {
		return h.o.Keystone.URL()
	}
	return h.root(r).String() + identityPath
}

// send passes req to this process or to the Keystone, with the address of the browser's request r.
func (h *Handler) send(r, req *http.Request) (*answer, error) {
	a := &answer{header: http.Header{}}
	if h.o.Keystone == nil {
		req.RemoteAddr, req.TLS = r.RemoteAddr, r.TLS
		h.o.API.ServeHTTP(a, req)
		return a, nil
	}
	address, _, _ := net.SplitHostPort(r.RemoteAddr)
	req.Header.Set("X-Forwarded-For", address)
	response, err := h.o.Keystone.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	a.status, a.header = response.StatusCode, response.Header
	_, err = a.body.ReadFrom(io.LimitReader(response.Body, maxAnswer))
	return a, err
}

// answer is a response of the Identity API, and the http.ResponseWriter that collects one.
type answer struct {
	status int
	header http.Header
	body   bytes.Buffer
}

func (a *answer) Header() http.Header         { return a.header }
func (a *answer) WriteHeader(status int)      { a.status = status }
func (a *answer) Write(p []byte) (int, error) { return a.body.Write(p) }

// refusal returns the error of an answer. Some of Keystone's messages quote the token.
func (a *answer) refusal(secret string) error {
	var in struct {
		Error   struct{ Message string }
		Receipt json.RawMessage
	}
	_ = json.Unmarshal(a.body.Bytes(), &in) // a load balancer's answer has no message
	e := &refusal{status: a.status, message: in.Error.Message, requestID: a.header.Get(requestIDHeader)}
	if in.Receipt != nil {
		e.kind, e.message = "passcode_required", "This user also needs a passcode."
	}
	if e.message == "" || secret != "" && strings.Contains(e.message, secret) {
		e.message = "The Identity service has refused the request: " + http.StatusText(a.status) + "."
	}
	return e
}

func hasStatus(err error, statuses ...int) bool {
	e, ok := errors.AsType[*refusal](err)
	return ok && slices.Contains(statuses, e.status)
}

// issue logs in with the object "auth" of the Identity API, and returns the token. from is the token
// in auth, or "".
func (h *Handler) issue(r *http.Request, auth any, from string) (string, error) {
	return h.call(r, identityCall{method: http.MethodPost, path: "/auth/tokens?nocatalog", token: from,
		body: object{"auth": auth}})
}

// rescope returns a token for a project, which expires with the given one, and revokes that one.
func (h *Handler) rescope(r *http.Request, text, projectID string) (string, error) {
	scoped, err := h.issue(r, object{"identity": object{"methods": []string{"token"}, "token": object{"id": text}},
		"scope": object{"project": object{"id": projectID}}}, text)
	if hasStatus(err, http.StatusUnauthorized) { // the page would take that for the end of the session
		return "", errNoRole
	} else if err != nil {
		return "", err
	}
	return scoped, h.revoke(r, text)
}

var errNoRole = refuse(http.StatusForbidden, "You have no role on this project, or it does not exist.")

// revoke makes a token invalid. It is no error if the token is invalid already.
func (h *Handler) revoke(r *http.Request, text string) error {
	_, err := h.call(r, identityCall{method: http.MethodDelete, path: "/auth/tokens", token: text})
	if h.o.Keystone != nil {
		h.o.Keystone.Forget(text)
	}
	if hasStatus(err, http.StatusUnauthorized, http.StatusNotFound) {
		return nil
	}
	return err
}

// projects returns the enabled projects on which the token's user has a role, by name.
func (h *Handler) projects(r *http.Request, text string) ([]named, error) {
	var in struct {
		Projects []struct {
			named
			Enabled bool
		}
	}
	_, err := h.call(r, identityCall{method: http.MethodGet, path: "/auth/projects", token: text, answer: &in})
	list := []named{}
	for _, p := range in.Projects {
		if p.Enabled {
			list = append(list, p.named)
		}
	}
	slices.SortFunc(list, func(a, b named) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return list, err
}
