package audit

import (
	"context"
	"errors"
	"time"

	"github.com/kilonova-cloud/kilonova/server/notification"
)

// Sink is a destination on the network. Its methods are not called concurrently.
type Sink interface {
	Name() string
	// Send sends records in JSON. After an error it is called again with the same records, unless the
	// error is notification.ErrRefused.
	Send(ctx context.Context, records [][]byte) error
	Close()
}

const (
	maxQueued   = 10000 // records of each kind
	maxBatch    = 100
	sendTimeout = 10 * time.Second
	retryPause  = time.Second
	closeGrace  = 2 * time.Second
)

var errQueueFull = errors.New("the destination is unreachable or too slow, and its queue is full")

// sender queues the records of one sink in memory, so that no request waits for the network.
type sender struct {
	sink   Sink
	log    *Log
	queues [kinds]chan []byte
}

func newSender(sink Sink, log *Log) *sender {
	s := &sender{sink: sink, log: log}
	for kind := range s.queues {
		s.queues[kind] = make(chan []byte, maxQueued)
	}
	return s
}

func (s *sender) add(kind int, line []byte) {
	select {
	case s.queues[kind] <- line:
	default:
		s.log.lose(s.sink.Name(), 1, errQueueFull)
	}
}

// run sends records until closeGrace after the end of stopping, or until none is left by then.
func (s *sender) run(stopping context.Context) {
	defer s.sink.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(stopping, func() { time.AfterFunc(closeGrace, cancel) })()
	for {
		var batch [][]byte
		select {
		case line := <-s.queues[changes]:
			batch = append(batch, line)
		case line := <-s.queues[users]:
			batch = append(batch, line)
		case line := <-s.queues[refusals]:
			batch = append(batch, line)
		case <-stopping.Done():
		}
		if batch = s.fill(batch); len(batch) == 0 {
			return
		}
		if err := s.send(ctx, batch); err != nil {
			s.log.lose(s.sink.Name(), len(batch), err)
		}
	}
}

// fill adds the records that wait, changes first.
func (s *sender) fill(batch [][]byte) [][]byte {
	for _, queue := range s.queues {
		for len(batch) < maxBatch && len(queue) > 0 {
			batch = append(batch, <-queue)
		}
	}
	return batch
}

// send retries until the sink takes or refuses the batch, or ctx ends.
func (s *sender) send(ctx context.Context, batch [][]byte) error {
	for failures := 0; ctx.Err() == nil; failures++ {
		attempt, cancel := context.WithTimeout(ctx, sendTimeout)
		err := s.sink.Send(attempt, batch)
		cancel()
		if err == nil || errors.Is(err, notification.ErrRefused) {
			return err
		}
		if failures%60 == 0 {
			s.log.opts.Logger.Warn("cannot send audit records, retrying", "destination", s.sink.Name(), "error", err)
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
