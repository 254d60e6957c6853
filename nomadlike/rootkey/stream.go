package rootkey

import (
	"bufio"
	"io"

	"github.com/minio/sio"
	"golang.org/x/crypto/chacha20poly1305"
)

// sealedKeyBytes is the length of a stream's beginning: a sealed key that encrypts only this stream.
const sealedKeyBytes = headerBytes + chacha20poly1305.NonceSizeX + Size + chacha20poly1305.Overhead

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

// SealStream is Seal for a snapshot. The caller must close the result, which does not close w.
func (r *Ring) SealStream(w io.Writer, label []byte) (io.WriteCloser, error) {
	if r.keys.Load() == nil {
		return nopCloser{w}, nil
	}
	key := random(Size)
	if _, err := w.Write(r.Seal(key, label)); err != nil {
		return nil, err
	}
	return sio.EncryptWriter(nopCloser{w}, sio.Config{Key: key, MinVersion: sio.Version20})
}

// OpenStream decrypts the size bytes that SealStream wrote, and returns their original size.
func (r *Ring) OpenStream(sealed io.Reader, size int64, label []byte) (io.Reader, int64, error) {
	in := bufio.NewReader(sealed)
	head, _ := in.Peek(sealedKeyBytes) // the caller's next read repeats an error
	if len(head) < sealedKeyBytes || head[0] != marker {
		return in, size, nil
	}
	key, err := r.Open(head, label)
	if err != nil {
		return nil, 0, err
	}
	_, _ = in.Discard(sealedKeyBytes)
	plainSize, err := sio.DecryptedSize(uint64(size - sealedKeyBytes))
	if err != nil {
		return nil, 0, err
	}
	plain, err := sio.DecryptReader(in, sio.Config{Key: key, MinVersion: sio.Version20})
	return plain, int64(plainSize), err
}
