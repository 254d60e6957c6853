package rpc

import (
	"bufio"
	"context"
	"time"

	"github.com/hashicorp/yamux"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxIdle limits the streams that a session keeps for later calls. Each is a goroutine of the other agent.
const maxIdle = 16

// callStream carries unary calls, one after the other. A call on a stream that is open already takes one
// packet in each direction instead of three.
type callStream struct {
	conn *yamux.Stream
	r    *bufio.Reader
}

// read decodes the next frame into v.
func (c *callStream) read(l limits, v any) error {
	frame, err := l.readBytes(c.r)
	if err != nil {
		return err
	}
	if len(frame) > keptBytes {
		c.conn.Shrink()
	}
	return structs.Decode(frame, v)
}

// take returns an idle stream or a new one. See Pool.open for the goroutine.
func (s *session) take(ctx context.Context) (*callStream, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	select {
	case c := <-s.idle:
		return c, nil
	default:
	}
	opened, failed := make(chan *callStream), make(chan error, 1)
	go func() {
		conn, err := s.conn.OpenStream()
		if err != nil {
			failed <- err
			return
		}
		select {
		case opened <- &callStream{conn, newReader(conn)}:
		case <-ctx.Done():
			_ = conn.Close()
		}
	}()
	select {
	case c := <-opened:
		return c, nil
	case err := <-failed:
		return nil, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// call sends an encoded request and decodes the result into resp. If ctx ends first, it closes the
// stream, which cancels the handler.
func (s *session) call(ctx context.Context, request []byte, l limits, resp any) error {
	c, err := s.take(ctx)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { abort(c.conn) })
	go func() {
		if _, err := c.conn.Write(request); err != nil {
			abort(c.conn)
		}
	}()
	var h replyHeader
	if err = c.read(l, &h); err == nil && !h.Failed {
		err = c.read(l, resp)
	}
	if !stop() || err != nil || !h.Reusable || !s.keep(c) {
		go abort(c.conn)
	}
	if err != nil {
		return err
	}
	return h.err()
}

// keep makes a stream idle. It returns false if there are enough.
func (s *session) keep(c *callStream) bool {
	select {
	case s.idle <- c:
		return true
	default:
		return false
	}
}

// abort ends the reads of a stream and closes it. The deadline comes first, because Close may block.
func abort(conn *yamux.Stream) {
	_ = conn.SetReadDeadline(time.Now())
	_ = conn.Close()
}
