package simulator

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"io"
	"io/fs"
	"net"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// Each call has a connection of its own, with one request and one response in gob. After that, the
// connection of a watch has a byte for each event, and that of a pipe its data.

func init() {
	gob.Register([]any{})
	gob.Register(wmi.Object{})
}

var (
	_ = []wmi.Service{(*Host)(nil), (*Client)(nil)}
	_ = []wmi.Machine{(*Host)(nil), (*Client)(nil)}
)

// sentinels are the errors that errors.Is still finds after they have crossed a socket.
var sentinels = []error{wmi.ErrInUse, wmi.ErrDiskFull, fs.ErrPermission, fs.ErrNotExist, fs.ErrExist}

type wireError struct {
	WMI       *wmi.Error
	Text      string
	Sentinels []string
}

func (e *wireError) Error() string { return e.Text }

func (e *wireError) Unwrap() (wrapped []error) {
	for _, text := range e.Sentinels {
		wrapped = append(wrapped, filter(sentinels, func(s error) bool { return s.Error() == text })...)
	}
	return wrapped
}

func toWire(err error) *wireError {
	if err == nil {
		return nil
	}
	e := &wireError{Text: err.Error()}
	e.WMI, _ = errors.AsType[*wmi.Error](err)
	for _, s := range filter(sentinels, func(s error) bool { return errors.Is(err, s) }) {
		e.Sentinels = append(e.Sentinels, s.Error())
	}
	return e
}

// bufferedConn keeps gob from reading beyond its message.
type bufferedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

// Serve answers Clients until Stop, and then returns nil. It closes l. It has no authentication and
// lets callers remove files, so l must be reachable only by the test.
func (h *Host) Serve(l net.Listener) error {
	defer l.Close()
	defer context.AfterFunc(h.ctx, func() { _ = l.Close() })()
	for {
		conn, err := l.Accept()
		if err != nil {
			if h.ctx.Err() != nil {
				return nil
			}
			return err
		}
		h.locked(func() { // orders wg.Go before the wait in Stop
			if h.ctx.Err() != nil {
				_ = conn.Close()
				return
			}
			h.wg.Go(func() { h.serve(bufferedConn{conn, bufio.NewReader(conn)}) })
		})
	}
}

func (h *Host) serve(conn bufferedConn) {
	ctx, cancel := context.WithCancel(h.ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	var r request
	if gob.NewDecoder(conn.reader).Decode(&r) != nil {
		return
	}
	reply := func(answer response, err error) bool {
		answer.Error = toWire(err)
		return gob.NewEncoder(conn).Encode(answer) == nil && err == nil
	}
	drain := func(to io.Writer) {
		h.wg.Go(func() {
			_, _ = io.Copy(to, conn)
			cancel()
		})
	}
	switch r.Op {
	case "Watch":
		if events, err := h.Watch(ctx, r.Namespace, r.Text); reply(response{}, err) {
			drain(io.Discard)
			for range events {
				_, _ = conn.Write([]byte{0}) // drain notices a closed connection
			}
		}
	case "Dial":
		pipe, err := h.Dial(ctx, r.Path)
		if err == nil {
			context.AfterFunc(ctx, func() { _ = pipe.Close() })
		}
		if reply(response{}, err) {
			drain(pipe)
			_, _ = io.Copy(conn, pipe)
		}
	case "VMs":
		reply(response{Texts: h.VMs()}, nil)
	case "Sessions":
		reply(response{Texts: h.Sessions()}, nil)
	case "Violations":
		reply(response{Texts: h.Violations()}, nil)
	default:
		reply(h.handle(ctx, r))
	}
}

// Client implements wmi.Service and wmi.Machine with a Host that serves in another process.
type Client struct {
	layer
	address string
}

// Dial returns a client of the host at a TCP address. Each call connects anew, and fails with
// wmi.Unreachable while no host is there.
func Dial(address string) *Client {
	c := &Client{address: address}
	c.send = func(ctx context.Context, r request) (response, error) {
		conn, answer, err := c.open(ctx, r)
		if err == nil {
			_ = conn.Close()
		}
		return answer, err
	}
	return c
}

// open sends a request, and returns the connection after a response without an error.
func (c *Client) open(ctx context.Context, r request) (net.Conn, response, error) {
	var answer response
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.address)
	if err != nil {
		return nil, answer, contextOr(ctx, comError(wmi.Unreachable, "%v", err))
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	reader := bufio.NewReader(conn)
	if err = gob.NewEncoder(conn).Encode(r); err == nil {
		err = gob.NewDecoder(reader).Decode(&answer)
	}
	switch {
	case err != nil:
		err = contextOr(ctx, comError(wmi.CallFailed, "%v", err))
	case answer.Error == nil:
		return bufferedConn{conn, reader}, answer, nil
	case answer.Error.WMI != nil:
		err = answer.Error.WMI
	default:
		err = answer.Error
	}
	_ = conn.Close()
	return nil, response{}, err
}

func contextOr(ctx context.Context, err error) error {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= 0 {
		<-ctx.Done() // a dial can notice the deadline before the context does
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// Watch implements wmi.Service.
func (c *Client) Watch(ctx context.Context, namespace wmi.Namespace, wql string) (<-chan struct{}, error) {
	conn, _, err := c.open(ctx, request{Op: "Watch", Namespace: namespace, Text: wql})
	if err != nil {
		return nil, err
	}
	events := make(chan struct{}, 1)
	go func() {
		defer close(events)
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		for buffer := make([]byte, 64); ; {
			if _, err := conn.Read(buffer); err != nil {
				return
			}
			if len(events) == 0 {
				events <- struct{}{}
			}
		}
	}()
	return events, nil
}

// Dial implements wmi.Machine.
func (c *Client) Dial(ctx context.Context, pipe string) (net.Conn, error) {
	conn, _, err := c.open(ctx, request{Op: "Dial", Path: pipe})
	return conn, err
}

func (c *Client) texts(ctx context.Context, op string) ([]string, error) {
	r, err := c.send(ctx, request{Op: op})
	return r.Texts, err
}

// VMs calls Host.VMs.
func (c *Client) VMs(ctx context.Context) ([]string, error) { return c.texts(ctx, "VMs") }

// Sessions calls Host.Sessions.
func (c *Client) Sessions(ctx context.Context) ([]string, error) { return c.texts(ctx, "Sessions") }

// Violations calls Host.Violations.
func (c *Client) Violations(ctx context.Context) ([]string, error) { return c.texts(ctx, "Violations") }
