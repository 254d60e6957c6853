package fake

import (
	"context"
	"io"
	"math"
	"net"
	"sync"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// ConsoleEndpoint implements driver.Driver. The screens of a host share one port, and its other
// consoles another.
func (d *Driver) ConsoleEndpoint(ctx context.Context,
	req *driver.ConsoleEndpointRequest) (e *driver.ConsoleEndpoint, err error) {
	err = d.read(ctx, "console_endpoint", req.InstanceID, func(g *guest) error {
		switch req.Kind {
		case driver.ConsoleVNC, driver.ConsoleSPICE, driver.ConsoleSerial, driver.ConsoleRDP, driver.ConsoleMKS:
		default:
			return invalid("console kind %q: vnc, spice, serial, mks or rdp is right", req.Kind)
		}
		if g.off() {
			return wrongState(g, "shown on a console")
		}
		server, serve := &d.consoles, sendNotice
		if req.Kind == driver.ConsoleVNC {
			server, serve = &d.screens, showScreen
		}
		port, err := server.port(serve)
		if err != nil {
			return driver.Errorf(driver.KindUnavailable, "listen for consoles: %v", err)
		}
		e = &driver.ConsoleEndpoint{Host: "127.0.0.1", Port: port}
		if req.Kind == driver.ConsoleSPICE {
			e.TLSPort = port
		} else if req.Kind == driver.ConsoleRDP {
			e.Preconnection = g.ID
		}
		return nil
	})
	return e, err
}

// consoleServer holds the port of the consoles, so that viewers reach no other program on the machine.
type consoleServer struct {
	mu       sync.Mutex
	listener net.Listener // nil until the first console, because a process may have thousands of hosts
	closed   bool
}

func (s *consoleServer) port(serve func(io.ReadWriter)) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return 0, net.ErrClosed
	}
	if s.listener == nil {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return 0, err
		}
		s.listener = listener
		go serveConsoles(listener, serve)
	}
	return s.listener.Addr().(*net.TCPAddr).Port, nil
}

// serveConsoles serves viewers until the listener is closed, and then disconnects them.
func serveConsoles(listener net.Listener, serve func(io.ReadWriter)) {
	listening, cancel := context.WithCancel(context.Background())
	defer cancel()
	for {
		viewer, err := listener.Accept()
		if err != nil {
			return
		}
		go func() {
			defer viewer.Close()
			stop := context.AfterFunc(listening, func() { _ = viewer.Close() })
			defer stop()
			serve(viewer)
		}()
	}
}

func sendNotice(viewer io.ReadWriter) {
	_, _ = io.WriteString(viewer, "The fake driver only simulates this instance, so it has no console.\r\n")
}

// showScreen opens a VNC session (RFC 6143) with a screen that stays blank, and ignores all input.
func showScreen(viewer io.ReadWriter) {
	const (
		size   = "\x02\x80\x01\xe0"                                                 // 640 by 480
		pixels = "\x20\x18\x00\x01\x00\xff\x00\xff\x00\xff\x10\x08\x00\x00\x00\x00" // RGB in 32 bits
		title  = "\x00\x00\x00\x04fake"
	)
	for _, step := range []struct {
		message     string
		answerBytes int64
	}{
		{"RFB 003.008\n", 12},
		{"\x01\x01", 1},         // the only security type is None
		{"\x00\x00\x00\x00", 1}, // it has succeeded
		{size + pixels + title, math.MaxInt64},
	} {
		_, _ = io.WriteString(viewer, step.message) // after a failure the read fails, too
		if _, err := io.CopyN(io.Discard, viewer, step.answerBytes); err != nil {
			return
		}
	}
}

func (s *consoleServer) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	if s.listener != nil {
		_ = s.listener.Close()
	}
}
