package console

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// maxUnread is the output that a viewer may be behind. Waiting for a slower one would stop the
// other viewers and the guest's writes.
const maxUnread = 1 << 20

var errTooSlow = structs.Errorf(structs.KindTimeout, "the viewer reads the serial console too slowly")

// serialPort shares one connection among the viewers of a serial port, because QEMU accepts only
// one at a time. Every viewer gets all output, and the input of all viewers is merged.
type serialPort struct {
	mu      sync.Mutex // guards the fields of the port and of its viewers
	conn    net.Conn   // nil without viewers
	viewers map[*viewer]struct{}
}

type viewer struct {
	port    *serialPort
	conn    net.Conn
	changed sync.Cond // of unread or err
	unread  bytes.Buffer
	err     error // set when the viewer is detached
}

// attach adds a viewer. The first one connects to e.
func (p *serialPort) attach(ctx context.Context, e *driver.ConsoleEndpoint) (io.ReadWriteCloser, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn == nil {
		conn, err := dial(ctx, e)
		if err != nil {
			return nil, err
		}
		p.conn, p.viewers = conn, map[*viewer]struct{}{}
		go p.broadcast(conn)
	}
	v := &viewer{port: p, conn: p.conn}
	v.changed.L = &p.mu
	p.viewers[v] = struct{}{}
	return v, nil
}

// broadcast passes the output of conn to its viewers until conn ends.
func (p *serialPort) broadcast(conn net.Conn) {
	buf := make([]byte, 32<<10)
	for {
		n, err := conn.Read(buf)
		p.mu.Lock()
		for v := range p.viewers {
			if v.conn != conn { // the port has a new connection
				break
			}
			v.unread.Write(buf[:n])
			v.changed.Broadcast()
			if err != nil {
				v.detach(io.EOF)
			} else if v.unread.Len() > maxUnread {
				v.detach(errTooSlow)
			}
		}
		p.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// detach removes the viewer, and closes the connection after the last one. The caller holds the
// port's lock.
func (v *viewer) detach(reason error) {
	if v.err != nil {
		return
	}
	v.err = reason
	v.changed.Broadcast()
	delete(v.port.viewers, v)
	if len(v.port.viewers) == 0 {
		_ = v.conn.Close()
		v.port.conn = nil
	}
}

func (v *viewer) Read(p []byte) (int, error) {
	v.port.mu.Lock()
	defer v.port.mu.Unlock()
	for v.unread.Len() == 0 {
		if v.err != nil {
			return 0, v.err
		}
		v.changed.Wait()
	}
	return v.unread.Read(p)
}

func (v *viewer) Write(p []byte) (int, error) {
	v.port.mu.Lock()
	err := v.err
	v.port.mu.Unlock()
	if err != nil {
		return 0, io.ErrClosedPipe
	}
	return v.conn.Write(p)
}

func (v *viewer) Close() error {
	v.port.mu.Lock()
	defer v.port.mu.Unlock()
	v.unread.Reset()
	v.detach(io.EOF)
	return nil
}
