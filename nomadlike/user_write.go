package nomadlike

import (
	"context"
	"sync/atomic"
)

// UserWrite marks a request of a user that may make the state grow. Servers refuse its first command while their
// disks are nearly full.
type UserWrite struct {
	// Admitted is set by the first command that passes. All later ones pass, so that no request stops halfway.
	Admitted atomic.Bool
}

type userWriteKey struct{}

// WithUserWrite returns the context for such a request.
func WithUserWrite(ctx context.Context) context.Context {
	return context.WithValue(ctx, userWriteKey{}, new(UserWrite))
}

// UserWriteOf returns the mark of a context, or nil.
func UserWriteOf(ctx context.Context) *UserWrite {
	w, _ := ctx.Value(userWriteKey{}).(*UserWrite)
	return w
}
