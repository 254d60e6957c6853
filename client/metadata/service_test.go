package metadata

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestRequests(t *testing.T) {
	t.Parallel()
	handler := newHost().service(nil).Handler("net")
	from := func(address string) func(*http.Request) { return func(r *http.Request) { r.RemoteAddr = address } }
	for _, c := range []struct {
		method, path string
		change       func(*http.Request)
		status       int
		body         string // "" for any
	}{
		{"GET", "/latest/meta-data/hostname", nil, 200, "web-1"},
		{"GET", "/openstack/latest/user_data", nil, 200, "s3cret user data"},
		{"DELETE", "/latest/meta-data/hostname", nil, 200, "web-1"}, // as GET
		{"GET", "/openstack/2000-01-01", nil, 404, ""},
		{"GET", "/latest/meta-data/hostname", from("10.0.0.6:1"), 404, ""},
		{"GET", "/latest/meta-data/hostname", from("[::ffff:10.0.0.5]:1"), 200, "web-1"},
		{"GET", "/latest/meta-data/hostname", from("[fe80::1%eth0]:1"), 404, ""},
		{"GET", "/", from("10.0.0.6:1"), 200, ""}, // needs no guest
		{"GET", "/", from("@"), 500, ""},
		{"GET", "/latest/meta-data/hostname", func(r *http.Request) {
			r.RemoteAddr = "10.0.0.6:1"
			r.Header.Set("X-Forwarded-For", "10.0.0.5")
			r.Header.Set("X-Instance-ID", "i-1")
			r.Header.Set("X-Tenant-ID", "p")
		}, 404, ""},
	} {
		w := ask(handler, c.method, c.path, "", c.change)
		require.Equal(t, c.status, w.Code, "%s %s: %s", c.method, c.path, w.Body)
		if c.body != "" {
			require.Equal(t, c.body, w.Body.String(), c.path)
		}
	}
	other := newHost().service(nil).Handler("other")
	require.Equal(t, 404, ask(other, "GET", "/latest/meta-data/hostname", "", nil).Code, "networks share addresses")
}

func TestErrorsStayOnTheHost(t *testing.T) {
	t.Parallel()
	h := newHost()
	h.err = errors.New("server 192.0.2.1 is unreachable")
	w := ask(h.service(nil).Handler("net"), "GET", "/latest/meta-data", "", nil)
	require.Equal(t, 500, w.Code)
	require.NotContains(t, w.Body.String(), "192.0.2.1")
	require.Contains(t, h.log.String(), "192.0.2.1")
}

func TestResult(t *testing.T) {
	t.Parallel()
	h := newHost()
	var codes []uint8
	handler := New(Config{Find: h.find, Log: h.logger(),
		SetResult: func(_ context.Context, id structs.InstanceID, code uint8) error {
			require.Equal(t, h.guest.ID, id)
			codes = append(codes, code)
			return nil
		}}).Handler("net")
	const path = "/kilonova/result"
	for _, body := range []string{"", "-1", "+1", "256", "1.0", "ok", "1 2", strings.Repeat("0", 1<<20)} {
		w := ask(handler, "POST", path, body, nil)
		require.Equal(t, 400, w.Code)
		require.Contains(t, w.Body.String(), "want a number from 0 to 255")
	}
	require.Equal(t, 400, ask(handler, "GET", path, "1", nil).Code)
	require.Equal(t, 404, ask(handler, "POST", path, "1", func(r *http.Request) { r.RemoteAddr = "10.0.0.6:1" }).Code)
	for _, body := range []string{"0", "255\r\n"} {
		require.Equal(t, 200, ask(handler, "POST", path, body, nil).Code)
	}
	require.Equal(t, []uint8{0, 255}, codes)
}

func TestPassword(t *testing.T) {
	t.Parallel()
	h := newHost()
	handler := h.service(nil).Handler("net")
	const path = "/openstack/latest/password"
	for _, c := range []struct {
		method, path, body string
		status             int
		answer             string // "" for any
	}{
		{"GET", path, "", 200, ""},
		{"PUT", path, secretText, 400, "GET and POST only are supported.\n"},
		{"POST", path, strings.Repeat("a", guestdata.MaxPassword+1), 400, ""},
		{"POST", path, strings.Repeat("a", 1<<20), 400, ""},
		{"POST", path, "\xff", 400, ""},
		{"POST", path, "", 200, ""},
		{"POST", "/openstack/2012-08-10/password", secretText, 404, ""},
		{"POST", "/openstack/2013-04-04/password", secretText, 200, ""},
		{"GET", path, "", 200, secretText},
		{"POST", path, "another", 409, ""},
		{"GET", path, "", 200, secretText},
	} {
		w := ask(handler, c.method, c.path, c.body, nil)
		require.Equal(t, c.status, w.Code, "%s %s: %s", c.method, c.path, w.Body)
		if c.answer != "" {
			require.Equal(t, c.answer, w.Body.String())
		}
	}
	require.NotContains(t, h.log.String(), secretText)
}

// TestServer uses a real connection, because only the server removes the body of HEAD.
func TestServer(t *testing.T) {
	t.Parallel()
	h := newHost()
	server := h.service(nil).Server("net")
	server.Handler = fromGuest(server.Handler)
	url := serve(t, server)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for path, want := range map[string]string{"/latest/user-data": "text/plain; charset=UTF-8",
		"/openstack/latest/vendor_data.json": "application/json"} {
		get, err := client.Get(url + path)
		require.NoError(t, err)
		require.Equal(t, want, get.Header.Get("Content-Type"))
		length := int64(len(readAll(t, get.Body)))
		head, err := client.Head(url + path)
		require.NoError(t, err)
		require.Empty(t, readAll(t, head.Body))
		require.Equal(t, length, head.ContentLength)
		require.Equal(t, want, head.Header.Get("Content-Type"))
	}
	large, err := http.NewRequest(http.MethodGet, url, nil)
	require.NoError(t, err)
	large.Header.Set("X-Large", strings.Repeat("a", 64<<10))
	answer, err := client.Do(large)
	require.NoError(t, err)
	require.Equal(t, http.StatusRequestHeaderFieldsTooLarge, answer.StatusCode)
	readAll(t, answer.Body)
}

// fromGuest makes requests of the test come from the guest.
func fromGuest(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.RemoteAddr = "10.0.0.5:1"
		handler.ServeHTTP(w, r)
	})
}

// serve runs a server until the end of the test and returns its URL.
func serve(t *testing.T, server *http.Server) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- server.Serve(listener) }()
	t.Cleanup(func() {
		require.NoError(t, server.Close())
		require.ErrorIs(t, <-done, http.ErrServerClosed)
	})
	return "http://" + listener.Addr().String()
}

func TestRateLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		handler := newHost().service(nil).Handler("net")
		status := func(address string) int {
			return ask(handler, "GET", "/", "", func(r *http.Request) { r.RemoteAddr = address }).Code
		}
		for range burst {
			require.Equal(t, 200, status("10.0.0.5:1"))
		}
		require.Equal(t, 429, status("10.0.0.5:2"))
		require.Equal(t, 200, status("10.0.0.6:1"), "another guest")
		time.Sleep(time.Second)
		for range rate {
			require.Equal(t, 200, status("10.0.0.5:1"))
		}
		require.Equal(t, 429, status("10.0.0.5:1"))
	})
}
