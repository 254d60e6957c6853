package state

import (
	"context"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Until ends an iteration early when ctx ends, so that a list does no work for a client that has
// left. Call Interrupted afterwards.
func Until[T any](ctx context.Context, all iter.Seq[T]) iter.Seq[T] {
	return func(yield func(T) bool) {
		for v := range all {
			if ctx.Err() != nil || !yield(v) {
				return
			}
		}
	}
}

// Interrupted returns an error of KindTimeout if Until may have left records out.
func Interrupted(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return structs.Errorf(structs.KindTimeout, "the list was interrupted: %w", err)
	}
	return nil
}
