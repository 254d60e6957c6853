// Package console connects a client to the consoles of its guests, for the sessions that servers
// open.
package console

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/consolestream"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Dialer opens sessions and counts them. The zero value is ready, and safe for concurrent use.
type Dialer struct {
	// VeNCrypt, if set, returns the TLS configuration for VNC consoles on TCP ports. They must then
	// offer VeNCrypt with X.509 certificates.
	VeNCrypt func() (*tls.Config, error)

	mu     sync.Mutex
	guests map[structs.InstanceID]*guest // those with sessions
}

type guest struct {
	sessions int // guarded by Dialer.mu
	serial   serialPort
}

// Open connects to the console at e. ctx limits only the time to connect. It returns KindBusy if
// the instance has req.MaxSessions sessions.
func (d *Dialer) Open(ctx context.Context, req *consolestream.Request,
	e *driver.ConsoleEndpoint) (io.ReadWriteCloser, error) {
	return d.open(req, func(g *guest) (io.ReadWriteCloser, error) {
		switch kind := driver.ConsoleKind(req.Kind); {
		case kind == driver.ConsoleSerial:
			return g.serial.attach(ctx, e)
		case kind == driver.ConsoleVNC, kind == driver.ConsoleMKS && e.WebSocketURL != "":
			return d.dialVNC(ctx, e)
		case kind == driver.ConsoleSPICE && e.Password == "":
			return dial(ctx, e)
		}
		return nil, structs.Errorf(structs.KindNotSupported,
			"cannot relay this %s console (want vnc, serial, mks on a WebSocket, or spice without a password)",
			req.Kind)
	})
}

// OpenWith is Open for a connection that no driver offers.
func (d *Dialer) OpenWith(req *consolestream.Request, connect func() (net.Conn, error)) (io.ReadWriteCloser, error) {
	return d.open(req, func(*guest) (io.ReadWriteCloser, error) {
		conn, err := connect()
		return timedConn{conn}, err
	})
}

func (d *Dialer) open(req *consolestream.Request,
	connect func(*guest) (io.ReadWriteCloser, error)) (io.ReadWriteCloser, error) {
	g, release, err := d.reserve(req)
	if err != nil {
		return nil, err
	}
	conn, err := connect(g)
	if err != nil {
		release()
		return nil, err
	}
	return &session{conn, sync.OnceValue(func() error {
		defer release()
		return conn.Close()
	})}, nil
}

// reserve counts a session until release is called.
func (d *Dialer) reserve(req *consolestream.Request) (g *guest, release func(), err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if g = d.guests[req.InstanceID]; g == nil {
		g = &guest{}
	}
	if g.sessions >= req.MaxSessions {
		return nil, nil, structs.Errorf(structs.KindBusy, "instance %s has %d console sessions, which is the limit",
			req.InstanceID, g.sessions)
	}
	if d.guests == nil {
		d.guests = map[structs.InstanceID]*guest{}
	}
	g.sessions++
	d.guests[req.InstanceID] = g
	return g, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if g.sessions--; g.sessions == 0 {
			delete(d.guests, req.InstanceID)
		}
	}, nil
}

// session may be closed more than once.
type session struct {
	io.ReadWriter
	close func() error
}

func (s *session) Close() error { return s.close() }

func dial(ctx context.Context, e *driver.ConsoleEndpoint) (net.Conn, error) {
	if e.WebSocketURL != "" {
		return dialWebSocket(ctx, e)
	}
	network, addr := "unix", e.Socket
	if addr == "" {
		if e.Port == 0 {
			return nil, structs.Errorf(structs.KindNotSupported, "the console has neither a socket nor a plain TCP port")
		}
		network, addr = "tcp", net.JoinHostPort(dialHost(e), strconv.Itoa(e.Port))
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, structs.Errorf(structs.KindUnavailable, "connect to the console: %w", err)
	}
	return timedConn{conn}, nil
}

// writeTimeout ends a session whose guest reads no input. While a write waits, the session would
// not notice that its viewer has left, and would count towards the limit.
const writeTimeout = time.Minute

type timedConn struct{ net.Conn }

func (c timedConn) Write(p []byte) (int, error) {
	_ = c.SetWriteDeadline(time.Now().Add(writeTimeout))
	return c.Conn.Write(p)
}

// dialHost returns the console's host, or the loopback address if it listens on all addresses.
func dialHost(e *driver.ConsoleEndpoint) string {
	switch e.Host {
	case "", "0.0.0.0":
		return "127.0.0.1"
	case "::":
		return "::1"
	}
	return e.Host
}
