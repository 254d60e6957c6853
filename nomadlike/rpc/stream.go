package rpc

import (
	"bufio"
	"context"
	"errors"
	"io"
	"reflect"
	"sync"
	"time"

	"github.com/hashicorp/yamux"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Stream transfers values in both directions. One goroutine may call Send while another calls Recv.
type Stream interface {
	// Send sends v, a pointer to a value. Neither side may change the value afterwards, because a
	// receiver in the same process gets it without a copy.
	Send(v any) error
	// Recv stores the next value in v, a pointer to the type that was sent or to one that decodes
	// it. It returns io.EOF when the other side has ended the stream without an error.
	Recv(v any) error
	// Close ends the stream and cancels the context of the other side.
	Close()
}

// part precedes each value of a stream over the network. The last one has End set and the handler's
// error instead of a value.
type part struct {
	End   bool        `codec:"e"`
	Reply replyHeader `codec:"r"`
}

// netStream is one end of a stream over the network.
type netStream struct {
	conn   *yamux.Stream
	r      *bufio.Reader
	w      io.Writer // for values; it writes to conn
	limits limits
	cancel context.CancelFunc
	wmu    sync.Mutex
	ended  bool
	burst  int             // bytes read since the last wait of burstGap
	ctx    context.Context // of the handler; nil on the caller's side
	ahead  chan received   // values from readAhead; nil on the caller's side, where Recv reads the connection
}

// received is an encoded value, or the error that ended the stream.
type received struct {
	frame []byte
	err   error
}

func newNetStream(conn *yamux.Stream, r *bufio.Reader, w io.Writer, l limits, cancel context.CancelFunc) *netStream {
	return &netStream{conn: conn, r: r, w: w, limits: l, cancel: cancel}
}

// readAhead reads one value in advance. This is how a handler that only sends notices through its
// context that the caller has gone. It returns when the stream or ctx ends.
func (s *netStream) readAhead() {
	for {
		frame, err := s.read()
		select {
		case s.ahead <- received{frame, err}:
		case <-s.ctx.Done():
			return
		}
		if err != nil {
			s.cancel()
			return
		}
	}
}

// next returns the next encoded value.
func (s *netStream) next() ([]byte, error) {
	if s.ahead == nil {
		return s.read()
	}
	select {
	case got := <-s.ahead:
		return got.frame, got.err
	default:
	}
	select {
	case got := <-s.ahead:
		return got.frame, got.err
	case <-s.ctx.Done():
		return nil, structs.Errorf(structs.KindUnavailable, "stream ended: %w", s.ctx.Err())
	}
}

func (s *netStream) Send(v any) error {
	s.wmu.Lock()
	defer s.wmu.Unlock()
	if s.ended {
		return io.ErrClosedPipe
	}
	return writeFrames(s.w, &part{}, v)
}

func (s *netStream) Recv(v any) error {
	frame, err := s.next()
	if err != nil {
		return err
	}
	if s.borrows() {
		defer giveBack(frame)
	}
	return structs.Decode(frame, v)
}

// borrows reports whether the frames of values are in borrowed buffers. A simulator receives gigabytes of
// views when its hosts connect. Frames from clients get none: a client could hold a large buffer by
// announcing a frame and never sending it.
func (s *netStream) borrows() bool { return s.limits == fromServer }

const (
	// keptBytes is the size of a request, a reply or a burst of frames up to which yamux's buffer
	// is kept.
	keptBytes = 4 << 10
	// burstGap is the wait for a frame that ends a burst.
	burstGap = 100 * time.Millisecond
)

// shrink frees yamux's buffer if it may have grown large, because most streams are idle for long. A
// stream's handler always frees it, because most handlers receive only one value.
func (s *netStream) shrink(frameBytes int, waited time.Duration) {
	if waited > burstGap {
		s.burst = 0
	}
	s.burst += frameBytes
	if isHandler := s.ahead != nil; isHandler || s.burst > keptBytes {
		s.conn.Shrink()
	}
}

// read reads the next encoded value from the connection. Its errors are those of Recv.
func (s *netStream) read() ([]byte, error) {
	var p part
	began := time.Now()
	err := s.limits.readFrame(s.r, &p)
	waited := time.Since(began)
	if err == nil && p.End {
		if err := p.Reply.err(); err != nil {
			return nil, err
		}
		return nil, io.EOF
	}
	var frame []byte
	if err == nil && s.borrows() {
		frame, err = readBytes(s.r, s.limits.bytes, true)
	} else if err == nil {
		frame, err = s.limits.readBytes(s.r)
	}
	if err == nil {
		s.shrink(len(frame), waited)
		return frame, nil
	}
	s.cancel()
	if errors.Is(err, io.EOF) || errors.Is(err, yamux.ErrStreamClosed) {
		return nil, structs.Errorf(structs.KindUnavailable, "the other side closed the connection")
	}
	return nil, structs.Errorf(structs.KindUnavailable, "stream broken: %w", err)
}

// finish sends the handler's result, which ends the stream.
func (s *netStream) finish(err error) {
	s.wmu.Lock()
	if !s.ended {
		s.ended = true
		_ = writeFrames(s.conn, &part{End: true, Reply: replyOf(err)})
	}
	s.wmu.Unlock()
}

func (s *netStream) Close() {
	s.cancel()
	_ = s.conn.Close()
}

// localStream is one end of a stream within the process. It passes values as pointers, without
// encoding.
type localStream struct {
	in, out chan any
	ctx     context.Context // shared by both ends
	cancel  context.CancelFunc
	result  chan error // receives the handler's result; nil at the handler's end
	peer    *localStream
	final   error
	ended   bool
}

// newLocalPair returns the ends of a stream for the caller and the handler. The stream ends with
// either context.
func newLocalPair(caller, server context.Context) (here, there *localStream, ctx context.Context) {
	ctx, cancel := context.WithCancel(caller)
	stop := context.AfterFunc(server, cancel)
	a, b := make(chan any, 16), make(chan any, 16)
	end := func() { stop(); cancel() }
	here = &localStream{in: a, out: b, ctx: ctx, cancel: end, result: make(chan error, 1)}
	there = &localStream{in: b, out: a, ctx: ctx, cancel: end, peer: here}
	return here, there, ctx
}

func (s *localStream) Send(v any) error {
	select {
	case s.out <- v:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

func (s *localStream) Recv(v any) error {
	if s.ended {
		return s.final
	}
	select {
	case got := <-s.in:
		return assign(v, got)
	default:
	}
	select {
	case got := <-s.in:
		return assign(v, got)
	case err := <-s.result:
		select { // values that were sent before the end come first
		case got := <-s.in:
			s.result <- err
			return assign(v, got)
		default:
		}
		s.ended, s.final = true, err
		if err == nil {
			s.final = io.EOF
		}
		return s.final
	case <-s.ctx.Done():
		return structs.Errorf(structs.KindUnavailable, "stream ended: %w", s.ctx.Err())
	}
}

// assign copies the value that src points to into dst. It converts between two types through their
// encoding, as the network does.
func assign(dst, src any) error {
	d, s := reflect.ValueOf(dst), reflect.ValueOf(src)
	if s.Kind() == reflect.Pointer {
		s = s.Elem()
	}
	if d.Kind() == reflect.Pointer && s.Type().AssignableTo(d.Elem().Type()) {
		d.Elem().Set(s)
		return nil
	}
	encoded, err := structs.Encode(src)
	if err != nil {
		return err
	}
	return structs.Decode(encoded, dst)
}

func (s *localStream) finish(err error) { s.peer.result <- err }

func (s *localStream) Close() { s.cancel() }
