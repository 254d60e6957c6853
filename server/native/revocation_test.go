package native

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// onceAuth knows an administrator who loses the role after the first check.
type onceAuth struct {
	fakeAuth
	checked bool
}

func (a *onceAuth) Verify(text string) (*httpapi.Token, error) {
	if a.checked {
		text = "p1"
	}
	a.checked = true
	return a.fakeAuth.Verify(text)
}

// talkingLogger sends a line to each new sink.
type talkingLogger struct{ hclog.InterceptLogger }

func (talkingLogger) RegisterSink(s hclog.SinkAdapter) { s.Accept("", hclog.Info, "news") }
func (talkingLogger) DeregisterSink(hclog.SinkAdapter) {}

func TestOpenRequestEndsWithItsRights(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	revoke := false
	serve := func(method, path, body string) *httptest.ResponseRecorder {
		var auth httpapi.Authenticator = &fakeAuth{}
		if revoke {
			auth = &onceAuth{}
		}
		h, err := httpapi.NewHandler(w.core, append(Services(Options{}), MonitorService(talkingLogger{})),
			httpapi.Options{Auth: auth})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		out := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(ctx, method, "/v1"+path, strings.NewReader(body))
		if body == "" {
			r.Body = http.NoBody
		}
		r.Header.Set("X-Auth-Token", "admin")
		r.Header.Set(passphraseHeader, "a long passphrase")
		h.ServeHTTP(out, r)
		return out
	}
	saved := serve("GET", "/operator/snapshot", "")
	require.Equal(t, 200, saved.Code)
	revoke = true
	require.PanicsWithValue(t, http.ErrAbortHandler, func() { serve("GET", "/operator/snapshot", "") })
	require.Equal(t, 401, serve("PUT", "/operator/snapshot", saved.Body.String()).Code)
	require.Equal(t, 401, serve("POST", "/operator/root-key/rotate", "{}").Code)
	require.Equal(t, 401, serve("GET", "/hosts", "unwanted body").Code)
	require.Equal(t, 401, serve("GET", fmt.Sprint("/hosts?wait=1ms&index=", w.core.Stale().Index()), "").Code)
	require.Equal(t, monitorEnded, serve("GET", "/agent/monitor", "").Body.String())
}
