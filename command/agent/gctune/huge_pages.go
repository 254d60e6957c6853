package gctune

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// largeHeap is the size of the live heap from which huge pages are worth the copy into them.
	largeHeap         = 512 << 20
	hugePagesInterval = 10 * time.Second
	// hugePagesRetry is long, because the kernel compacts and reclaims memory before it fails.
	hugePagesRetry = 10 * time.Minute
)

// useHugePagesIfLarge moves a large heap into huge pages. A large server reads all over its heap.
// With small pages, most of these reads miss the processor's address cache (TLB).
// `make bench-million` has such a heap.
func useHugePagesIfLarge(ctx context.Context) error {
	if readHeap().live < largeHeap {
		return nil
	}
	return useHugePages(ctx)
}

// keepHugePages calls move again and again until ctx ends, because the heap grows in small pages.
func keepHugePages(ctx context.Context, move func(context.Context) error, logger hclog.Logger) {
	for pause := hugePagesInterval; ; {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		pause = hugePagesInterval
		if err := move(ctx); err != nil {
			pause = hugePagesRetry
			logger.Info("cannot move the heap into huge pages, retrying", "in", pause, "error", err)
		}
	}
}
