package fake

import (
	"context"
	"io"
	"net"
	"sync"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// ConsoleEndpoint implements driver.Driver. All consoles of a host share one port.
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
		port, err := d.consoles.port()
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
// It sends each a notice and disconnects.
type consoleServer struct {
	mu       sync.Mutex
	listener net.Listener // nil until the first console, because a process may have thousands of hosts
	closed   bool
}

func (s *consoleServer) port() (int, error) {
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
		go serveConsoles(listener)
	}
	return s.listener.Addr().(*net.TCPAddr).Port, nil
}

func serveConsoles(listener net.Listener) {
	for {
		viewer, err := listener.Accept()
		if err != nil {
			return
		}
		_, _ = io.WriteString(viewer, "The fake driver only simulates this instance, so it has no console.\r\n")
		_ = viewer.Close()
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
