package objectstore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

const (
	// verifyRate limits the reads of a verification, in bytes per second.
	verifyRate = 64 << 20
	// verifyDelay is how often a server looks whether a verification is due.
	verifyDelay = 10 * time.Minute
)

// verifyIfDue reads all blobs that this server keeps, and has the damaged and missing ones copied again. The
// time of the last verification is that of a file, so that restarts neither repeat nor postpone it.
func (s *Store) verifyIfDue(ctx context.Context) error {
	stamp, r, voters := filepath.Join(s.cfg.Dir, "verified"), s.cluster.Stale(), s.voters()
	info, err := os.Stat(stamp)
	if objects.BlobCount(r) == 0 || err == nil && time.Since(info.ModTime()) < s.cfg.Verify {
		return nil
	}
	var all []objects.Piece // a snapshot of the state must not stay in memory for hours
	for _, b := range objects.BlobChanges(r, new(state.Follower[objects.Blob])) {
		if s.keeps(b.ID, voters) {
			all = append(all, objects.Piece{Blob: b.ID, Size: b.Size})
		}
	}
	for _, p := range all {
		f, err := s.openFile(p.Blob, p.Size)
		if errors.Is(err, fs.ErrNotExist) {
			s.noteLack(p.Blob, false)
			continue
		} else if err != nil {
			return err
		}
		_ = copyRange(f, 0, p.Size, func(data []byte) error { // f reports damage
			sleep(ctx, transferTime(int64(max(len(data), blockSize)), verifyRate))
			return ctx.Err()
		})
		if f.close(); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return s.inFolder(stamp, func() error { return os.WriteFile(stamp, []byte("\n"), 0o600) })
}
