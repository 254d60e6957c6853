package metadata

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestMain(m *testing.M) {
	// After it refuses a large request, net/http keeps the connection for longer than goleak waits.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

// host is a host with one guest at 10.0.0.5 in the network "net".
type host struct {
	mu    sync.Mutex
	guest guestdata.Guest
	err   error
	log   strings.Builder
}

const secretText = "s3cret"

func newHost() *host {
	return &host{guest: guestdata.Guest{ID: "i-1", Hostname: "web-1", UserData: []byte(secretText + " user data"),
		AdminPassword: secretText}}
}

func (h *host) find(_ context.Context, network structs.NetworkID, source netip.Addr) (*guestdata.Guest, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if network != "net" || source != netip.MustParseAddr("10.0.0.5") {
		return nil, h.err
	}
	guest := h.guest
	return &guest, h.err
}

func (h *host) setPassword(_ context.Context, id structs.InstanceID, password string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if id != h.guest.ID {
		return structs.Errorf(structs.KindNotFound, "no such instance")
	}
	h.guest.Password = password
	return nil
}

func (h *host) service(vendor *VendorData) *Service {
	return New(Config{Find: h.find, SetPassword: h.setPassword, VendorData: vendor, Log: h.logger()})
}

// logger writes to h.log, which tests may read when no request is running.
func (h *host) logger() hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Output: &h.log, Level: hclog.Trace, Mutex: &h.mu})
}

// ask sends a request from the guest, which change can edit.
func ask(handler http.Handler, method, path, body string, change func(*http.Request)) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.RemoteAddr = "10.0.0.5:40000"
	if change != nil {
		change(r)
	}
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, r)
	return w
}

func readAll(t *testing.T, r io.ReadCloser) string {
	t.Helper()
	defer r.Close()
	text, err := io.ReadAll(r)
	require.NoError(t, err)
	return string(text)
}
