package target

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// callTimeout limits a call of a directory. A call that moves data gets another second for each MiB.
	callTimeout = time.Minute
	// walkFactor lengthens the limit for a call that visits all files of a folder.
	walkFactor = 10
	// cancelGrace is how long a call may go on after its context has ended.
	cancelGrace = time.Second
	// maxAbandoned limits the calls that have not returned, because each one occupies a thread.
	maxAbandoned = 256
)

var errHanging = errors.New("earlier calls of its file system have not returned (check its mount)")

// timedDirectory is a directory whose calls return even if the file system hangs, as a dead NFS mount does. A
// system call cannot be interrupted, so its goroutine is abandoned.
type timedDirectory struct {
	directory
	timeout time.Duration
	// abandoned counts the calls that go on without a caller, and removing those of them that remove files.
	abandoned, removing atomic.Int64
}

// timed returns the result of call, or an error after limit or the end of ctx. call may then go on.
func timed[T any](ctx context.Context, d *timedDirectory, limit time.Duration, call func() (T, error)) (T, error) {
	var zero T
	if d.abandoned.Load() >= maxAbandoned || d.removing.Load() > 0 {
		return zero, errHanging
	}
	return await(ctx, &d.abandoned, limit, call)
}

// await is timed without its refusals. count includes the call from its abandonment until it returns.
func await[T any](ctx context.Context, count *atomic.Int64, limit time.Duration, call func() (T, error)) (T, error) {
	var result, zero T
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		result, err = call()
	}()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	stop := context.AfterFunc(ctx, func() { timer.Reset(cancelGrace) })
	defer stop()
	select {
	case <-done:
		return result, err
	case <-timer.C:
	}
	count.Add(1)
	go func() {
		<-done
		count.Add(-1)
	}()
	return zero, fmt.Errorf("its file system has not answered for %s (check its mount)", limit.Round(time.Second))
}

func (d *timedDirectory) do(ctx context.Context, limit time.Duration, call func() error) error {
	_, err := timed(ctx, d, limit, func() (struct{}, error) { return struct{}{}, call() })
	return err
}

// removal is do for a call that removes files. While it is abandoned, all other calls fail: it could still remove
// a chunk on which a later backup relies.
func (d *timedDirectory) removal(ctx context.Context, limit time.Duration, call func() error) error {
	if d.removing.Load() > 0 {
		return errHanging
	}
	_, err := await(ctx, &d.removing, limit, func() (struct{}, error) { return struct{}{}, call() })
	return err
}

func (d *timedDirectory) limitFor(bytes int64) time.Duration {
	return d.timeout + time.Duration(bytes>>20)*time.Second
}

func (d *timedDirectory) read(ctx context.Context, name string, buffer []byte, limit int64) ([]byte, error) {
	return timed(ctx, d, d.limitFor(limit), func() ([]byte, error) {
		return d.directory.read(ctx, name, buffer, limit)
	})
}

func (d *timedDirectory) readAt(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	return timed(ctx, d, d.timeout, func() ([]byte, error) { return d.directory.readAt(ctx, name, offset, length) })
}

func (d *timedDirectory) size(ctx context.Context, name string) (int64, error) {
	return timed(ctx, d, d.timeout, func() (int64, error) { return d.directory.size(ctx, name) })
}

func (d *timedDirectory) write(ctx context.Context, name string, data []byte) error {
	return d.do(ctx, d.limitFor(int64(len(data))), func() error { return d.directory.write(ctx, name, data) })
}

func (d *timedDirectory) create(ctx context.Context, name string, data []byte) error {
	return d.do(ctx, d.timeout, func() error { return d.directory.create(ctx, name, data) })
}

func (d *timedDirectory) remove(ctx context.Context, name string) error {
	return d.removal(ctx, d.timeout, func() error { return d.directory.remove(ctx, name) })
}

func (d *timedDirectory) children(ctx context.Context, folder string) ([]string, error) {
	return timed(ctx, d, d.timeout, func() ([]string, error) { return d.directory.children(ctx, folder) })
}

func (d *timedDirectory) sizes(ctx context.Context, folder string) (map[string]int64, error) {
	return timed(ctx, d, walkFactor*d.timeout, func() (map[string]int64, error) {
		return d.directory.sizes(ctx, folder)
	})
}

func (d *timedDirectory) sync(ctx context.Context, folder string) error {
	return d.do(ctx, walkFactor*d.timeout, func() error { return d.directory.sync(ctx, folder) })
}

func (d *timedDirectory) tidy(ctx context.Context, folder string) error {
	return d.removal(ctx, walkFactor*d.timeout, func() error { return d.directory.tidy(ctx, folder) })
}
