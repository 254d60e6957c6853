package cinder

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// roundPeriod is how often the Keeper looks for work in the state.
	roundPeriod = 200 * time.Millisecond
	// maxWorkers limits the disks that are settled at the same time.
	maxWorkers = 8
	// A disk that could not be settled is tried again after a pause that doubles within these bounds,
	// or as soon as it changes. One that waits for work on its volume has at most busyPause.
	minPause  = 500 * time.Millisecond
	busyPause = 3 * time.Second
	maxPause  = 30 * time.Second
	// healPeriod is the time between the checks of two settled disks. They find lost events, and
	// requests of crashed servers that Cinder has executed late.
	healPeriod = time.Second
)

// Keeper makes Cinder agree with the state. Only the leader has one.
type Keeper struct {
	client  *Client
	leader  duty.Lead
	workers sync.WaitGroup

	healedAt structs.Time
	healed   structs.AttachmentID

	mu sync.Mutex
	// busy has the volumes that have a worker. Cinder refuses concurrent changes of one volume.
	busy    map[structs.VolumeID]bool
	retries map[structs.AttachmentID]retry
}

// retry says when a disk is tried again, unless it changes after index.
type retry struct {
	at    structs.Time
	pause time.Duration
	index uint64
}

// NewKeeper returns a Keeper.
func (c *Client) NewKeeper(l duty.Lead) *Keeper {
	return &Keeper{client: c, leader: l, healedAt: c.now(), busy: map[structs.VolumeID]bool{},
		retries: map[structs.AttachmentID]retry{}}
}

// Run settles disks until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	defer k.workers.Wait()
	duty.Loop{Every: roundPeriod}.Run(ctx, func(*duty.Round) error {
		k.dispatch(ctx)
		return nil
	})
}

// Round does the work that is due, and waits for it. It is for tests, which do not call Run.
func (k *Keeper) Round(ctx context.Context) {
	k.dispatch(ctx)
	k.workers.Wait()
}

// dispatch starts workers for the disks that are due.
func (k *Keeper) dispatch(ctx context.Context) {
	k.mu.Lock()
	defer k.mu.Unlock()
	rd, now := k.leader.Stale(), k.client.now()
	for id := range k.retries {
		if volumes.GetExternalDisk(rd, id) == nil {
			k.forget(ctx, id)
		}
	}
	_, trusted := k.leader.WallClock().TrustedFor(time.Hour) // longer than any wait for Expires
	for d := range volumes.OpenExternalDisks(rd) {
		r := k.retries[d.ID]
		waits := (d.State == volumes.ExternalReserved || d.Settled) && (now < d.Expires || (d.Expires != 0 && !trusted))
		if !waits && (now >= r.at || d.ModifyIndex != r.index) {
			k.start(ctx, d)
		}
	}
	if now.Sub(k.healedAt).Abs() >= healPeriod {
		k.healedAt = now
		k.healNext(ctx, rd)
	}
}

// healNext checks the settled disk after the one that was checked last. The caller holds mu.
func (k *Keeper) healNext(ctx context.Context, rd state.Reader) {
	for d := range volumes.ExternalDisksFrom(rd, k.healed) {
		if d.ID > k.healed && d.State == volumes.ExternalUsed && d.Settled {
			k.healed = d.ID
			k.start(ctx, d)
			return
		}
	}
	k.healed, k.healedAt = "", k.healedAt.Add(time.Minute) // a small cloud need not ask all the time
}

// start gives a disk a worker, if one is free. The caller holds mu.
func (k *Keeper) start(ctx context.Context, d *volumes.ExternalDisk) {
	if k.busy[d.VolumeID] || len(k.busy) == maxWorkers {
		return
	}
	k.busy[d.VolumeID] = true
	k.workers.Go(func() {
		s := &settlement{leader: k.leader, stored: d, disk: d.Copy()}
		err := duty.Guard(ctx, func() error { return s.run(ctx, k.client) })
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.busy, d.VolumeID)
		if err == nil || ctx.Err() != nil {
			k.forget(ctx, d.ID)
			return
		}
		k.postpone(ctx, s.stored, err)
	})
}

// postpone notes when a disk is tried again. The caller holds mu.
func (k *Keeper) postpone(ctx context.Context, d *volumes.ExternalDisk, err error) {
	pause := min(max(2*k.retries[d.ID].pause, minPause), maxPause)
	if errors.Is(err, errBusy) {
		pause = min(pause, busyPause)
	} else if !errors.Is(err, errChanged) {
		duty.Report(ctx, subjectOf(d.ID), fmt.Errorf("volume %s of instance %s: %w", d.VolumeID, d.InstanceID, err))
	}
	k.retries[d.ID] = retry{at: k.client.now().Add(pause), pause: pause, index: d.ModifyIndex}
}

// forget drops the pause and the error of a disk. The caller holds mu.
func (k *Keeper) forget(ctx context.Context, id structs.AttachmentID) {
	delete(k.retries, id)
	duty.Report(ctx, subjectOf(id), nil)
}

func subjectOf(id structs.AttachmentID) string { return "attachment " + string(id) }
