package volume

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

// move executes the job that fills the target of a move.
func (a *Agent) move(ctx context.Context, as *volumes.Assignment) error {
	return a.CopyDisk(ctx, &volumes.GuestDisk{VolumeID: as.ID, Store: as.Source.Store, Generation: as.Source.Generation,
		TargetStore: as.Store, TargetGeneration: as.Generation, SwapTarget: true})
}

// CopyDisk overwrites the place of a moving volume that d selects with the data of the other place. No guest
// may have either open. The data of an encrypted volume is copied as it is, with its header.
func (a *Agent) CopyDisk(ctx context.Context, d *volumes.GuestDisk) error {
	other := *d
	other.SwapTarget = !d.SwapTarget
	from, err := a.Disk(ctx, &other)
	if err != nil {
		return err
	}
	to, err := a.Disk(ctx, d)
	if err != nil {
		return err
	}
	from.Encryption, to.Encryption = nil, nil
	return copierOf(a.stores[d.Store].Store).Copy(ctx, from, to)
}

// selected returns a disk with the store and the generation of the place that it selects.
func selected(d *volumes.GuestDisk) *volumes.GuestDisk {
	if !d.SwapTarget {
		return d
	}
	target := *d
	target.Store, target.Generation = d.TargetStore, d.TargetGeneration
	return &target
}
