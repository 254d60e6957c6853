package metadata

import (
	"context"
	"errors"
	"net"
	"net/http"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

type connKey struct{}

func withConn(ctx context.Context, c net.Conn) context.Context {
	if wrapped, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = wrapped.NetConn()
	}
	return context.WithValue(ctx, connKey{}, c)
}

// limitHops sets the time to live of the packets that answer a request.
func limitHops(r *http.Request, hops int) error {
	c, ok := r.Context().Value(connKey{}).(*net.TCPConn)
	if !ok {
		return errors.New("cannot set the hop limit: the request has no TCP connection")
	}
	if c.RemoteAddr().(*net.TCPAddr).IP.To4() != nil {
		return ipv4.NewConn(c).SetTTL(hops)
	}
	return ipv6.NewConn(c).SetHopLimit(hops)
}
