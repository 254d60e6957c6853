package command

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/server/backup/target"
)

// This file has what `instance import` and `instance export` share.

// retry repeats a request while no server or host answers, as pollNative does.
func retry(ctx context.Context, request func() error) error {
	return pollNative(ctx, func() (bool, error) { return true, request() })
}

// keepOpen calls touch regularly until stop, so that a host keeps its disks open while the command works locally.
func keepOpen(ctx context.Context, touch func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for wait.Sleep(ctx, 10*time.Second) {
			touch(ctx)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// closeAnyway ends a session after an error or interrupt. If that fails, the host ends it a minute later.
func closeAnyway(ctx context.Context, end func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	_ = end(ctx)
}

// allChunks returns the chunks on all pages of a disk.
func allChunks(ctx context.Context, pageFrom func(int64) (api.ChunkPage, error)) (chunks []target.Chunk, err error) {
	var page api.ChunkPage
	for {
		from := page.Next
		err = retry(ctx, func() (err error) {
			page, err = pageFrom(from)
			return err
		})
		if err != nil {
			return nil, err
		}
		for _, c := range page.Chunks {
			chunk := target.Chunk{Index: c.Index}
			if err := chunk.Sum.UnmarshalText([]byte(c.SHA256)); err != nil {
				return nil, err
			}
			chunks = append(chunks, chunk)
		}
		if page.Next == 0 {
			return chunks, nil
		}
	}
}

// lateProgress is a progress line that begins with its first text, after the command's other output. It is safe for
// concurrent use.
type lateProgress struct {
	session *session
	begin   sync.Once
	end     sync.Once
	line    *progressLine
}

func (p *lateProgress) started() *progressLine {
	p.begin.Do(func() { p.line = startProgress(p.session.Err, p.session.Terminal) })
	return p.line
}

// Say is progressLine.Say.
func (p *lateProgress) Say(format string, args ...any) { p.started().Say(format, args...) }

// Note is progressLine.Note.
func (p *lateProgress) Note(format string, args ...any) { p.started().Note(format, args...) }

// Stop ends the line. It may be repeated.
func (p *lateProgress) Stop() { p.end.Do(p.started().Stop) }

// bar returns a function that shows a progress bar. Without a terminal it prints a line for each tenth.
func (p *lateProgress) bar(title string) func(done, total int64) {
	var shown atomic.Int64
	return func(done, total int64) {
		tenth := 10 * done / max(total, 1)
		if shown.Swap(tenth) != tenth || p.session.Terminal {
			p.Say("%s %s", title, progressBar(done, total))
		}
	}
}
