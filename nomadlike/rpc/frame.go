// Package rpc carries the calls between agents, and Raft's connections, over one TCP port. The
// first byte of a connection selects the protocol. An RPC connection is a yamux session. All of it
// can run inside mutual TLS.
//
// A stream carries one call at a time, unlike in net/rpc. So a caller that closes its stream
// cancels the handler, and a call can go on as a stream of values in both directions. Errors
// keep their structs.Kind.
package rpc

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

// The first byte of a connection selects its protocol.
const (
	byteRaft byte = 0x01
	byteRPC  byte = 0x02
	byteJoin byte = 0x03
	// byteRegion comes before TLS, and one of the others follows within it.
	byteRegion byte = 0x04
)

const (
	// maxFrame is the maximum length of a frame in bytes.
	maxFrame = 64 << 20
	// firstPart is how much of a frame the reader allocates before the bytes have arrived.
	firstPart = 64 << 10
	// smallBuffer is the size up to which a borrowed buffer serves any frame.
	smallBuffer = 64 << 10
)

// callHeader is the first frame of a call.
type callHeader struct {
	Method    string `codec:"m"`
	TimeoutMS int64  `codec:"t"` // time until the caller's deadline; 0 if it has none
	// For is the agent whose call a server forwards. It is ignored unless a server sends it.
	For *Identity `codec:"for,omitempty"`
	// Region is the caller's, in a call between regions. It is ignored with TLS.
	Region string `codec:"region,omitempty"`
	// Last forbids further calls on the stream. A relay would pass their headers on unchecked.
	Last bool `codec:"last,omitempty"`
}

// replyHeader precedes the result of a unary call, and is the end of a stream.
type replyHeader struct {
	Kind    structs.Kind `codec:"k"`
	Message string       `codec:"e"`
	Failed  bool         `codec:"f"`
	Changed bool         `codec:"c,omitempty"` // structs.Error.Changed
	Reason  string       `codec:"r,omitempty"` // structs.Error.Reason
	Stalled bool         `codec:"s,omitempty"` // the error is ErrStalled
	// Reusable says that the stream accepts another call.
	Reusable bool `codec:"u,omitempty"`
}

// ErrStalled is the answer of a server that cannot follow the leader. It keeps its identity in a reply.
var ErrStalled = structs.Errorf(structs.KindUnavailable, "this server cannot follow the leader: use another one")

func replyOf(err error) replyHeader {
	if err == nil {
		return replyHeader{}
	}
	h := replyHeader{Kind: structs.KindOf(err), Message: err.Error(), Failed: true, Changed: structs.IsChanged(err),
		Stalled: errors.Is(err, ErrStalled)}
	if e, ok := errors.AsType[*structs.Error](err); ok {
		h.Reason = e.Reason
	}
	return h
}

func (h replyHeader) err() error {
	if !h.Failed {
		return nil
	}
	if h.Stalled {
		return ErrStalled
	}
	return &structs.Error{Kind: h.Kind, Message: h.Message, Changed: h.Changed, Reason: h.Reason}
}

// appendFrame appends the encoded v with its length before it.
func appendFrame(b []byte, v any) ([]byte, error) {
	start := len(b)
	b, err := msgpack.Append(b, v)
	length := binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen64), uint64(len(b)-start))
	return slices.Insert(b, start, length...), err
}

// sized is a value that may be large, and can estimate the length of its encoding.
type sized interface{ Size() int }

// Large frames have buffers of their own, so that a small frame that waits for its reader holds little.
var smallBuffers, largeBuffers = sync.Pool{New: newBuffer}, sync.Pool{New: newBuffer}

func newBuffer() any { return new([]byte) }

func buffersFor(size int) *sync.Pool {
	if size > smallBuffer {
		return &largeBuffers
	}
	return &smallBuffers
}

// writeFrames writes frames with one call of to.Write. It borrows the buffer, because a server has
// several idle streams for each host.
func writeFrames(to io.Writer, values ...any) (err error) {
	size := 0
	if last, ok := values[len(values)-1].(sized); ok {
		size = last.Size()
	}
	buffer := buffersFor(size).Get().(*[]byte)
	b := slices.Grow((*buffer)[:0], size)
	for _, v := range values {
		if b, err = appendFrame(b, v); err != nil {
			return err
		}
	}
	// A large buffer is kept only for sized values, because no others would take it.
	if _, err = to.Write(b); err == nil && cap(b) <= max(smallBuffer, 2*size) {
		*buffer = b
		buffersFor(cap(b)).Put(buffer)
	}
	return err
}

// newReader returns a reader for the frames of a stream. Its buffer is small, because yamux has one.
func newReader(stream io.Reader) *bufio.Reader { return bufio.NewReaderSize(stream, 128) }

// borrow returns an empty buffer for a frame of that size, which may have to grow.
func borrow(size int) []byte { return (*buffersFor(size).Get().(*[]byte))[:0] }

// giveBack lets other frames use a buffer.
func giveBack(b []byte) { buffersFor(cap(b)).Put(&b) }

// readBytes reads a frame. With borrowed, it takes the buffer from borrow when the frame begins.
func readBytes(r *bufio.Reader, limit uint64, borrowed bool) ([]byte, error) {
	n, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}
	if n > limit {
		return nil, fmt.Errorf("rpc: frame too large: %d bytes (want at most %d)", n, limit)
	}
	var b []byte
	if borrowed {
		b = borrow(int(n))
	}
	for have := 0; have < int(n) && err == nil; have = len(b) {
		b = append(b, make([]byte, min(int(n)-have, max(firstPart, 4*have)))...)
		_, err = io.ReadFull(r, b[have:])
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return b, err
}
