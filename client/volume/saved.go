package volume

import (
	"context"

	"github.com/kilonova-cloud/kilonova/client/volume/qemuimg"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The jobs of this file exchange what a guest would read with a backup target, as backups of instances do.

func workOf(as *volumes.Assignment) backups.Work {
	return backups.Work{VolumeID: as.ID, Job: as.Job.Number}
}

func (a *Agent) save(ctx context.Context, s Store, as *volumes.Assignment) error {
	if !hasData(s) {
		return a.cfg.Backups.SaveVolume(ctx, workOf(as), nil)
	}
	return a.cfg.Backups.SaveVolume(ctx, workOf(as), func(ctx context.Context, use func(string) error) error {
		disk, release, err := s.Export(ctx, &as.Layout, "")
		if err != nil {
			return err
		}
		defer release()
		return qemuimg.Serve(ctx, encrypted(disk, as), false, use)
	})
}

func (a *Agent) createFromSaved(ctx context.Context, s Store, e *entry, as *volumes.Assignment) error {
	if err := s.Create(ctx, &as.Layout, Source{Passphrase: as.Passphrase}); err != nil || !hasData(s) {
		return err
	}
	fill := a.cfg.Backups.FillVolume
	if as.Job.Saved.KeptID != "" {
		fill = a.cfg.Backups.FillFromKept
	}
	return fill(ctx, workOf(as), func(ctx context.Context, use func(string) error) error {
		return whileConnected(ctx, s, e, as, func(disk *driver.Volume) error {
			return qemuimg.Serve(ctx, encrypted(disk, as), true, use)
		})
	})
}
