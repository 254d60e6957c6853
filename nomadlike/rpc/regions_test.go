package rpc

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

// A foreign server reaches the regions' methods only, and no other certificate reaches those.
func TestRegionsReachOnlyTheirMethods(t *testing.T) {
	t.Parallel()
	east, west, stranger := newAuthority(t), newAuthority(t), newAuthority(t)
	load := func(a *authority, name string) *TLS {
		loaded, err := NewTLS(a.issue(t, name))
		require.NoError(t, err)
		return loaded
	}
	s, err := NewServer("127.0.0.1:0", load(east, "server.east.kilonova"), hclog.NewNullLogger())
	require.NoError(t, err)
	defer s.Close()
	var removed atomic.Bool
	regions := s.Regions(func() map[string][][]byte {
		if removed.Load() {
			return nil
		}
		return map[string][][]byte{"west": {west.cert.Raw}}
	})
	who := func(ctx context.Context, _ *string) (*string, error) { return new(CallerRegion(ctx)), nil }
	Handle(s, "Raft.Propose", ServerOnly, who)
	Handle(regions, "Region.Who", ServerOnly, who)
	HandleConn(regions, "Region.Echo", func(_ context.Context, conn net.Conn) { _, _ = io.Copy(conn, conn) })
	HandleConn(regions, "Region.Panic", func(context.Context, net.Conn) { panic("a bug") })
	go s.Serve()
	addr := s.Addr().String()
	trustEast := func() map[string][][]byte { return map[string][][]byte{"east": {east.cert.Raw}} }
	pool := func(a *authority, name string, asRegion bool) *Pool {
		files := a.issue(t, name)
		files.CA = east.issue(t, "unused").CA // so that the caller does not give up by itself
		loaded, err := NewTLS(files)
		require.NoError(t, err)
		p := NewPool(loaded)
		if asRegion {
			p = p.Regions("north", trustEast)
		}
		t.Cleanup(p.Close)
		return p
	}
	call := func(p *Pool, method string) error {
		_, err := Call[string](t.Context(), p, addr, method, new(string))
		return err
	}
	foreign := pool(west, "server.east.kilonova", true)
	name, err := Call[string](t.Context(), foreign, addr, "Region.Who", new(string))
	require.NoError(t, err)
	require.Equal(t, "west", *name, "the CA decides, not a name")
	require.ErrorContains(t, call(foreign, "Raft.Propose"), "unknown RPC method")
	require.ErrorContains(t, call(pool(east, "server.east.kilonova", false), "Region.Who"), "unknown RPC method")
	for _, p := range []*Pool{pool(west, "server.east.kilonova", false), pool(west, "client.west.kilonova", false),
		pool(west, "client.west.kilonova", true), pool(stranger, "server.west.kilonova", true),
		pool(east, "client.east.kilonova", true)} {
		require.Error(t, call(p, "Region.Who"))
		require.Error(t, call(p, "Raft.Propose"))
	}
	for _, p := range []*Pool{foreign, pool(west, "server.east.kilonova", false)} {
		if conn, err := p.dial(t.Context(), addr, byteRaft, false); err == nil {
			require.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
			_, err = conn.Read(make([]byte, 1))
			require.NotContains(t, err.Error(), "timeout", "a connection for Raft is closed")
			_ = conn.Close()
		}
	}

	conn, err := foreign.OpenConn(t.Context(), addr, "Region.Panic")
	require.NoError(t, err)
	_, err = conn.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF, "a panic ends only its call")

	conn, err = foreign.OpenConn(t.Context(), addr, "Region.Echo")
	require.NoError(t, err)
	_, err = conn.Write([]byte("x"))
	require.NoError(t, err)
	_, err = conn.Read(make([]byte, 1))
	require.NoError(t, err)
	removed.Store(true)
	require.Error(t, call(foreign, "Region.Who"))
	_, err = conn.Read(make([]byte, 1))
	require.Error(t, err, "the open calls of a removed region end")
}
