package attach

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/coder/websocket"
)

// ListenAddress returns the address for PORT, :PORT, HOST:PORT or a path with a folder, and nil for other
// texts. HOST is an IP address or localhost; the default is 127.0.0.1.
func ListenAddress(text string) net.Addr {
	if filepath.Base(text) != text {
		return &net.UnixAddr{Net: "unix", Name: text}
	}
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		port = text
	}
	if host == "" || host == "localhost" {
		host = "127.0.0.1"
	}
	at, err := netip.ParseAddrPort(net.JoinHostPort(host, port))
	if err != nil {
		return nil
	}
	return net.TCPAddrFromAddrPort(at)
}

// Listen connects each VNC viewer that comes to an address to the screen of the instance with an id. It
// prints the address to Out, and returns nil when ctx ends.
func (s *Session) Listen(ctx context.Context, id string, at net.Addr) error {
	_, revoke, err := s.create(ctx, id, "vnc") // a viewer would not show why there is no console
	if err != nil {
		return err
	}
	revoke()
	listener, err := listen(at)
	if err != nil {
		return err
	}
	defer listener.Close()
	notes := log.New(s.Err, "", 0) // serializes the lines of the viewers
	if tcp, ok := at.(*net.TCPAddr); !ok {
		if err := os.Chmod(at.String(), 0o600); err != nil {
			return err
		}
	} else if tcp.IP.IsLoopback() {
		notes.Print("Every user of this machine can use the console, without a password.")
	} else {
		notes.Print("Anyone who reaches this port can use the console, without a password or encryption.")
	}
	notes.Print("Waiting for VNC viewers. Ctrl-C ends.")
	if _, err := fmt.Fprintln(s.Out, listener.Addr()); err != nil {
		return err
	}
	var viewers sync.WaitGroup
	defer viewers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	for {
		viewer, err := listener.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		viewers.Go(func() {
			defer viewer.Close()
			notes.Print("A viewer has connected.")
			if err := s.relay(ctx, id, viewer); err != nil && ctx.Err() == nil {
				notes.Printf("A viewer was disconnected: %v", err)
			}
		})
	}
}

// listen is net.Listen, but first removes a unix socket that refuses connections. A command that was killed
// leaves such a socket behind.
func listen(at net.Addr) (net.Listener, error) {
	if file, err := os.Lstat(at.String()); err == nil && at.Network() == "unix" && file.Mode().Type() == os.ModeSocket {
		conn, err := net.Dial("unix", at.String())
		if err == nil {
			_ = conn.Close()
		} else if errors.Is(err, syscall.ECONNREFUSED) {
			_ = os.Remove(at.String()) // Listen reports a socket that remains
		}
	}
	return net.Listen(at.Network(), at.String())
}

// relay connects a viewer to a console of its own, because the URL of an earlier one may have expired.
func (s *Session) relay(ctx context.Context, id string, viewer net.Conn) error {
	address, revoke, err := s.create(ctx, id, "vnc")
	if err != nil {
		return err
	}
	defer revoke()
	ws, err := s.dial(ctx, address)
	if err != nil {
		return err
	}
	defer func() { _ = ws.CloseNow() }()
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	context.AfterFunc(ctx, func() { _ = viewer.Close() }) // ends a write to a viewer that does not read
	screen := websocket.NetConn(ctx, ws, websocket.MessageBinary)
	go func() {
		_, _ = io.Copy(screen, viewer)
		leave()
	}()
	return printConsole(ctx, viewer, ws)
}
