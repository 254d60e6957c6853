package nomadlike

import (
	"context"
	"sync/atomic"
)

// ReadScope lets the reads of one request share one read index from the leader. After the first
// read, a server's state has every write that was acknowledged before the request began, so later
// reads take that state as it is. A write in the scope ends the sharing, so that the request sees
// its result.
//
// The methods of a nil ReadScope share nothing.
type ReadScope struct{ read, wrote atomic.Bool }

type readScopeKey struct{}

// WithReadScope returns a context with a new scope. Do not poll with it: reads after the first one
// may miss newer writes of other requests.
func WithReadScope(ctx context.Context) context.Context {
	return context.WithValue(ctx, readScopeKey{}, new(ReadScope))
}

// ReadScopeOf returns the scope of a context, or nil.
func ReadScopeOf(ctx context.Context) *ReadScope {
	s, _ := ctx.Value(readScopeKey{}).(*ReadScope)
	return s
}

// Current reports whether a read may take the server's state without asking the leader.
func (s *ReadScope) Current() bool { return s != nil && s.read.Load() && !s.wrote.Load() }

// RecordRead lets later reads skip the leader. Call it only after a successful linearizable read.
func (s *ReadScope) RecordRead() {
	if s != nil {
		s.read.Store(true)
	}
}

// RecordWrite ends the sharing. It must be called before each proposal.
func (s *ReadScope) RecordWrite() {
	if s != nil {
		s.wrote.Store(true)
	}
}
