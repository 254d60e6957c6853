package health

import (
	"bufio"
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func try(t *testing.T, c networks.Check, dial func() (net.Conn, error)) (string, error) {
	c.Port, c.Timeout = 8080, time.Minute
	ctx, cancel := context.WithTimeout(t.Context(), c.Timeout)
	defer cancel()
	dials := 0
	return Connect(func(_ context.Context, n structs.NetworkID, to netip.AddrPort) (net.Conn, error) {
		dials++
		require.Equal(t, []any{1, "net", "10.0.0.5:8080"}, []any{dials, string(n), to.String()})
		return dial()
	})(ctx, Target{NetworkID: "net", Address: netip.MustParseAddr("10.0.0.5")}, c)
}

func TestAnswers(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("a", 1<<20)
	for _, c := range []struct{ answer, want string }{
		{"HTTP/1.0 200 OK\r\n\r\nsecret", ""},
		{"HTTP/1.1 204\r\n\r\n", ""},
		{"HTTP/1.1 200 OK\r\n\r\n" + long, ""},
		{"HTTP/1.1 200 OK\r\nCookie: " + long, ""},
		{"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK\r\n\r\n", ""},
		{"HTTP/1.1 302 Found\r\nLocation: /other\r\n\r\n", "status 302"},
		{"HTTP/1.1 503 secret\r\n\r\nsecret", "status 503"},
		{"SSH-2.0-secret\r\n", "the answer is not HTTP"},
		{long, "the answer is not HTTP"},
		{"", "connection closed"},
		{"silence", "no answer within 1m0s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			host, guest := net.Pipe()
			var request *http.Request
			var read int
			go func() {
				defer guest.Close()
				if request, _ = http.ReadRequest(bufio.NewReader(guest)); c.answer == "silence" {
					_, _ = io.Copy(io.Discard, guest)
				}
				read, _ = io.WriteString(guest, c.answer)
			}()
			failure, err := try(t, networks.Check{Path: "/ready?all=1"}, func() (net.Conn, error) { return host, nil })
			synctest.Wait()
			require.NoError(t, err)
			require.Equal(t, c.want, failure, "%.40s", c.answer)
			require.Equal(t, "GET 10.0.0.5:8080/ready?all=1", request.Method+" "+request.Host+request.RequestURI)
			require.LessOrEqual(t, read, maxAnswer)
		})
	}
}

func TestTLS(t *testing.T) {
	t.Parallel()
	secure, plain := httptest.NewUnstartedServer(http.NotFoundHandler()), httptest.NewServer(http.NotFoundHandler())
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	defer plain.Close()
	for _, c := range []struct {
		server *httptest.Server
		check  networks.Check
		want   string
	}{
		{plain, networks.Check{}, ""},
		{plain, networks.Check{TLS: true}, "TLS handshake failed"},
		{secure, networks.Check{TLS: true}, ""},
		{secure, networks.Check{TLS: true, Path: "/"}, "status 404"},
	} {
		failure, err := try(t, c.check, func() (net.Conn, error) {
			return net.Dial("tcp", c.server.Listener.Addr().String())
		})
		require.NoError(t, err)
		require.Equal(t, c.want, failure)
	}
}

func TestNoConnection(t *testing.T) {
	t.Parallel()
	fail := func(err error) (string, error) {
		return try(t, networks.Check{}, func() (net.Conn, error) { return nil, err })
	}
	failure, err := fail(os.NewSyscallError("connect", syscall.ECONNREFUSED))
	require.NoError(t, err)
	require.Equal(t, "connection refused", failure)
	_, err = fail(structs.Errorf(structs.KindUnavailable, "no namespace"))
	require.Error(t, err)
}
