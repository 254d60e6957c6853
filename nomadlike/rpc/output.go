package rpc

import (
	"bytes"
	"encoding/binary"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// largestJoined is the most data that an output copies in order to save system calls.
	largestJoined = 16 << 10
	// corkTime is how long a corked output collects frames.
	corkTime = 20 * time.Millisecond
)

var joinBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// output joins the writes of a yamux session into few packets. yamux writes the header of a frame
// and its data one after the other, which would cost two packets and wake the receiver twice.
type output struct {
	conn   io.Writer
	failed func() // called when a delayed write has failed

	corked atomic.Bool // a timer will call uncork

	mu      sync.Mutex    // held during writes
	pending *bytes.Buffer // nil if empty, because a server has many idle sessions
	inFrame bool          // the last write was a header, and its data follow
	err     error         // of the first write that failed
}

// cork delays the next frames by at most corkTime, and sends them together. It never blocks.
func (o *output) cork() {
	if o.corked.CompareAndSwap(false, true) {
		time.AfterFunc(corkTime, o.uncork)
	}
}

// push ends the delay of cork early. It never blocks.
func (o *output) push() {
	if o.corked.Load() {
		go o.uncork()
	}
}

func (o *output) uncork() {
	o.mu.Lock()
	o.corked.Store(false)
	err := o.flush()
	if o.mu.Unlock(); err != nil {
		o.failed()
	}
}

// Write buffers a frame's header until its data follow, and small frames while o is corked.
func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.pending == nil {
		o.pending = joinBuffers.Get().(*bytes.Buffer)
	}
	n, _ := o.pending.Write(p[:min(len(p), largestJoined)])
	o.inFrame = !o.inFrame && announcesData(p)
	if (o.inFrame || o.corked.Load()) && o.pending.Len() < largestJoined {
		return n, o.err
	}
	if o.flush() == nil && n < len(p) {
		_, o.err = o.conn.Write(p[n:])
	}
	return len(p), o.err
}

// announcesData reports whether a yamux header is that of a frame with data.
func announcesData(header []byte) bool {
	const headerBytes, dataFrame = 12, 0
	return len(header) == headerBytes && header[1] == dataFrame && binary.BigEndian.Uint32(header[8:]) > 0
}

// flush sends the pending bytes. The caller holds mu.
func (o *output) flush() error {
	if o.pending == nil {
		return o.err
	}
	if o.err == nil {
		_, o.err = o.conn.Write(o.pending.Bytes())
	}
	o.pending.Reset()
	joinBuffers.Put(o.pending)
	o.pending = nil
	return o.err
}
