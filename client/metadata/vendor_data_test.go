package metadata

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata/guesthttp"
)

const vendorData2 = "/openstack/latest/vendor_data2.json"

// vendor returns a vendor data service that answers according to the path.
func vendor(t *testing.T) string {
	t.Helper()
	stop := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/echo":
			io.Copy(w, r.Body)
		case "/hang":
			io.Copy(io.Discard, r.Body)
			select {
			case <-stop:
			case <-r.Context().Done():
			}
		case "/text":
			io.WriteString(w, "no JSON")
		case "/large":
			io.WriteString(w, `"`+strings.Repeat("a", 1<<20)+`"`)
		case "/error":
			http.Error(w, "{}", http.StatusInternalServerError)
		}
	}))
	t.Cleanup(func() {
		close(stop)
		server.Close()
	})
	return server.URL
}

func TestVendorData(t *testing.T) {
	t.Parallel()
	h := newHost()
	url := vendor(t)
	withPassword := strings.Replace(url, "http://", "http://user:"+secretText+"@", 1)
	cfg := guesthttp.VendorDataConfig{Log: h.logger(), ReadTimeout: time.Minute, Targets: []string{
		"echo@" + url + "/echo",
		"text@" + withPassword + "/text?token=" + secretText, "large@" + url + "/large", "error@" + url + "/error",
		"empty@" + url + "/empty"}}
	v, err := guesthttp.NewVendorData(cfg)
	require.NoError(t, err)
	w := ask(h.service(v).Handler("net"), "GET", vendorData2, "", nil)
	require.Equal(t, 200, w.Code, w.Body)
	require.JSONEq(t, `{"static": {}, "text": {}, "large": {}, "error": {}, "empty": {},
		"echo": `+string(h.guest.VendorRequest())+`}`, w.Body.String())
	require.Equal(t, 3, strings.Count(h.log.String(), "vendor data service failed"), h.log.String())
	require.NotContains(t, h.log.String(), secretText)

	cfg.FailureFatal = true
	v, err = guesthttp.NewVendorData(cfg)
	require.NoError(t, err)
	require.Equal(t, 500, ask(h.service(v).Handler("net"), "GET", vendorData2, "", nil).Code)
	require.Equal(t, 200, ask(h.service(v).Handler("net"), "GET", "/openstack/latest/meta_data.json", "", nil).Code)
}

func TestVendorDataTimeout(t *testing.T) {
	t.Parallel()
	h := newHost()
	address := strings.Replace(vendor(t), "http://", "http://user:"+secretText+"@", 1) + "/hang?token=" + secretText
	v, err := guesthttp.NewVendorData(guesthttp.VendorDataConfig{Log: h.logger(), ReadTimeout: time.Millisecond,
		Targets: []string{"hang@" + address}})
	require.NoError(t, err)
	w := ask(h.service(v).Handler("net"), "GET", vendorData2, "", nil)
	require.JSONEq(t, `{"static": {}, "hang": {}}`, w.Body.String())
	require.Contains(t, h.log.String(), "vendor data service failed")
	require.NotContains(t, h.log.String(), secretText)
}

func TestInvalidVendorDataTargets(t *testing.T) {
	t.Parallel()
	for _, targets := range [][]string{{"http://a/"}, {"@http://a/"}, {"a@"}, {"a@ftp://b/"}, {"a@b"},
		{"http://user:" + secretText + "@a/"}, {"static@http://a/"}, {"a@http://b/", "a@http://c/"}} {
		_, err := guesthttp.NewVendorData(guesthttp.VendorDataConfig{Targets: targets})
		require.ErrorContains(t, err, "vendor data target", targets)
		require.NotContains(t, err.Error(), secretText)
	}
}
