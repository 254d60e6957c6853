package nomadlike

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Combined combines concurrent calls of a function. A result is only shared by callers that were
// waiting before the function was called. A caller that joined a running call could miss a write
// that was acknowledged after the call had begun.
type Combined[T any] struct {
	queue  chan chan result[T] // one channel for each waiting caller
	ctx    context.Context
	cancel context.CancelFunc
	done   chan struct{}
}

type result[T any] struct {
	value T
	err   error
}

// NewCombined returns a combined call of f. After each call it waits for pause, so that callers in
// between share the next one. The caller must call Stop.
func NewCombined[T any](pause time.Duration, f func(context.Context) (T, error)) *Combined[T] {
	s := &Combined[T]{queue: make(chan chan result[T], 4096), done: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	go s.run(pause, f)
	return s
}

// Stop ends the running call and waits for it.
func (s *Combined[T]) Stop() {
	s.cancel()
	<-s.done
}

func (s *Combined[T]) run(pause time.Duration, f func(context.Context) (T, error)) {
	defer close(s.done)
	for {
		var waiting []chan result[T]
		select {
		case c := <-s.queue:
			waiting = append(waiting, c)
		case <-s.ctx.Done():
			return
		}
	collect:
		for {
			select {
			case c := <-s.queue:
				waiting = append(waiting, c)
			default:
				break collect
			}
		}
		v, err := f(s.ctx)
		for _, c := range waiting {
			c <- result[T]{v, err}
		}
		if pause == 0 {
			continue
		}
		t := time.NewTimer(pause)
		select {
		case <-t.C:
		case <-s.ctx.Done():
			t.Stop()
			return
		}
	}
}

// Ask returns the result of a call that begins after Ask.
func (s *Combined[T]) Ask(ctx context.Context) (T, error) {
	var zero T
	c := make(chan result[T], 1)
	select {
	case s.queue <- c:
	case <-ctx.Done():
		return zero, structs.Errorf(structs.KindTimeout, "too many requests are waiting for the leader")
	}
	select {
	case a := <-c:
		return a.value, a.err
	case <-ctx.Done():
		return zero, structs.Errorf(structs.KindTimeout, "the leader did not answer in time")
	case <-s.ctx.Done():
		return zero, structs.Errorf(structs.KindUnavailable, "this server is shutting down")
	}
}
