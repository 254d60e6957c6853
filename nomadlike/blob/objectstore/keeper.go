package objectstore

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The times of a keeper, in Config.Interval.
const (
	// grace lets a request that has just read an object's record open its files.
	grace = 2
	// passLimit ends the copying of one pass, so that removals and changes are not delayed.
	passLimit = 10
	// retryAfter is the wait after a failure, and lostRetryAfter that after no server had the blob.
	retryAfter, lostRetryAfter = 5, 600
)

// parallelCopies is the number of blobs that a repair copies at once.
const parallelCopies = 8

// keeper makes this server's files match the state. It reads all files and records only at the start, after a
// restore, and when the voters change. Otherwise it looks at what has changed.
type keeper struct {
	*Store
	era     string
	members []nomadlike.Peer // the voters
	version state.Version
	seen    state.Follower[objects.Blob]
	counted time.Time // the files in unknown/; zero if they have changed

	unrecorded map[objects.BlobID]bool      // files that may still get a record
	deleted    map[objects.BlobID]time.Time // when to remove the file
	surplus    map[objects.BlobID]time.Time // when to ask whether the keepers have their copies
	missing    map[objects.BlobID]*lack
}

// lack is a blob to copy.
type lack struct {
	size    int64
	damaged bool
	due     time.Time
	status  structs.ImageCopies // after the last attempt
}

func (k *keeper) after(intervals time.Duration) time.Time {
	return time.Now().Add(intervals * k.cfg.Interval)
}

func (k *keeper) idle(r state.Reader, voters []nomadlike.Peer) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.era == objects.Era(r) && slices.Equal(k.members, voters) && k.version == objects.BlobVersion(r) &&
		len(k.arrived)+len(k.damaged)+len(k.unrecorded)+len(k.deleted)+len(k.surplus)+len(k.missing) == 0
}

func (k *keeper) pass(ctx context.Context) error {
	err := k.match(ctx)
	if k.era == "" {
		return err
	}
	return errors.Join(err, k.tendUnknown(ctx))
}

// match makes the files of blobs match their records.
func (k *keeper) match(ctx context.Context) error {
	voters := k.voters()
	if len(voters) == 0 || k.idle(k.cluster.Stale(), voters) {
		return nil
	}
	if k.era != objects.Era(k.cluster.Stale()) || !slices.Equal(k.members, voters) {
		if err := k.start(ctx, voters); err != nil {
			return err
		}
	}
	// Files are noted before the state is read, so that it has the session of each.
	k.mu.Lock()
	maps.Copy(k.unrecorded, k.arrived)
	clear(k.arrived)
	k.mu.Unlock()
	r, err := k.cluster.Read(ctx)
	if err != nil || objects.Era(r) != k.era { // the changes of a restore are no deletions
		return err
	}
	k.mu.Lock()
	damaged := maps.Clone(k.damaged)
	clear(k.damaged)
	k.mu.Unlock()
	k.follow(r, damaged)
	err = errors.Join(k.classify(r), k.remove(r))
	k.setStatus() // a repair may take minutes
	k.repair(ctx)
	k.setStatus()
	return errors.Join(err, k.handOver(ctx, r))
}

// start forgets what the keeper knows, and notes all files.
func (k *keeper) start(ctx context.Context, voters []nomadlike.Peer) error {
	k.progress.Store(nil)
	r, err := k.cluster.Read(ctx)
	if err != nil {
		return err
	}
	for id, l := range k.missing {
		if l.damaged { // only a read would find the damage again
			k.noteLack(id, true)
		}
	}
	*k = keeper{Store: k.Store, unrecorded: map[objects.BlobID]bool{},
		deleted: map[objects.BlobID]time.Time{}, surplus: map[objects.BlobID]time.Time{},
		missing: map[objects.BlobID]*lack{}}
	err = k.walk("unknown", func(id objects.BlobID, path string) error {
		if objects.GetBlob(r, id) == nil {
			return nil
		}
		return k.move(path, k.path(id))
	})
	err = errors.Join(err, k.walk("blobs", func(id objects.BlobID, _ string) error {
		k.unrecorded[id] = true
		return ctx.Err()
	}))
	if err == nil {
		k.era, k.members = objects.Era(r), voters
	}
	return err
}

// walk calls visit for the files of blobs below a folder.
func (s *Store) walk(folder string, visit func(id objects.BlobID, path string) error) error {
	return filepath.WalkDir(filepath.Join(s.cfg.Dir, folder), func(path string, d fs.DirEntry, err error) error {
		if err == nil && objects.BlobID(d.Name()).Valid() {
			err = visit(objects.BlobID(d.Name()), path)
		}
		return unlessMissing(err)
	})
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// follow notes the blobs that were added, deleted or found damaged.
func (k *keeper) follow(r state.Reader, damaged map[objects.BlobID]bool) {
	k.version = objects.BlobVersion(r)
	for old, b := range objects.BlobChanges(r, &k.seen) {
		if b == nil {
			k.deleted[old.ID] = k.after(grace)
			delete(k.missing, old.ID)
		} else if old == nil && k.keeps(b.ID, k.members) && !k.has(b.ID, b.Size) {
			k.missing[b.ID] = &lack{size: b.Size, status: structs.ImagesCopying}
		}
	}
	for id, isDamaged := range damaged {
		if l := k.missing[id]; l != nil {
			l.damaged = l.damaged || isDamaged
		} else if b := objects.GetBlob(r, id); b != nil && k.keeps(id, k.members) {
			k.missing[id] = &lack{size: b.Size, damaged: isDamaged, status: structs.ImagesCopying}
		}
	}
}

// classify decides about the files whose record was not seen. It may have come and gone between two passes.
func (k *keeper) classify(r state.Reader) (err error) {
	waiting := map[objects.BlobID]bool{} // a new map, because the first one has all files
	for id := range k.unrecorded {
		switch {
		case objects.GetBlob(r, id) != nil:
			if !k.keeps(id, k.members) {
				k.surplus[id] = time.Time{}
			}
		case !objects.Settled(r, id):
			waiting[id] = true
		case id.Era() == k.era:
			k.deleted[id] = k.after(grace)
		default:
			failed := k.move(k.path(id), k.unknownPath(id))
			k.counted = time.Time{}
			if unlessMissing(failed) != nil {
				waiting[id], err = true, failed
			}
		}
	}
	k.unrecorded = waiting
	return err
}

func (k *keeper) isPinned(id objects.BlobID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.pins[id] > 0
}

// remove removes the files of deleted blobs.
func (k *keeper) remove(r state.Reader) (err error) {
	if backups.HoldsData(r) {
		return nil
	}
	for id, due := range k.deleted {
		if time.Now().Before(due) || k.isPinned(id) {
			continue
		}
		if objects.GetBlob(r, id) == nil {
			if failed := unlessMissing(os.Remove(k.path(id))); failed != nil {
				err = failed
				continue
			}
		}
		delete(k.deleted, id)
	}
	return err
}

// repair copies missing and damaged blobs from other servers.
func (k *keeper) repair(ctx context.Context) {
	var (
		copies errgroup.Group
		mu     sync.Mutex
		done   []objects.BlobID
		failed = map[structs.ImageCopies]int{}
	)
	copies.SetLimit(parallelCopies)
	end := k.after(passLimit)
	for id, l := range k.missing {
		if now := time.Now(); now.After(end) || ctx.Err() != nil {
			break
		} else if now.Before(l.due) {
			continue
		}
		copies.Go(func() error {
			err := k.copyBlob(ctx, id, l)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				done = append(done, id)
			} else {
				failed[l.status]++
			}
			return err
		})
	}
	if err := copies.Wait(); err != nil && ctx.Err() == nil {
		k.cfg.Logger.Warn("cannot copy object data, retrying", "lost", failed[structs.ImagesComplete],
			"unreachable", failed[structs.ImagesWaiting], "failed", failed[structs.ImagesCopying],
			"error", err)
	}
	for _, id := range done {
		delete(k.missing, id)
	}
}

func (k *keeper) setStatus() {
	status := structs.ImagesComplete
	var lost []objects.BlobID
	for id, l := range k.missing {
		if l.status == structs.ImagesComplete { // see copyBlob
			lost = append(lost, id)
		}
		if status != structs.ImagesCopying && l.status != structs.ImagesComplete {
			status = l.status
		}
	}
	k.progress.Store(&progress{k.members, status, lost})
}

// copyBlob reads a blob from all servers, so that copies with damage in different places make a good one. If that
// fails for good, the status is complete, because waiting would not help.
func (k *keeper) copyBlob(ctx context.Context, id objects.BlobID, l *lack) error {
	p := objects.Piece{Blob: id, Size: l.size}
	err := k.fetch(ctx, p, l.damaged, func(w io.Writer) error {
		r, err := k.Open(ctx, []objects.Piece{p}, 0, p.Size)
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = r.WriteTo(w)
		return err
	})
	switch {
	case structs.IsChanged(err): // the blob was deleted
		return nil
	case errors.Is(err, errLost):
		l.status, l.due = structs.ImagesComplete, k.after(lostRetryAfter)
	case errors.Is(err, errUnreachable):
		l.status, l.due = structs.ImagesWaiting, k.after(retryAfter)
	default: // such as this server's disk
		l.status, l.due = structs.ImagesCopying, k.after(retryAfter)
	}
	return err
}

// handOver removes the copies that this server need not keep, once all their keepers have one.
func (k *keeper) handOver(ctx context.Context, r state.Reader) (err error) {
	end := k.after(passLimit)
	for id, due := range k.surplus {
		b := objects.GetBlob(r, id)
		switch now := time.Now(); {
		case b == nil:
			delete(k.surplus, id)
		case now.After(end) || now.Before(due) || k.isPinned(id):
		case !k.keptElsewhere(ctx, b):
			k.surplus[id] = k.after(retryAfter)
		default:
			k.handover.Lock()
			if slices.Equal(k.members, k.voters()) { // otherwise another server may rely on this copy
				err = errors.Join(err, unlessMissing(os.Remove(k.path(id))))
				delete(k.surplus, id)
			}
			k.handover.Unlock()
		}
	}
	return err
}

func (k *keeper) keptElsewhere(ctx context.Context, b *objects.Blob) bool {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout+transferTime(b.Size, 16<<20))
	defer cancel()
	return !slices.ContainsFunc(k.keepers(b.ID, k.members), func(p nomadlike.Peer) bool {
		_, err := rpc.Call[structs.Ack](ctx, k.cfg.Pool, p.Addr, "Object.Keeps", &storeRequest{ID: b.ID, Size: b.Size})
		return err != nil
	})
}
