// Package consolestream carries the bytes of a guest's console between a server and the client of
// the guest's host, over an RPC stream.
//
// A VNC stream begins with the viewer's ClientInit message: the client has done the security
// handshake with the hypervisor, and the server does its own with the viewer.
package consolestream

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Method is the name of the client's stream method.
const Method = "Client.Console"

// SSH is the kind of a stream to port 22 of a guest.
const SSH = "ssh"

// openTimeout limits the time until the client has connected to the console.
const openTimeout = 20 * time.Second

// Request is the first value of a stream.
type Request struct {
	HostID     structs.HostID     `codec:"h"`
	InstanceID structs.InstanceID `codec:"i"`
	Kind       string             `codec:"k"` // vnc, spice, serial or SSH
	// MaxSessions limits the streams of the instance. The client counts them, because it sees those
	// of all servers.
	MaxSessions int `codec:"max"`
	// NetworkID and Address are those of the guest's own port, for SSH.
	NetworkID structs.NetworkID `codec:"n,omitempty"`
	Address   string            `codec:"a,omitempty"`
}

// chunk is every other value. The client's first one is empty, and confirms the connection.
type chunk struct {
	Data []byte `codec:"d,omitempty"`
}

// Open connects to a console through the client at addr. The connection ends with ctx. Errors:
// KindBusy at req.MaxSessions, KindConflict if the guest does not run, KindNotSupported if it has
// no such console.
func Open(ctx context.Context, pool *rpc.Pool, addr string, req *Request) (io.ReadWriteCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer time.AfterFunc(openTimeout, cancel).Stop()
	st, err := pool.OpenStream(ctx, addr, Method)
	if err != nil {
		cancel()
		return nil, err
	}
	c := &conn{st: st, cancel: cancel}
	if err = st.Send(req); err == nil {
		err = st.Recv(&chunk{})
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// Serve is the client's side of Open. It copies between st and the console that dial returns until
// one of them ends. The context of dial limits only the time to connect.
func Serve(ctx context.Context, st rpc.Stream,
	dial func(context.Context, *Request) (io.ReadWriteCloser, error)) error {
	var req Request
	if err := st.Recv(&req); err != nil {
		return err
	}
	dialing, cancel := context.WithTimeout(ctx, openTimeout)
	console, err := dial(dialing, &req)
	cancel()
	if err != nil {
		return err
	}
	defer func() { _ = console.Close() }()
	defer context.AfterFunc(ctx, func() { _ = console.Close() })()
	if err := st.Send(&chunk{}); err != nil {
		return err
	}
	server := &conn{st: st}
	go func() { // ends with the stream
		_, _ = io.Copy(console, server)
		_ = console.Close()
	}()
	_, err = io.Copy(server, console)
	return err
}

// conn reads and writes the chunks of a stream.
type conn struct {
	st     rpc.Stream
	cancel context.CancelFunc
	rest   []byte // received and not read yet
}

func (c *conn) Read(p []byte) (int, error) {
	for len(c.rest) == 0 {
		var next chunk
		if err := c.st.Recv(&next); err != nil {
			return 0, err
		}
		c.rest = next.Data
	}
	n := copy(p, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}

func (c *conn) Write(p []byte) (int, error) {
	// A receiver in the same process gets the value itself, and the caller reuses p.
	if err := c.st.Send(&chunk{Data: bytes.Clone(p)}); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (c *conn) Close() error {
	c.st.Close()
	c.cancel()
	return nil
}
