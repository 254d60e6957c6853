package network

import (
	"context"
	"net"
	"net/netip"
	"path/filepath"

	"github.com/mdlayher/socket"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/client/network/nsthread"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Dial opens a TCP connection from the services of a network. The error is KindUnavailable if the
// host cannot try, for example because the network has no services here.
func (a *Agent) Dial(ctx context.Context, id structs.NetworkID, to netip.AddrPort) (net.Conn, error) {
	family, address := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: to.Addr().As16(), Port: int(to.Port())})
	if to.Addr().Is4() {
		family, address = unix.AF_INET, &unix.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}
	}
	// A net.Dialer would keep a thread in the namespace for as long as an instance does not answer.
	var c *socket.Conn
	err := nsthread.Inside(filepath.Join(a.cfg.NamespaceDir, serviceNamespace+string(id)), func() (err error) {
		c, err = socket.Socket(family, unix.SOCK_STREAM, 0, "tcp", nil)
		return err
	})
	if err != nil {
		err = structs.Errorf(structs.KindUnavailable, "%w", err)
	} else if _, err = c.Connect(ctx, address); err == nil {
		return dialed{c, to}, nil
	}
	if c != nil {
		_ = c.Close()
	}
	return nil, err
}

// dialed is a connected socket as a net.Conn.
type dialed struct {
	*socket.Conn
	to netip.AddrPort
}

func (s dialed) LocalAddr() net.Addr  { return &net.TCPAddr{} }
func (s dialed) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(s.to) }
