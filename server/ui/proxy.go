package ui

import (
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/server/region"
)

// secretHeaders carry credentials. The proxy passes them in neither direction.
var secretHeaders = []string{"Cookie", "Set-Cookie", "Authorization", "X-Auth-Token", "X-Subject-Token",
	"X-Service-Token", "Openstack-Auth-Receipt"}

// proxy passes a request below /ui/api to the APIs, or below /ui/api/@REGION to those of a region, with the
// session's token. The request keeps its address, context and body, so limits and the audit log see the browser,
// and nothing is buffered.
func (h *Handler) proxy(w http.ResponseWriter, r *http.Request) error {
	text := h.cookieToken(r)
	if text == "" {
		return errNoSession
	}
	ctx, root := r.Context(), apiPrefix
	if rest, ok := strings.CutPrefix(r.URL.Path, apiPrefix+"/@"); ok {
		name, _, _ := strings.Cut(rest, "/")
		ctx, root = region.Choose(ctx, name), apiPrefix+"/@"+name
	}
	inner := r.Clone(ctx)
	inner.URL.Path = strings.TrimPrefix(r.URL.Path, root)
	inner.URL.RawPath = strings.TrimPrefix(r.URL.RawPath, root)
	inner.RequestURI = inner.URL.RequestURI()
	for _, name := range secretHeaders {
		inner.Header.Del(name)
	}
	inner.Header.Set("X-Auth-Token", text)
	inner.Header.Del("Accept-Language") // the dashboard is in English, and reads some messages
	out := &filter{ResponseWriter: w}
	defer out.clean() // for a handler that writes nothing
	h.o.API.ServeHTTP(out, inner)
	return nil
}

// filter removes credentials from the header of an answer. It covers every route that issues
// tokens, which a list of paths would not.
type filter struct {
	http.ResponseWriter
	cleaned bool
}

func (f *filter) clean() {
	if f.cleaned {
		return
	}
	f.cleaned = true
	header := f.Header()
	for _, name := range secretHeaders {
		header.Del(name)
	}
	// An answer is data, even if a user has chosen its content, and its URL is the same for all users.
	header.Set("Content-Security-Policy", "default-src 'none'; form-action 'none'; frame-ancestors 'none'")
	header.Set("Cache-Control", "no-store")
}

func (f *filter) WriteHeader(status int) {
	f.clean()
	f.ResponseWriter.WriteHeader(status)
	f.cleaned = status >= http.StatusOK // another header follows an informational one
}

func (f *filter) Write(p []byte) (int, error) {
	f.clean()
	return f.ResponseWriter.Write(p)
}

// Flush implements http.Flusher.
func (f *filter) Flush() {
	f.clean()
	_ = http.NewResponseController(f.ResponseWriter).Flush() // the next Write reports a broken connection
}

// Unwrap lets http.ResponseController set deadlines.
func (f *filter) Unwrap() http.ResponseWriter { return f.ResponseWriter }
