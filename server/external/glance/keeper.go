package glance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// retention is how long the state keeps an image that is neither used nor written.
const retention = 24 * time.Hour

// Keeper removes external images from the state, and from Glance if they are deleted. It also guards those of shelved
// instances. It runs on the leader.
type Keeper struct {
	client *Client
	unused map[structs.ImageID]disuse

	nextGuard structs.Time
	guardErr  error                    // of the last look
	guarded   map[structs.ImageID]bool // by this leader

	ofInstances instances.Tally[structs.ImageID]
	seenVolumes state.Follower[volumes.Volume]
	jobs        map[structs.VolumeID][]volumes.Job // of the volumes that have any
}

// disuse says when a version of an image's record was first seen unused.
type disuse struct {
	modifyIndex uint64
	since       structs.Time
}

// NewKeeper returns a keeper. Create a new one each time this server becomes leader.
func (c *Client) NewKeeper() *Keeper {
	return &Keeper{client: c, unused: map[structs.ImageID]disuse{}, guarded: map[structs.ImageID]bool{},
		jobs: map[structs.VolumeID][]volumes.Job{}}
}

// roundPeriod is how often the leader checks for images to delete.
const roundPeriod = 5 * time.Second

// Run calls Round until ctx ends.
func (k *Keeper) Run(ctx context.Context, l duty.Lead) {
	duty.Loop{Every: roundPeriod}.Run(ctx, func(*duty.Round) error { return k.Round(ctx, l.Stale(), l) })
}

// Round deletes images in Glance that are deleted in the state: failed snapshots, backups beyond
// their rotation, disks of unshelved instances. It then removes their records, and those of images
// that have been unused for the retention time. Failed deletions are retried in the next round.
func (k *Keeper) Round(ctx context.Context, rd state.Reader, p fsm.Proposer) error {
	var req images.ImageForgetRequest
	failed := k.guardShelved(ctx, rd) // only the first error is kept: in an outage all have the same cause
	needed := k.neededImages(rd)
	for i := range images.Images(rd) {
		switch {
		case !i.External:
			continue
		case i.Status == images.ImageDeleted:
			if err := k.delete(ctx, i.ID); err != nil {
				failed = cmp.Or(failed, fmt.Errorf("cannot delete image %s: %w", i.ID, err))
				continue
			}
		default:
			if !k.expired(i, needed(i)) {
				continue
			}
		}
		delete(k.unused, i.ID)
		delete(k.guarded, i.ID)
		req.Images = append(req.Images, images.ImageVersion{ID: i.ID, IfIndex: i.ModifyIndex})
	}
	if len(req.Images) == 0 {
		return failed
	}
	_, err := images.ImageForget.Propose(ctx, p, &req)
	return errors.Join(failed, err)
}

// delete deletes the image in Glance. It returns nil if no retry is needed.
func (k *Keeper) delete(ctx context.Context, id structs.ImageID) error {
	g, err := k.client.ownSession(ctx)
	if err == nil {
		err = k.client.remove(ctx, g, id)
	}
	switch structs.KindOf(err) {
	case structs.KindNotFound:
		return nil
	case structs.KindForbidden:
		k.client.log.Warn("the Image service refuses to delete an image (is it protected?)", "image", id)
		return nil
	}
	return err
}

// expired reports whether the image has been unused for the retention time, and records since when
// it is unused.
func (k *Keeper) expired(i *images.Image, needed bool) bool {
	now := k.client.now()
	unused, seen := k.unused[i.ID]
	switch {
	case needed:
		delete(k.unused, i.ID)
	case !seen || unused.modifyIndex != i.ModifyIndex:
		k.unused[i.ID] = disuse{i.ModifyIndex, now}
	default:
		return unused.since.Add(retention) <= now
	}
	return false
}

// neededImages returns a function that reports whether an image is in use: by an instance that was
// built or shelved with it, by an active operation or a job of a volume, or as a snapshot of an
// existing instance.
func (k *Keeper) neededImages(rd state.Reader) func(*images.Image) bool {
	used := k.ofInstances.Update(rd, func(ins *instances.Instance) []structs.ImageID {
		boot := instances.BootImagesOf(ins.ImageProps)
		return []structs.ImageID{ins.ImageID, ins.ShelvedImageID, boot.Kernel, boot.Ramdisk}
	})
	for op := range instances.ActiveOperations(rd) {
		used[op.Args.ImageID], used[op.Args.NewImageID] = true, true
	}
	for old, now := range volumes.ChangedVolumes(rd, &k.seenVolumes) {
		if now != nil && len(now.Jobs) > 0 {
			k.jobs[now.ID] = now.Jobs
		} else if old != nil {
			delete(k.jobs, old.ID)
		}
	}
	for _, jobs := range k.jobs {
		for i := range jobs {
			used[jobs[i].ImageID] = true
		}
	}
	return func(i *images.Image) bool {
		of := instances.GetInstance(rd, structs.InstanceID(i.Properties["instance_uuid"]))
		return used[i.ID] || of != nil && !of.Deleted()
	}
}
