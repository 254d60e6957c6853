// Package blobstream transfers the bytes of a blob over an RPC stream: between servers, from a
// server to a host, and between hosts.
//
// The caller sends a BlobRequest. The other side answers with BlobChunks. The first one has the
// size of the whole blob, or says that the other side is busy and where else the blob may be found.
package blobstream

import (
	"context"
	"errors"
	"io"

	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Chunk is the number of bytes in one message.
const Chunk = 256 << 10

// Busy is the error of Open when the other side serves as many callers as it can. Its kind is
// KindUnavailable.
type Busy struct {
	// Hosts are RPC addresses of hosts that may have the bytes.
	Hosts []string
}

var errBusy = structs.Errorf(structs.KindUnavailable,
	"too many transfers of this image, try again or use another source")

// Error implements error.
func (b *Busy) Error() string { return errBusy.Error() }

// Unwrap returns an error with the kind of Busy.
func (b *Busy) Unwrap() error { return errBusy }

// Send answers a BlobRequest: it sends the bytes of r from offset on. r must begin at the start of
// the blob, and size is that of the whole blob. If sent is not nil, it is called with the length of
// each chunk that was sent. Send returns nil if the caller closes the stream early.
func Send(st rpc.Stream, r io.Reader, size, offset int64, sent func(n int)) error {
	if offset > 0 {
		if err := skip(r, offset); err != nil {
			return structs.Errorf(structs.KindInvalid, "cannot read from offset %d: %w", offset, err)
		}
	}
	for first := true; ; first = false {
		buf := make([]byte, Chunk) // Send may keep the slice, so it cannot be reused
		n, rerr := io.ReadFull(r, buf)
		if n > 0 || first {
			if err := st.Send(&BlobChunk{Size: size, Data: buf[:n]}); err != nil {
				return nil
			}
			if sent != nil {
				sent(n)
			}
		}
		if errors.Is(rerr, io.EOF) || errors.Is(rerr, io.ErrUnexpectedEOF) {
			return nil
		}
		if rerr != nil {
			return rerr
		}
	}
}

func skip(r io.Reader, n int64) error {
	if s, ok := r.(io.Seeker); ok {
		_, err := s.Seek(n, io.SeekStart)
		return err
	}
	_, err := io.CopyN(io.Discard, r, n)
	return err
}

// Reader reads the bytes of a blob from the requested offset on.
type Reader struct {
	Size int64 // of the whole blob
	st   rpc.Stream
	buf  []byte
}

// Open requests a blob from the agent at addr. method must be a stream method that answers with
// Send. The stream ends when ctx does, or with Close.
func Open(ctx context.Context, pool *rpc.Pool, addr, method string, req *BlobRequest) (*Reader, error) {
	st, err := pool.OpenStream(ctx, addr, method)
	if err != nil {
		return nil, err
	}
	var first BlobChunk
	if err = st.Send(req); err == nil {
		err = st.Recv(&first)
	}
	if err == nil && first.Busy {
		err = &Busy{Hosts: first.Hosts}
	}
	if err != nil {
		st.Close()
		return nil, err
	}
	return &Reader{Size: first.Size, st: st, buf: first.Data}, nil
}

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	for len(r.buf) == 0 {
		var c BlobChunk
		if err := r.st.Recv(&c); err != nil {
			return 0, err
		}
		r.buf = c.Data
	}
	n := copy(p, r.buf)
	r.buf = r.buf[n:]
	return n, nil
}

// Close ends the stream and unblocks a pending Read.
func (r *Reader) Close() error { r.st.Close(); return nil }
