package simnet

import (
	"io"
	"net/netip"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCutHoldsOneDirectionAndKeepsTheOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, a, b := New(), netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
		sender, listener := n.Attach(a), n.Attach(b).Listen(1)
		out, err := sender.Dial(t.Context(), listener.Addr().String())
		require.NoError(t, err)
		in, err := listener.Accept()
		require.NoError(t, err)
		n.SetQuality(a, b, Quality{Delay: time.Second, Loss: 0.5})
		n.Cut(a, b, time.Minute)
		for _, c := range []byte("in order") {
			_, _ = out.Write([]byte{c})
		}
		_, _ = in.Write([]byte{1})
		require.NoError(t, out.SetDeadline(time.Now().Add(time.Second)))
		_, err = out.Read(make([]byte, 1))
		require.NoError(t, err)
		require.NoError(t, in.SetDeadline(time.Now().Add(50*time.Second)))
		_, err = in.Read(make([]byte, 1))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)

		sender.Close()
		require.NoError(t, in.SetDeadline(time.Time{}))
		data, err := io.ReadAll(in)
		require.NoError(t, err)
		require.Equal(t, "in order", string(data))
	})
}
