package inspect

import (
	"compress/bzip2"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/mikelolasagasti/xz"
)

// Decompress returns the unpacked data of r, where compression is a result of Compression. It returns
// errors.ErrUnsupported unless that is Gzip, Bzip2, XZ or Zstd. The header of xz and zstd chooses the
// size of a dictionary in memory, which window limits, in bytes. Closing the result does not close r.
func Decompress(compression string, r io.Reader, window uint32) (io.ReadCloser, error) {
	switch compression {
	case Gzip:
		return gzip.NewReader(r)
	case Bzip2:
		return io.NopCloser(bzip2.NewReader(r)), nil
	case XZ:
		x, err := xz.NewReader(r, window)
		return io.NopCloser(x), err
	case Zstd: // without goroutines, which would share r with the caller
		z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(uint64(window)))
		if err != nil {
			return nil, err
		}
		return z.IOReadCloser(), nil
	}
	return nil, errors.ErrUnsupported
}

// beginning returns up to HeadSize bytes that a decompressor delivers before any error.
func beginning(compression string, packed io.Reader) []byte {
	const window = 32 << 20 // servers do this for each upload
	r, err := Decompress(compression, packed, window)
	if err != nil {
		return nil
	}
	defer func() { _ = r.Close() }()
	head, _ := io.ReadAll(io.LimitReader(r, HeadSize))
	return head
}
