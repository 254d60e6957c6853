package httpapi

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBehindProxies(t *testing.T) {
	t.Parallel()
	proxies := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParsePrefix("127.0.0.1/32")}
	for _, c := range []struct{ peer, forwarded, client, proto string }{
		{"192.0.2.1:9", "1.1.1.1", "192.0.2.1:9", ""},
		{"10.0.0.1:9", "1.1.1.1", "1.1.1.1:0", "https"},
		{"10.0.0.1:9", "6.6.6.6, 1.1.1.1, 10.0.0.2", "1.1.1.1:0", "https"},
		{"10.0.0.1:9", "1.1.1.1, nonsense", "10.0.0.1:0", "https"},
		{"10.0.0.1:9", "1.1.1.1:443", "1.1.1.1:0", "https"},
		{"127.0.0.1:9", "", "127.0.0.1:0", "https"},
	} {
		r := httptest.NewRequest("GET", "/", nil)
		r.RemoteAddr, r.Header = c.peer, http.Header{"X-Forwarded-For": {c.forwarded}, "X-Forwarded-Proto": {"https"}}
		BehindProxies(proxies, http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), r)
		require.Equal(t, []string{c.client, c.proto}, []string{r.RemoteAddr, r.Header.Get("X-Forwarded-Proto")})
	}
}
