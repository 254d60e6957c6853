package rpc

import (
	"io"
	"net"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/yamux"
	"github.com/stretchr/testify/require"
)

func TestStreamKeepsOnlyASmallBuffer(t *testing.T) {
	t.Parallel()
	from, to := streamPair(t)
	s := &netStream{conn: to}
	keepsBufferAfterBurst := func(frames ...int) bool {
		for _, size := range frames {
			_, err := from.Write(make([]byte, size))
			require.NoError(t, err)
		}
		_, err := from.Session().Ping() // the frames arrive before it
		require.NoError(t, err)
		waited := time.Minute
		for _, size := range frames {
			_, err := io.ReadFull(to, make([]byte, size))
			require.NoError(t, err)
			s.shrink(size, waited)
			waited = 0
		}
		return !reflect.ValueOf(to).Elem().FieldByName("recvBuf").IsNil()
	}
	require.False(t, keepsBufferAfterBurst(keptBytes/2, keptBytes/2, keptBytes/2))
	require.False(t, keepsBufferAfterBurst(20*keptBytes, 1))
	require.True(t, keepsBufferAfterBurst(keptBytes/2, 1))
}

// streamPair returns the ends of a stream in memory.
func streamPair(t *testing.T) (from, to *yamux.Stream) {
	end := func(conn *yamux.Stream, err error) *yamux.Stream {
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Session().Close() })
		return conn
	}
	a, b := net.Pipe()
	client, _ := yamux.Client(a, nil) // the default configuration is valid
	server, _ := yamux.Server(b, nil)
	return end(client.OpenStream()), end(server.AcceptStream())
}
