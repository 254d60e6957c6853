package hyperv

import (
	"context"
	"maps"
	"path/filepath"
	"sync"
	"time"
)

// conversionTimeout ends a qemu-img that hangs, for which all builds of its image would wait.
const conversionTimeout = 6 * time.Hour

// conversions has the files that are being made of images, by their paths.
type conversions struct {
	mu     sync.Mutex
	byPath map[string]*conversion
}

type conversion struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid after done
}

// awaitConversion has write make the file at path, and waits for it. A large image can take longer than a
// call may, so write goes on when ctx ends, and the next call for that path waits for the same result.
func (h *host) awaitConversion(ctx context.Context, path string, write func(context.Context) error) error {
	c := h.startConversion(path, write)
	select {
	case <-c.done:
		if c.err != nil && h.ctx.Err() != nil {
			return unavailable("the driver was closed or configured anew while it converted an image")
		}
		return c.err
	case <-ctx.Done():
		h.log.Info("conversion of an image goes on after its call", "file", path)
		return ctx.Err()
	}
}

func (h *host) startConversion(path string, write func(context.Context) error) *conversion {
	h.conversions.mu.Lock()
	defer h.conversions.mu.Unlock()
	if c, ok := h.conversions.byPath[path]; ok {
		return c
	}
	if h.conversions.byPath == nil {
		h.conversions.byPath = map[string]*conversion{}
	}
	ctx, cancel := context.WithTimeout(h.ctx, conversionTimeout)
	c := &conversion{cancel: cancel, done: make(chan struct{})}
	h.conversions.byPath[path] = c
	go func() {
		defer close(c.done)
		defer cancel()
		c.err = write(ctx)
		if c.err != nil {
			h.log.Warn("image not converted", "file", path, "error", c.err)
		}
		h.conversions.mu.Lock()
		defer h.conversions.mu.Unlock()
		delete(h.conversions.byPath, path)
	}()
	return c
}

// endConversions cancels the conversions into a folder, or all for "", and waits for their end.
func (h *host) endConversions(folder string) {
	h.conversions.mu.Lock()
	all := maps.Clone(h.conversions.byPath)
	h.conversions.mu.Unlock()
	for path, c := range all {
		if folder == "" || filepath.Dir(path) == folder {
			c.cancel()
			<-c.done
		}
	}
}
