package local

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// smallLayer is how much data may be moved while guests wait.
	smallLayer = 16 * mib
	// After freeRounds, the guests are slowed until the copy has caught up.
	freeRounds, maxRounds = 2, 10
)

// rebuildCopies brings one stale copy up to date if this host has the engine.
func (v *vol) rebuildCopies(ctx context.Context) (again bool, err error) {
	l, epoch := v.current()
	if l == nil || l.Engine != v.host || v.joining(l) != "" {
		return false, nil
	}
	ctx, cancel := within(ctx, epoch)
	defer cancel()
	for _, c := range l.Copies {
		if !c.Stale || c.Leaving {
			continue
		}
		failure := v.rebuild(ctx, l, c.HostID)
		if failure == nil || epoch.Err() != nil {
			return true, nil
		}
		err = errors.Join(err, fmt.Errorf("copy on host %s: %w", c.HostID, failure))
	}
	return false, err
}

func (v *vol) rebuild(ctx context.Context, l *volumes.Layout, host structs.HostID) error {
	// A host that is away must not occupy one of the few turns.
	limited, cancel := context.WithTimeout(ctx, v.store.cfg.CopyTimeout)
	_, err := v.ask(limited, l, host, request{Op: opStatus})
	cancel()
	if structs.IsKind(err, structs.KindUnavailable) {
		return err
	}
	if err := v.store.rebuilds.lock(ctx); err != nil {
		return err
	}
	defer v.store.rebuilds.unlock()
	return v.transfer(ctx, l, host, true)
}

// transfer makes the copy of a host equal to the members, and thereby one of them.
func (v *vol) transfer(ctx context.Context, l *volumes.Layout, host structs.HostID, limited bool) error {
	defer v.frontWorker.wake()
	defer v.writeRate.Store(0)
	sources := slices.DeleteFunc(v.members(l), func(h structs.HostID) bool { return h == host })
	if len(sources) == 0 {
		return v.noData()
	}
	pull := request{Op: opPull, From: sources[0], Limited: limited}
	for round := 1; ; round++ {
		answer, err := v.ask(ctx, l, host, pull)
		if err != nil {
			return err
		}
		v.log.Debug("layers transferred", "host", host, "round", round, "bytes", answer.Pulled, "took", answer.Took)
		if answer.Pulled <= smallLayer {
			break
		}
		if round == maxRounds {
			return fmt.Errorf("the copy has not caught up with the guests in %d rounds", round)
		}
		if round >= freeRounds {
			speed := float64(answer.Pulled) / max(answer.Took, time.Millisecond).Seconds()
			v.writeRate.Store(max(int64(speed/4), mib))
			v.frontWorker.wake()
		}
	}
	return v.asEngine(ctx, func(ctx context.Context, now *volumes.Layout) error {
		if now.Generation != l.Generation {
			return v.outdated(l.Generation, now.Generation)
		}
		return v.finishTransfer(ctx, now, host, pull.From) // l lacks the hosts that have come since
	})
}

// finishTransfer sends the last layer while the engine is stopped. The caller holds the front.
func (v *vol) finishTransfer(ctx context.Context, l *volumes.Layout, host, source structs.HostID) error {
	last := func() error {
		ctx, cancel := context.WithTimeout(ctx, v.store.cfg.CopyTimeout)
		defer cancel()
		_, err := v.ask(ctx, l, host, request{Op: opPull, From: source, Last: true})
		return err
	}
	if slices.Contains(l.InSync(), host) {
		// The volume is being created. No engine can start while one of its members lacks data.
		return last()
	}
	return v.paused(ctx, l, func() error {
		if err := last(); err != nil {
			return err
		}
		v.writeRate.Store(0)
		return v.updateState(func(s *state) { s.Joining, s.JoiningAt = host, l.Generation })
	})
}
