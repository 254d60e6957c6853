package s3

import (
	"bytes"
	"context"
	"crypto/md5" //nolint:gosec // an ETag is an MD5
	"encoding/base64"
	"encoding/hex"
	"hash"
	"io"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Body is data to store, with what the client says about it. Nothing is stored unless Reader reaches io.EOF.
type Body struct {
	io.Reader
	Size   int64
	AtMost bool   // the data may be shorter than Size
	MD5    []byte // or nil
	// Algorithm is that of the checksum to compute, or "". Checksum, if set, returns the client's value after
	// the data was read, or "".
	Algorithm string
	Checksum  func() string
}

// Data describes the data of a Body.
type Data struct {
	Size     int64
	ETag     string
	Checksum objects.Checksum
}

const bufferSize = 256 << 10

var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

var errIncomplete = invalid("IncompleteBody", "The body does not have the announced number of bytes.")

// Copy writes the data to w, and then verifies it.
func (b *Body) Copy(w io.Writer) (d Data, err error) {
	if err := CheckAlgorithm(b.Algorithm); err != nil {
		return d, err
	}
	var checksum hash.Hash
	if b.Algorithm != "" {
		checksum = algorithms[b.Algorithm].new()
		w = io.MultiWriter(w, checksum)
	}
	etag := md5.New() //nolint:gosec // as above
	if d.Size, err = b.copyHashing(w, etag); err != nil {
		return d, err
	}
	if d.Size < b.Size && !b.AtMost {
		return d, errIncomplete
	}
	if d.ETag = hex.EncodeToString(etag.Sum(nil)); b.MD5 != nil && !bytes.Equal(b.MD5, etag.Sum(nil)) {
		return d, invalid("BadDigest", "The Content-MD5 you specified did not match what we received.")
	}
	if checksum == nil {
		return d, nil
	}
	d.Checksum = objects.Checksum{Algorithm: b.Algorithm, Value: base64.StdEncoding.EncodeToString(checksum.Sum(nil))}
	if b.Checksum != nil && b.Checksum() != "" && b.Checksum() != d.Checksum.Value {
		return d, badChecksum(b.Algorithm)
	}
	return d, nil
}

func badChecksum(algorithm string) error {
	return invalid("BadDigest", "The %s you specified did not match the calculated checksum.", algorithm)
}

// copyHashing copies the data to w and h. MD5 is the slowest part of an upload, so h gets a goroutine of its own
// if the data is large.
func (b *Body) copyHashing(w io.Writer, h hash.Hash) (size int64, err error) {
	const ahead = 4 // buffers
	toHash := func(p []byte) {
		h.Write(p)
		buffers.Put((*[bufferSize]byte)(p[:bufferSize]))
	}
	if b.Size > bufferSize {
		queue, done, hashNow := make(chan []byte, ahead), make(chan struct{}), toHash
		go func() {
			defer close(done)
			for p := range queue {
				hashNow(p)
			}
		}()
		defer func() { close(queue); <-done }()
		toHash = func(p []byte) { queue <- p }
	}
	for err == nil {
		p := buffers.Get().(*[bufferSize]byte)[:0]
		for n := 0; len(p) < bufferSize && err == nil; p = p[:len(p)+n] { // io.ReadFull would hide some errors
			n, err = b.Read(p[len(p):bufferSize])
		}
		if size += int64(len(p)); err != nil && err != io.EOF {
			return size, err
		} else if size > b.Size {
			return size, errIncomplete
		}
		if _, err := w.Write(p); err != nil {
			return size, err
		}
		toHash(p)
	}
	return size, nil
}

// admit counts an upload as running. Its bytes take disk space before they count in the quota, so those of a
// project's running uploads have the same limit.
func (s *Service) admit(project structs.ProjectID, size int64) (done func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Limits.Bytes >= 0 && s.receiving[project] > s.Limits.Bytes {
		return nil, structs.Errorf(structs.KindBusy, "The running uploads of the project exceed its quota. Try again.")
	}
	s.receiving[project] += size
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.receiving[project] -= size; s.receiving[project] == 0 {
			delete(s.receiving, project)
		}
	}, nil
}

// receive stores a body for a bucket in a new blob on enough servers, and calls commit to refer to it.
func (s *Service) receive(ctx context.Context, c policy.Caller, to *objects.Bucket, b *Body, encrypt bool,
	commit func(Data, objects.Piece) error) error {
	if b.Size > MaxSize {
		return invalid("EntityTooLarge", "One request can store %d GiB. Upload more in parts.", MaxSize>>30)
	}
	finish := func(d Data, piece objects.Piece) error {
		if c.ProjectID != to.ProjectID { // its grant may have ended
			if _, _, err := s.bucket(ctx, c, Write, to.Name); err != nil {
				return err
			}
		}
		return commit(d, piece)
	}
	if b.Size == 0 {
		d, err := b.Copy(io.Discard)
		if err != nil {
			return err
		}
		return finish(d, objects.Piece{})
	}
	done, err := s.admit(to.ProjectID, b.Size)
	if err != nil {
		return err
	}
	defer done()
	create := s.store.Create
	if encrypt {
		create = s.store.CreateEncrypted
	}
	w, err := create(ctx, b.Size)
	if err != nil {
		return err
	}
	defer w.Close()
	d, err := b.Copy(w)
	if err != nil {
		return err
	}
	piece, err := w.Spread(ctx)
	if err != nil {
		return err
	}
	return finish(d, piece)
}
