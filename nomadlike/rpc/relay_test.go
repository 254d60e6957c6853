package rpc

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func TestRelay(t *testing.T) {
	t.Parallel()
	ctx, ca := t.Context(), newAuthority(t)
	serverTLS, err := NewTLS(ca.issue(t, "server.r.kilonova"))
	require.NoError(t, err)
	clientTLS, err := NewTLS(ca.issue(t, "client.r.kilonova"))
	require.NoError(t, err)
	behind := newPeer(t, false, nil)
	front, err := NewServer("127.0.0.1:0", serverTLS, hclog.NewNullLogger())
	require.NoError(t, err)
	t.Cleanup(front.Close)
	front.Relay("", NewPool(nil), behind.addr())
	go front.Serve()
	addr := front.Addr().String()
	pool := func(tls *TLS) *Pool {
		p := NewPool(tls)
		t.Cleanup(p.Close)
		return p
	}
	client, local := pool(clientTLS), pool(serverTLS)
	local.SetLocal(addr, front)

	for _, p := range []*Pool{pool(serverTLS), local} {
		for range 2 {
			_, err = Call[echo](ctx, p, addr, "Server", &echo{})
			require.NoError(t, err)
		}
		st, err := p.OpenStream(ctx, addr, "Count")
		require.NoError(t, err)
		require.NoError(t, st.Send(&echo{N: 1}))
		require.NoError(t, st.Recv(&echo{}))
		require.ErrorIs(t, st.Recv(&echo{}), io.EOF)
		st.Close()

		st, err = p.OpenStream(ctx, addr, "Hold")
		require.NoError(t, err)
		<-behind.entered
		st.Close()
		require.Eventually(t, func() bool { return behind.canceled.Swap(0) == 1 }, time.Minute, time.Millisecond)
	}

	_, err = Call[echo](ctx, client, addr, "Echo", &echo{})
	require.NoError(t, err)
	forged := context.WithValue(ctx, hostCallKey{}, &hostCall{"Server", Identity{Server: true}})
	_, err = Call[echo](forged, client, addr, "Server", &echo{})
	require.ErrorContains(t, err, "only be called by servers")

	two, err := client.head(ctx, "Echo", &echo{}, &callHeader{Method: "Server"}, &echo{})
	require.NoError(t, err)
	conn, err := client.open(ctx, addr, two)
	require.NoError(t, err)
	answers, err := io.ReadAll(conn)
	require.NoError(t, err)
	require.NotEmpty(t, answers)
	require.NotContains(t, string(answers), "server", "a second call on the stream would have the relay's rights")

	behind.s.Close()
	_, err = Call[echo](ctx, client, addr, "Echo", &echo{})
	require.True(t, structs.IsKind(err, structs.KindUnavailable), err)
}
