package objectstore

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// stallTimeout is how long another server may take for one chunk or answer.
const stallTimeout = 20 * time.Second

// chunk is data on its way between servers.
type chunk struct {
	Data []byte `codec:"d"`
	CRC  uint32 `codec:"c"`
}

func newChunk(data []byte) *chunk { // Send may keep the slice
	return &chunk{slices.Clone(data), crc32.Checksum(data, castagnoli)}
}

func (c *chunk) next(offset, end int64) ([]byte, error) {
	if len(c.Data) == 0 || int64(len(c.Data)) > end-offset || crc32.Checksum(c.Data, castagnoli) != c.CRC {
		return nil, structs.Errorf(structs.KindUnavailable, "object data was damaged on its way between servers")
	}
	return c.Data, nil
}

func (c *chunk) close() {}

// storeRequest makes a server store a blob: Whole, or else what it reads from the server at From.
type storeRequest struct {
	ID    objects.BlobID `codec:"id"`
	Size  int64          `codec:"s"`
	Whole *chunk         `codec:"w,omitempty"`
	From  string         `codec:"f,omitempty"`
}

func (r *storeRequest) piece() objects.Piece { return objects.Piece{Blob: r.ID, Size: r.Size} }

// readRequest asks for the chunks of a blob from Offset to End.
type readRequest struct {
	ID     objects.BlobID `codec:"id"`
	Size   int64          `codec:"s"`
	Offset int64          `codec:"o"`
	End    int64          `codec:"e"`
}

var errRequest = structs.Errorf(structs.KindInvalid, "invalid request for object data")

// Register adds the store's RPC methods to r.
func (s *Store) Register(r *rpc.Server) {
	rpc.Handle(r, "Object.Store", rpc.ServerOnly, s.rpcStore)
	rpc.Handle(r, "Object.Keeps", rpc.ServerOnly, s.rpcKeeps)
	rpc.HandleStream(r, "Object.Lost", rpc.ServerOnly, s.rpcLost)
	rpc.HandleStream(r, "Object.Read", rpc.ServerOnly, s.rpcRead)
}

func (s *Store) rpcStore(ctx context.Context, req *storeRequest) (*structs.Ack, error) {
	if !req.ID.Valid() || req.Size <= 0 || req.Whole != nil && int64(len(req.Whole.Data)) != req.Size {
		return nil, errRequest
	}
	return &structs.Ack{}, s.fetch(ctx, req.piece(), false, func(w io.Writer) error { return s.receive(ctx, req, w) })
}

// rpcKeeps succeeds if this server has a good copy of a blob, and takes itself for one of its keepers.
func (s *Store) rpcKeeps(ctx context.Context, req *storeRequest) (*structs.Ack, error) {
	if !req.ID.Valid() {
		return nil, errRequest
	}
	unlock, err := s.lockBlob(ctx, req.ID) // a file that is arriving may not be durable
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := s.check(req.piece(), func([]byte) error { return ctx.Err() }); err != nil {
		return nil, err
	}
	s.handover.Lock()
	defer s.handover.Unlock()
	if !s.keeps(req.ID, s.voters()) || !s.has(req.ID, req.Size) {
		return nil, structs.Errorf(structs.KindNotFound, "this server does not keep the blob")
	}
	return &structs.Ack{}, nil
}

func (s *Store) rpcRead(_ context.Context, stream rpc.Stream) error {
	var req readRequest
	if err := stream.Recv(&req); err != nil {
		return err
	}
	if !req.ID.Valid() || req.Offset < 0 || req.End > req.Size {
		return errRequest
	}
	f, err := s.openFile(req.ID, req.Size)
	if err == nil {
		defer f.close()
		err = copyRange(f, req.Offset, req.End, func(data []byte) error { return stream.Send(newChunk(data)) })
	}
	if absent(err) {
		return errLost
	}
	return err
}

func copyRange(from source, offset, end int64, write func([]byte) error) error {
	for offset < end {
		data, err := from.next(offset, end)
		if err == nil {
			err = write(data)
		}
		if err != nil {
			return err
		}
		offset += int64(len(data))
	}
	return nil
}

// remote is the source of another server's file.
type remote struct{ stream rpc.Stream }

func (s *Store) openRemote(ctx context.Context, addr string, req *readRequest) (source, error) {
	stream, err := s.cfg.Pool.OpenStream(ctx, addr, "Object.Read")
	if err != nil {
		return nil, err
	}
	if err := stream.Send(req); err != nil {
		stream.Close()
		return nil, err
	}
	return remote{stream}, nil
}

func (r remote) next(offset, end int64) ([]byte, error) {
	defer time.AfterFunc(stallTimeout, r.stream.Close).Stop()
	var c chunk
	if err := r.stream.Recv(&c); errors.Is(err, io.EOF) {
		return nil, io.ErrUnexpectedEOF
	} else if err != nil {
		return nil, err
	}
	return c.next(offset, end)
}

func (r remote) close() { r.stream.Close() }

// fetch stores the bytes that fill writes as a blob, unless this server has it and replace is false.
func (s *Store) fetch(ctx context.Context, p objects.Piece, replace bool, fill func(io.Writer) error) error {
	unlock, err := s.lockBlob(ctx, p.Blob)
	if err != nil {
		return err
	}
	defer unlock()
	if !replace && s.has(p.Blob, p.Size) {
		return nil
	}
	if err := s.stage(p, s.path(p.Blob), fill); err != nil {
		return err
	}
	s.noteArrival(p.Blob)
	return diskError(atomicfile.Sync(filepath.Dir(s.path(p.Blob))))
}

// stage gives the bytes that fill writes the name final. The caller holds the blob's lock, and syncs the folder.
func (s *Store) stage(p objects.Piece, final string, fill func(io.Writer) error) error {
	staged := filepath.Join(s.cfg.Dir, "staging", string(p.Blob))
	w, err := s.createFile(staged, p.Blob, p.Size)
	if err != nil {
		return err
	}
	if err = fill(w); err == nil {
		err = errors.Join(w.finish(), w.sync())
	}
	if w.close(); err == nil {
		err = s.move(staged, final)
	}
	if err != nil {
		_ = os.Remove(staged) // or the next start does
	}
	return diskError(err)
}

func (s *Store) receive(ctx context.Context, req *storeRequest, w io.Writer) (err error) {
	var from source = req.Whole
	if req.Whole == nil {
		from, err = s.openRemote(ctx, req.From, &readRequest{ID: req.ID, Size: req.Size, End: req.Size})
		if err != nil {
			return err
		}
	}
	defer from.close()
	return copyRange(from, 0, req.Size, func(data []byte) error {
		_, err := w.Write(data)
		return err
	})
}

// lockBlob waits until no other fetch of a blob is running.
func (s *Store) lockBlob(ctx context.Context, id objects.BlobID) (unlock func(), err error) {
	for {
		s.mu.Lock()
		done, busy := s.fetching[id]
		if !busy {
			done = make(chan struct{})
			s.fetching[id] = done
		}
		s.mu.Unlock()
		if !busy {
			return func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				delete(s.fetching, id)
				close(done)
			}, nil
		}
		select {
		case <-done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
