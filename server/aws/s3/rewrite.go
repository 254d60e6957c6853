package s3

import (
	"context"
	"hash/crc32"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// turns are locks for records, by the hash of their names. Waiting for one can be cancelled.
type turns [256]chan struct{}

func newTurns() (t turns) {
	for i := range t {
		t[i] = make(chan struct{}, 1)
	}
	return t
}

// rewrite is fsm.Retry for the settings of a bucket or object, whose simultaneous writes must all succeed. The
// writers on this server take turns, so that only servers compete. One of those wins each round, and the others
// try again for as long as their clients wait.
func (s *Service) rewrite(ctx context.Context, p Path, update func(state.Reader) error) error {
	turn := s.turns[crc32.ChecksumIEEE([]byte(p.Bucket+"/"+p.Key))%uint32(len(s.turns))]
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		r, err := s.core.Read(ctx)
		if err == nil {
			err = update(r)
		}
		if !structs.IsChanged(err) || ctx.Err() != nil {
			return err
		}
	}
}
