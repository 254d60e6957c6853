// Package diskspace keeps the reserve of free space on the disks of servers and hosts.
//
// Everything that users can make a machine store asks Check first, or runs under Guard. The reserve is then left
// for what cannot be refused: the Raft log, small records, and the growth of the disks of running guests.
// Guests can use it up, so the writes that a deletion needs have a Spare.
// TestWritersUseTheReserve in internal/lint lists the writers.
package diskspace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

const mib = 1 << 20

// Space is the size of a file system and the part that an unprivileged program can still write, in bytes.
type Space struct{ Total, Free int64 }

// Reserve returns the bytes that must stay free: a tenth of the file system, but between 256 MiB and 2 GiB. A
// file system of less than 768 MiB keeps a third.
func (s Space) Reserve() int64 { return min(max(s.Total/10, min(s.Total/3, 256*mib)), 2048*mib) }

// ReserveOr returns the reserve of a disk of total bytes, or an operator's own reserve if that is larger.
func ReserveOr(total, own int64) int64 { return max(Space{Total: total}.Reserve(), own) }

// Warning returns the free bytes below which the reserve is so near that an operator should act.
func (s Space) Warning() int64 { return s.Reserve() * 3 / 2 }

// NearlyFull reports whether less than Warning is free.
func (s Space) NearlyFull() bool { return s.Free < s.Warning() }

// Exhausted reports whether bytes would leave less than an eighth of the reserve. It is the limit of work that
// may use the reserve, because it frees space in the end or keeps a guest running.
func (s Space) Exhausted(bytes int64) bool { return s.Free-bytes < s.Reserve()/8 }

// Check returns a FullError unless bytes fit beside the reserve. keep is an operator's own reserve, which
// counts if it is larger.
func (s Space) Check(bytes, keep int64) error {
	keep = ReserveOr(s.Total, keep)
	if s.Free-bytes < keep {
		return &FullError{Needed: bytes, Free: s.Free, Reserve: keep}
	}
	return nil
}

// FullError refuses a write that would use the reserve. It is a syscall.ENOSPC, and names no path.
type FullError struct{ Needed, Free, Reserve int64 }

func (e *FullError) Error() string {
	text := fmt.Sprintf("the disk has %d MiB free and must keep %d MiB", e.Free/mib, e.Reserve/mib)
	if e.Needed > 0 {
		text = fmt.Sprintf("%d MiB needed, but %s", (e.Needed+mib-1)/mib, text)
	}
	return text
}

// Unwrap returns syscall.ENOSPC.
func (e *FullError) Unwrap() error { return syscall.ENOSPC }

// Measure returns the space of a directory's file system. For a directory that does not exist yet, it
// measures the parent in which it will be made.
func Measure(dir string) (Space, error) {
	for {
		total, free, err := Of(dir)
		if !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
			return Space{total, free}, err
		}
		dir = filepath.Dir(dir)
	}
}

// Check returns a FullError unless bytes fit into a directory beside the reserve. A directory that cannot be
// measured passes, because the write reports that better.
func Check(dir string, bytes int64) error {
	s, err := Measure(dir)
	if err != nil {
		return nil
	}
	return s.Check(bytes, 0)
}

// guardInterval is short, because a fast disk writes a gigabyte in a second.
const guardInterval = 50 * time.Millisecond

// Guard runs work that writes an unknown amount to a directory, often through another program. When the
// reserve is reached, Guard cancels the work and returns a FullError. The caller removes what was written.
func Guard(ctx context.Context, dir string, work func(context.Context) error) error {
	return guard(ctx, work, func() error { return Check(dir, 0) })
}

// GuardFreeing is Guard for work that frees space in the end. It may go on until the space is Exhausted.
func GuardFreeing(ctx context.Context, dir string, work func(context.Context) error) error {
	return guard(ctx, work, func() error {
		if s, err := Measure(dir); err == nil && s.Exhausted(0) {
			return s.Check(0, 0)
		}
		return nil
	})
}

func guard(ctx context.Context, work func(context.Context) error, check func() error) error {
	if err := check(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	var full error
	watcher.Go(func() {
		defer cancel()
		for full == nil {
			select {
			case <-time.After(guardInterval):
				full = check()
			case <-ctx.Done():
				return
			}
		}
	})
	err := work(ctx)
	cancel()
	watcher.Wait()
	if err != nil && full != nil {
		return full
	}
	return err
}

// pretended has the functions of Pretend by directory.
var pretended sync.Map

// Pretend makes measure answer for a directory and all below it, until undo is called. It is for tests and
// the simulator. Writes still go to the real file system.
func Pretend(dir string, measure func() Space) (undo func()) {
	dir = filepath.Clean(dir)
	pretended.Store(dir, measure)
	return func() { pretended.Delete(dir) }
}

// Of returns the size of a directory's file system and its free part, in bytes.
func Of(dir string) (total, free int64, err error) {
	for d, child := filepath.Clean(dir), ""; d != child; d, child = filepath.Dir(d), d {
		if measure, ok := pretended.Load(d); ok {
			s := measure.(func() Space)()
			return s.Total, s.Free, nil
		}
	}
	return measureFileSystem(dir)
}
