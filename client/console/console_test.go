package console

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"io"
	"net"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kilonova-cloud/kilonova/nomadlike/consolestream"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// hypervisor is the listener of a console.
type hypervisor struct {
	t  *testing.T
	l  *net.TCPListener
	at driver.ConsoleEndpoint
}

func newHypervisor(t *testing.T) *hypervisor {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	require.NoError(t, l.SetDeadline(time.Now().Add(time.Minute)))
	return &hypervisor{t, l, driver.ConsoleEndpoint{Host: "0.0.0.0", Port: l.Addr().(*net.TCPAddr).Port}}
}

func (h *hypervisor) accept() net.Conn {
	conn, err := h.l.Accept()
	require.NoError(h.t, err)
	h.t.Cleanup(func() { _ = conn.Close() })
	require.NoError(h.t, conn.SetDeadline(time.Now().Add(time.Minute)))
	return conn
}

func request(kind string) *consolestream.Request {
	return &consolestream.Request{InstanceID: "i", Kind: kind, MaxSessions: 2}
}

func send(t *testing.T, to io.Writer, text string) {
	t.Helper()
	_, err := io.WriteString(to, text)
	require.NoError(t, err)
}

func expect(t *testing.T, from io.Reader, text string) {
	t.Helper()
	got := make([]byte, len(text))
	_, err := io.ReadFull(from, got)
	require.NoError(t, err)
	require.Equal(t, text, string(got))
}

func expectEOF(t *testing.T, from io.Reader) {
	t.Helper()
	rest, err := io.ReadAll(from)
	require.NoError(t, err)
	require.Empty(t, rest)
}

// Viewers on the other end of RPC streams share one connection, up to the limit.
func TestSerialIsShared(t *testing.T) {
	t.Parallel()
	h, d, pool := newHypervisor(t), &Dialer{}, rpc.NewPool(nil)
	defer pool.Close()
	server, err := rpc.NewServer("127.0.0.1:0", nil, hclog.NewNullLogger())
	require.NoError(t, err)
	defer server.Close()
	rpc.HandleStream(server, consolestream.Method, rpc.ServerOnly, func(ctx context.Context, st rpc.Stream) error {
		return consolestream.Serve(ctx, st, func(ctx context.Context, req *consolestream.Request) (io.ReadWriteCloser,
			error) {
			return d.Open(ctx, req, &h.at)
		})
	})
	go server.Serve()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	open := func() io.ReadWriteCloser {
		conn, err := consolestream.Open(ctx, pool, server.Addr().String(), request("serial"))
		require.NoError(t, err)
		return conn
	}
	a, b, guest := open(), open(), h.accept()
	_, err = consolestream.Open(ctx, pool, server.Addr().String(), request("vnc"))
	require.True(t, structs.IsKind(err, structs.KindBusy), "%v", err)
	send(t, guest, "login: ")
	for _, viewer := range []io.ReadWriteCloser{a, b} {
		expect(t, viewer, "login: ")
		send(t, viewer, "root")
		expect(t, guest, "root")
		require.NoError(t, viewer.Close())
	}
	expectEOF(t, guest)

	a, guest = open(), h.accept()
	send(t, guest, "power off")
	require.NoError(t, guest.Close())
	expect(t, a, "power off")
	expectEOF(t, a)
	require.Eventually(t, func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return len(d.guests) == 0
	}, time.Minute, time.Millisecond)
}

func TestSlowViewerStopsNoOther(t *testing.T) {
	t.Parallel()
	h, d := newHypervisor(t), &Dialer{}
	slow, err := d.Open(t.Context(), request("serial"), &h.at)
	require.NoError(t, err)
	fast, err := d.Open(t.Context(), request("serial"), &h.at)
	require.NoError(t, err)
	guest, block := h.accept(), string(make([]byte, 16<<10))
	for range 2 * maxUnread / len(block) {
		send(t, guest, block)
		expect(t, fast, block)
	}
	_, err = io.ReadAll(slow)
	require.ErrorIs(t, err, errTooSlow)
}

// openVNC plays the hypervisor up to the choice of a security type. The result of Open is on done.
func openVNC(h *hypervisor, d *Dialer, offer string) (guest net.Conn, done chan error) {
	done = make(chan error, 1)
	go func() {
		conn, err := d.Open(h.t.Context(), request("vnc"), &h.at)
		if err == nil {
			_, err = io.WriteString(conn, "ClientInit")
			_ = conn.Close()
		}
		done <- err
	}()
	guest = h.accept()
	send(h.t, guest, rfbVersion)
	expect(h.t, guest, rfbVersion)
	send(h.t, guest, offer)
	return guest, done
}

const securityOK = "\x00\x00\x00\x00"

func TestVNCWithoutSecurity(t *testing.T) {
	t.Parallel()
	guest, done := openVNC(newHypervisor(t), &Dialer{}, "\x02\x02\x01")
	expect(t, guest, "\x01")
	send(t, guest, securityOK)
	expect(t, guest, "ClientInit")
	require.NoError(t, <-done)
}

func TestVNCPassword(t *testing.T) {
	t.Parallel()
	h := newHypervisor(t)
	h.at.Password = "secret"
	guest, done := openVNC(h, &Dialer{}, "\x01\x02")
	expect(t, guest, "\x02")
	send(t, guest, "0123456789abcdef")
	response, _ := hex.DecodeString("752440ee2bfcc2a0d9013fd20371e23b") // openssl enc -des-ecb -K cea6c64ea62e0000
	expect(t, guest, string(response))
	send(t, guest, "\x00\x00\x00\x01")
	require.ErrorContains(t, <-done, "rejected the credentials")
}

func TestVeNCrypt(t *testing.T) {
	t.Parallel()
	issuer := httptest.NewTLSServer(nil) // for its certificate
	issuer.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(issuer.Certificate())
	dialer := func(roots *x509.CertPool) *Dialer {
		return &Dialer{VeNCrypt: func() (*tls.Config, error) { return &tls.Config{RootCAs: roots}, nil }}
	}
	begin := func(roots *x509.CertPool) (*tls.Conn, chan error) {
		guest, done := openVNC(newHypervisor(t), dialer(roots), "\x02\x01\x13")
		expect(t, guest, "\x13")
		send(t, guest, "\x00\x02")
		expect(t, guest, "\x00\x02")
		send(t, guest, "\x00\x02\x00\x00\x01\x01\x00\x00\x01\x04")
		expect(t, guest, "\x00\x00\x01\x04")
		send(t, guest, "\x01")
		return tls.Server(guest, issuer.TLS), done
	}
	guest, done := begin(trusted)
	send(t, guest, securityOK)
	expect(t, guest, "ClientInit")
	require.NoError(t, <-done)

	guest, done = begin(x509.NewCertPool())
	require.Error(t, guest.Handshake())
	require.ErrorContains(t, <-done, "unknown authority")

	_, done = openVNC(newHypervisor(t), dialer(trusted), "\x01\x01")
	require.ErrorContains(t, <-done, "want VeNCrypt")
}
