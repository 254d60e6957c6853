package local

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// network carries all traffic between hosts. A link that is cut holds its data back, and delivers it
// when it is mended, as TCP would.
type network struct {
	t   testing.TB
	ctx context.Context
	wg  sync.WaitGroup

	mu      sync.Mutex
	cut     map[link]chan struct{} // closed when the link is mended
	proxies map[string]string      // by link and real address
}

type link [2]structs.HostID

func between(a, b structs.HostID) link { return link{min(a, b), max(a, b)} }

func newNetwork(t testing.TB) *network {
	ctx, cancel := context.WithCancel(context.Background())
	n := &network{t: t, ctx: ctx, cut: map[link]chan struct{}{}, proxies: map[string]string{}}
	t.Cleanup(func() {
		cancel()
		n.wg.Wait()
	})
	return n
}

// cutLink returns the function that mends it.
func (n *network) cutLink(a, b structs.HostID) (mend func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	mended := make(chan struct{})
	n.cut[between(a, b)] = mended
	return func() { close(mended) }
}

func (n *network) await(ctx context.Context, l link) {
	n.mu.Lock()
	mended := n.cut[l]
	n.mu.Unlock()
	if mended != nil {
		select {
		case <-mended:
		case <-ctx.Done():
		}
	}
}

// linkConn is one end of a connection over a link. It sends the address of a proxy in place of that
// of an endpoint, so that daemons use the link, too.
type linkConn struct {
	net.Conn
	network *network
	link    link
	ctx     context.Context
	cancel  context.CancelFunc
}

func (n *network) over(l link, conn net.Conn) *linkConn {
	ctx, cancel := context.WithCancel(n.ctx)
	return &linkConn{conn, n, l, ctx, cancel}
}

func (c *linkConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}

func (c *linkConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.network.await(c.ctx, c.link)
	return n, err
}

func (c *linkConn) Write(p []byte) (int, error) {
	c.network.await(c.ctx, c.link)
	var answer response
	if len(p) > 4 && len(p) < 512 && structs.Decode(p[4:], &answer) == nil && answer.Endpoint.Address != "" {
		answer.Endpoint.Address = c.network.proxy(c.link, answer.Endpoint.Address)
		return len(p), send(c.Conn, &answer)
	}
	return c.Conn.Write(p)
}

func (n *network) proxy(l link, address string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	key := string(l[0]+l[1]) + address
	if n.proxies[key] == "" {
		// Another address than the stores', so that it never takes a port that one needs again.
		listener, err := net.Listen("tcp", "127.0.0.2:0")
		require.NoError(n.t, err)
		context.AfterFunc(n.ctx, func() { _ = listener.Close() })
		n.proxies[key] = listener.Addr().String()
		n.wg.Go(func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				n.wg.Go(func() { n.relay(n.over(l, conn), address) })
			}
		})
	}
	return n.proxies[key]
}

func (n *network) relay(client *linkConn, address string) {
	defer client.Close()
	n.await(n.ctx, client.link)
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	defer context.AfterFunc(n.ctx, func() { _ = server.Close() })()
	n.wg.Go(func() {
		_, _ = io.Copy(server, client)
		_ = server.Close()
	})
	_, _ = io.Copy(client, server)
}
