package connlimit

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// site is a server whose requests last until their client leaves, except those for /. Those for
// /hold count as authenticated.
type site struct {
	t        *testing.T
	listener *Listener
}

func newSite(t *testing.T, limits Limits) *site {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	l := New(tcp, limits)
	server := &http.Server{ConnState: l.Track, ConnContext: WithConn}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hold" {
			Keep(r.Context())
		}
		if r.URL.Path != "/" {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	})
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return &site{t, l}
}

func (s *site) dial(from byte) net.Conn {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, from)}}
	c, err := dialer.Dial("tcp", s.listener.Addr().String())
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	require.NoError(s.t, c.SetDeadline(time.Now().Add(time.Minute)))
	return c
}

func answers(c net.Conn, path string) bool {
	_, _ = io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: x\r\n\r\n")
	_, err := http.ReadResponse(bufio.NewReader(c), nil)
	return err == nil
}

func TestIdleConnectionsKeepNobodyOut(t *testing.T) {
	t.Parallel()
	s := newSite(t, Limits{Total: 8, PerAddress: 4})
	busy := s.dial(2)
	require.True(t, answers(busy, "/hold"))
	for i := range 60 {
		_, _ = io.WriteString(s.dial(byte(2+i%3)), "GET / HTTP/1.1\r\nSlow: ")
	}
	for i := range 20 {
		require.True(t, answers(s.dial(byte(2+i%3)), "/anonymous"))
	}
	require.True(t, answers(s.dial(2), "/"))
	require.True(t, answers(s.dial(9), "/"))
	require.Equal(t, 8, s.listener.Open())
	require.NoError(t, busy.SetDeadline(time.Now().Add(50*time.Millisecond)))
	_, err := busy.Read(make([]byte, 1))
	require.ErrorContains(t, err, "timeout", "a request in progress was cut off")
}

func TestBusyConnectionsAreLimited(t *testing.T) {
	t.Parallel()
	s := newSite(t, Limits{Total: 6, PerAddress: 2, Proxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.3/32")}})
	first := s.dial(2)
	require.True(t, answers(first, "/hold"))
	require.True(t, answers(s.dial(2), "/hold"))
	require.False(t, answers(s.dial(2), "/"), "beyond the limit of the address")
	for range 4 {
		require.True(t, answers(s.dial(3), "/hold"))
	}
	require.False(t, answers(s.dial(4), "/"), "beyond the total")

	require.NoError(t, first.Close())
	require.Eventually(t, func() bool { return s.listener.Open() == 5 }, time.Minute, time.Millisecond)
	require.True(t, answers(s.dial(2), "/"))
}

func TestSource(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{"10.0.0.1:5": "10.0.0.1/32", "[::ffff:10.0.0.1]:5": "10.0.0.1/32",
		"[2001:db8::1:2]:5": "2001:db8::/64", "[fe80::1%eth0]:5": "fe80::/64"} {
		require.Equal(t, want, Source(address).String())
	}
}
