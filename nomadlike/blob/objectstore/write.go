package objectstore

import (
	"context"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// session is this process's side of an objects.Session. Store.sessionMu guards it.
type session struct {
	id        string
	next      uint64
	pending   map[uint64]bool
	unsettled bool // a blob has left pending since the state was told
}

// newBlob returns a pending number of an open session.
func (s *Store) newBlob(ctx context.Context) (*session, uint64, error) {
	s.sessionMu.Lock()
	defer s.sessionMu.Unlock()
	if r := s.cluster.Stale(); s.session == nil || objects.OpenSession(r, s.session.id) == nil {
		id := objects.NewSessionID(r, rand.Uint64())
		_, err := objects.SessionOpen.Propose(ctx, s.cluster, &objects.Session{ID: id, Server: s.cfg.ID})
		if err != nil {
			return nil, 0, err
		}
		if _, err := s.cluster.Read(ctx); err != nil { // so that Stale has the session
			return nil, 0, err
		}
		s.session = &session{id: id, next: rand.Uint64N(1 << 16), pending: map[uint64]bool{}} // in any folder
	}
	s.session.pending[s.session.next] = true
	s.session.next++
	return s.session, s.session.next - 1, nil
}

// settle tells the state which uploads have ended, and ends the sessions that no process uses.
func (s *Store) settle(ctx context.Context) (err error) {
	var own objects.Session
	s.sessionMu.Lock()
	r, current := s.cluster.Stale(), s.session
	if current != nil {
		own.ID = current.id
		if current.unsettled {
			own.Next, own.Pending, current.unsettled = current.next, slices.Sorted(maps.Keys(current.pending)), false
		}
	}
	s.sessionMu.Unlock()
	if own.Next != 0 {
		if _, err := objects.SessionSettle.Propose(ctx, s.cluster, &own); err != nil {
			s.sessionMu.Lock()
			current.unsettled = true
			s.sessionMu.Unlock()
			return err
		}
	}
	for other := range objects.Sessions(r) {
		if other.ID != own.ID && (other.Server == s.cfg.ID || s.hasLeft(other.Server)) {
			_, failed := objects.SessionEnd.Propose(ctx, s.cluster, &objects.Session{ID: other.ID})
			err = errors.Join(err, failed)
		}
	}
	return err
}

// hasLeft reports whether this server leads a cluster without the given one.
func (s *Store) hasLeft(server structs.ServerID) bool {
	peers := s.cfg.Peers()
	return slices.ContainsFunc(peers, func(p nomadlike.Peer) bool { return p.Leader && s.isSelf(p) }) &&
		!slices.ContainsFunc(peers, func(p nomadlike.Peer) bool { return p.ID == server })
}

func (s *Store) release(from *session, number uint64) {
	s.sessionMu.Lock()
	defer s.sessionMu.Unlock()
	delete(from.pending, number)
	from.unsettled = true
}

// Writer writes one blob. It must be used by one goroutine at a time.
type Writer struct {
	*fileWriter
	session   *session
	number    uint64
	spread    bool
	piece     objects.Piece
	encrypter io.WriteCloser // or nil
}

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	w.piece.Size += int64(len(p))
	if w.encrypter != nil {
		return w.encrypter.Write(p)
	}
	return w.fileWriter.Write(p)
}

// Create begins a blob of at most size bytes. It returns KindNoCapacity if that would touch the disk's reserve.
// The caller writes, calls Spread, proposes the command that refers to the blob, and always calls Close.
func (s *Store) Create(ctx context.Context, size int64) (*Writer, error) {
	in, number, err := s.newBlob(ctx)
	if err != nil {
		return nil, err
	}
	id := objects.NewBlobID(in.id, number)
	f, err := s.createFile(s.path(id), id, size)
	if err != nil {
		s.release(in, number)
		return nil, err
	}
	return &Writer{fileWriter: f, session: in, number: number, piece: objects.Piece{Blob: id}}, nil
}

// Close ends the upload. All servers remove the blob unless a command has added it by then.
func (w *Writer) Close() {
	w.close()
	if w.spread || os.Remove(w.f.Name()) != nil {
		w.store.noteArrival(w.id)
	}
	w.store.release(w.session, w.number)
}

// Spread makes the blob durable on a majority of the servers, or on as many as keep it if those are fewer. The
// remaining keepers get it in the background. Other servers stand in for keepers that fail or are slow.
func (w *Writer) Spread(ctx context.Context) (objects.Piece, error) {
	if w.encrypter != nil {
		if err := w.encrypter.Close(); err != nil { // writes the last package
			return objects.Piece{}, err
		}
	}
	if w.size == 0 {
		return objects.Piece{}, nil
	}
	if err := w.finish(); err != nil {
		return objects.Piece{}, err
	}
	s, voters := w.store, w.store.voters()
	if len(voters) == 0 { // this server does not know its cluster
		return objects.Piece{}, errTooFew
	}
	keepers := s.keepers(w.id, voters)
	need := min(len(voters)/2+1, len(keepers))
	if slices.ContainsFunc(voters, s.isSelf) { // the loss of a server without a vote must do no harm
		need--
	}
	first := s.others(keepers)
	spare := slices.DeleteFunc(s.others(voters), func(addr string) bool { return slices.Contains(first, addr) })
	results := make(chan error, len(voters))
	req, err := w.request(len(first)+len(spare) > 0)
	if err != nil {
		return objects.Piece{}, err
	}
	var calls sync.WaitGroup
	sending, cancel := context.WithTimeout(s.ctx, stallTimeout+transferTime(w.size, 1<<20))
	defer s.linger(&calls, cancel)
	send := func(addr string) { calls.Go(func() { results <- s.send(sending, addr, req) }) }
	for _, addr := range first {
		send(addr)
	}
	if err := errors.Join(w.sync(), atomicfile.Sync(filepath.Dir(w.f.Name()))); err != nil {
		return objects.Piece{}, err
	}
	w.spread, err = true, errTooFew
	for running := len(first); need > 0; {
		if running+len(spare) < need {
			return objects.Piece{}, err
		}
		select {
		case result := <-results:
			if running--; result == nil {
				need--
				continue
			} else if structs.IsKind(result, structs.KindNoCapacity) {
				err = errFull
			}
		case <-time.After(2*time.Second + transferTime(w.size, 32<<20)):
		case <-ctx.Done():
			return objects.Piece{}, ctx.Err()
		}
		if len(spare) > 0 {
			send(spare[0])
			spare, running = spare[1:], running+1
		}
	}
	return w.piece, nil
}

var errTooFew = objects.Refuse(structs.KindUnavailable, "ServiceUnavailable",
	"Too few servers could store the object, and nothing was changed. Try again.")

// transferTime returns how long size bytes take at rate bytes per second.
func transferTime(size, rate int64) time.Duration {
	return time.Duration(float64(size) / float64(rate) * float64(time.Second))
}

// request returns what makes another server store the blob. With inline it holds the data of a small one.
func (w *Writer) request(inline bool) (*storeRequest, error) {
	s, req := w.store, &storeRequest{ID: w.id, Size: w.size}
	for _, p := range s.cfg.Peers() {
		if s.isSelf(p) {
			req.From = p.Addr
		}
	}
	if !inline || w.size > chunkSize {
		return req, nil
	}
	return req, s.check(req.piece(), func(data []byte) error {
		req.Whole = newChunk(data)
		return nil
	})
}

func (s *Store) send(ctx context.Context, addr string, req *storeRequest) error {
	_, err := rpc.Call[structs.Ack](ctx, s.cfg.Pool, addr, "Object.Store", req)
	if err != nil {
		s.cfg.Logger.Debug("object data not copied", "blob", req.ID, "server", addr, "error", err)
	}
	return err
}

// maxLingering is the number of blobs that are sent on after their Spread. It bounds the memory for a stalled
// server, whose repair copies the others.
const maxLingering = 128

// linger cancels the calls of a Spread when they have ended, or at once if too many others are running.
func (s *Store) linger(calls *sync.WaitGroup, cancel func()) {
	select {
	case s.lingering <- struct{}{}:
		go func() {
			calls.Wait()
			cancel()
			<-s.lingering
		}()
	default:
		cancel()
	}
}
