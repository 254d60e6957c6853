package objectstore

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/clock"
	"github.com/kilonova-cloud/kilonova/internal/wait"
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
	now := s.cluster.WallClock().Now()
	if objects.BlobCount(r) == 0 || (err == nil && now.Sub(clock.Past(info.ModTime(), now)) < s.cfg.Verify) {
		return nil
	}
	var all []objects.Piece // a snapshot of the state must not stay in memory for hours
	for _, b := range objects.BlobChanges(r, new(state.Follower[objects.Blob])) {
		if s.keeps(b.ID, voters) {
			all = append(all, objects.Piece{Blob: b.ID, Size: b.Size})
		}
	}
	for _, p := range all {
		_ = s.check(p, func(data []byte) error { // the keeper is told of each failure
			wait.Sleep(ctx, transferTime(int64(max(len(data), blockSize)), verifyRate))
			return ctx.Err()
		})
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return s.inFolder(stamp, func() error { return os.WriteFile(stamp, []byte("\n"), 0o600) })
}

// check reads this server's file of a blob, and calls pace for each chunk.
func (s *Store) check(p objects.Piece, pace func([]byte) error) error {
	f, err := s.openFile(p.Blob, p.Size)
	if err != nil {
		return err
	}
	defer f.close()
	return copyRange(f, 0, p.Size, pace)
}
