package objectstore

import (
	"context"
	"errors"
	"io"
	"io/fs"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var (
	errLost = objects.Refuse(structs.KindNotFound, "DataLost",
		"No server has the data of the object. An operator may have it in a backup.")
	errUnreachable = objects.Refuse(structs.KindUnavailable, "ServiceUnavailable",
		"No server that can be reached has the data of the object. Try again.")
)

// Reader reads a range of the bytes of some pieces. It returns only verified bytes, and turns to another
// server where a copy is missing or damaged. It must be used by one goroutine at a time.
type Reader struct {
	store  *Store
	ctx    context.Context
	pinned []objects.Piece
	pieces []objects.Piece // those that are left
	offset int64           // in the first of them
	left   int64
	data   []byte // read from the source, and not yet returned

	source  source
	untried []string // addresses to ask for the next byte
	failure error    // what to report if they fail, too; nil until a source has failed at this byte
}

// thisServer stands for the local file in Reader.untried.
const thisServer = ""

// Open returns length bytes from an offset in the pieces. It fails if no server has the first of them. Until
// Close, this server keeps its files of the pieces even if their object is deleted.
func (s *Store) Open(ctx context.Context, pieces []objects.Piece, offset, length int64) (*Reader, error) {
	r := &Reader{store: s, ctx: ctx, pinned: pieces, pieces: pieces, offset: offset, left: length}
	s.pin(pieces, 1)
	if err := r.fill(); err != nil && err != io.EOF {
		_ = r.Close()
		return nil, err
	}
	return r, nil
}

func (s *Store) pin(pieces []objects.Piece, readers int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range pieces {
		if s.pins[p.Blob] += readers; s.pins[p.Blob] == 0 {
			delete(s.pins, p.Blob)
		}
	}
}

// fill reads more data if there is none.
func (r *Reader) fill() (err error) {
	for len(r.data) == 0 {
		switch {
		case r.left == 0:
			return io.EOF
		case len(r.pieces) == 0:
			return io.ErrUnexpectedEOF
		case r.ctx.Err() != nil:
			return r.ctx.Err()
		}
		p := r.pieces[0]
		if r.offset >= p.Size {
			r.closeSource()
			r.pieces, r.offset = r.pieces[1:], r.offset-p.Size
			continue
		}
		if r.data, err = r.next(p, min(p.Size, r.offset+r.left)); err == nil {
			r.offset, r.left, r.failure = r.offset+int64(len(r.data)), r.left-int64(len(r.data)), nil
			continue
		}
		r.closeSource()
		if r.failure == nil { // a copy that has failed at an earlier byte may have this one
			r.untried, r.failure = r.store.sources(p.Blob), errLost
		}
		if !absent(err) {
			r.failure = errUnreachable
		}
		if len(r.untried) == 0 && objects.GetBlob(r.store.cluster.Stale(), p.Blob) == nil {
			return structs.Changedf("The object was replaced or deleted while it was read.")
		} else if len(r.untried) == 0 {
			return r.failure
		}
	}
	return nil
}

// sources returns where to look for a blob. Its keepers are asked again at the end: a server that was asked after
// them may have removed its copy because they have got theirs.
func (s *Store) sources(id objects.BlobID) []string {
	addrs := s.others(s.cfg.Peers())
	if s.cfg.Copies > 0 {
		addrs = append(addrs, s.others(s.keepers(id, s.voters()))...)
	}
	return append(addrs, thisServer)
}

// absent reports whether an error says that a server has no good copy.
func absent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, errDamaged) || structs.IsKind(err, structs.KindNotFound)
}

func (r *Reader) next(p objects.Piece, end int64) (_ []byte, err error) {
	if r.source == nil {
		if r.source, err = r.open(p, end); err != nil {
			return nil, err
		}
	}
	return r.source.next(r.offset, end)
}

func (r *Reader) open(p objects.Piece, end int64) (source, error) {
	addr := thisServer
	if r.failure != nil && len(r.untried) > 0 {
		addr, r.untried = r.untried[0], r.untried[1:]
	}
	if len(p.Key) > 0 {
		return r.store.openEncrypted(r.ctx, addr, p, r.offset, end)
	}
	return r.store.openBlob(r.ctx, addr, p, r.offset, end)
}

// openBlob returns the source of a range of a blob on one server.
func (s *Store) openBlob(ctx context.Context, addr string, p objects.Piece, offset, end int64) (source, error) {
	if addr != thisServer {
		return s.openRemote(ctx, addr, &readRequest{ID: p.Blob, Size: p.BlobSize(), Offset: offset, End: end})
	}
	f, err := s.openFile(p.Blob, p.BlobSize())
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	if err := r.fill(); err != nil {
		return 0, err
	}
	n := copy(p, r.data)
	r.data = r.data[n:]
	return n, nil
}

// WriteTo implements io.WriterTo.
func (r *Reader) WriteTo(w io.Writer) (written int64, err error) {
	for {
		if err := r.fill(); err == io.EOF {
			return written, nil
		} else if err != nil {
			return written, err
		}
		n, err := w.Write(r.data)
		if written, r.data = written+int64(n), r.data[n:]; err != nil {
			return written, err
		}
	}
}

func (r *Reader) closeSource() {
	if r.source != nil {
		r.source.close()
		r.source, r.data = nil, nil
	}
}

// Close implements io.Closer.
func (r *Reader) Close() error {
	r.closeSource()
	r.store.pin(r.pinned, -1)
	r.pinned, r.pieces = nil, nil
	return nil
}
