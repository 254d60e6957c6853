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
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The first byte of a connection selects its protocol.
const (
	byteRaft byte = 0x01
	byteRPC  byte = 0x02
	byteJoin byte = 0x03
)

const (
	// maxFrame is the maximum length of a frame in bytes.
	maxFrame = 64 << 20
	// firstPart is how much of a frame the reader allocates before the bytes have arrived.
	firstPart = 64 << 10
)

// callHeader is the first frame of a call.
type callHeader struct {
	Method    string `codec:"m"`
	TimeoutMS int64  `codec:"t"` // time until the caller's deadline; 0 if it has none
	// For is the agent whose call a server forwards. It is ignored unless a server sends it.
	For *Identity `codec:"for,omitempty"`
}

// replyHeader precedes the result of a unary call, and is the end of a stream.
type replyHeader struct {
	Kind    structs.Kind `codec:"k"`
	Message string       `codec:"e"`
	Failed  bool         `codec:"f"`
	Changed bool         `codec:"c,omitempty"` // structs.Error.Changed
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
	return replyHeader{Kind: structs.KindOf(err), Message: err.Error(), Failed: true, Changed: structs.IsChanged(err),
		Stalled: errors.Is(err, ErrStalled)}
}

func (h replyHeader) err() error {
	if !h.Failed {
		return nil
	}
	if h.Stalled {
		return ErrStalled
	}
	return &structs.Error{Kind: h.Kind, Message: h.Message, Changed: h.Changed}
}

// writeFrame writes the encoded v with its length before it. The caller flushes w.
func writeFrame(w *bufio.Writer, v any) error {
	b, err := structs.Encode(v)
	if err != nil {
		return err
	}
	var n [binary.MaxVarintLen64]byte
	if _, err := w.Write(n[:binary.PutUvarint(n[:], uint64(len(b)))]); err != nil {
		return err
	}
	_, err = w.Write(b)
	return err
}

var writers = sync.Pool{New: func() any { return bufio.NewWriter(nil) }}

// writeFrames writes small frames with one call of to.Write. It borrows the buffer, because a server
// has several idle streams for each host.
func writeFrames(to io.Writer, values ...any) error {
	w := writers.Get().(*bufio.Writer)
	defer writers.Put(w)
	w.Reset(to)
	defer w.Reset(nil)
	for _, v := range values {
		if err := writeFrame(w, v); err != nil {
			return err
		}
	}
	return w.Flush()
}

// newReader returns a reader for the frames of a stream. Its buffer is small, because yamux has one.
func newReader(stream io.Reader) *bufio.Reader { return bufio.NewReaderSize(stream, 128) }

func readBytes(r *bufio.Reader, limit uint64) ([]byte, error) {
	n, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}
	if n > limit {
		return nil, fmt.Errorf("rpc: frame too large: %d bytes (want at most %d)", n, limit)
	}
	var b []byte
	for have := 0; have < int(n) && err == nil; have = len(b) {
		b = append(b, make([]byte, min(int(n)-have, max(firstPart, 4*have)))...)
		_, err = io.ReadFull(r, b[have:])
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return b, err
}
