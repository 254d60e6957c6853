package cinder

import (
	"context"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
)

// continueSwap answers the hosts of a swap that has no result yet. It gives the swap up if Cinder has
// ended the migration, as a restored state may not know.
func (s *settlement) continueSwap(ctx context.Context, a *volumes.Attachment, old *Volume) error {
	d := s.disk
	if !old.Migrating() {
		d.Swap = nil
		d.Connections = slices.DeleteFunc(d.Connections, func(c volumes.Connection) bool { return c.Target })
		return errBusy // the next attempt settles the volume
	}
	for i := range d.Connections {
		if c := &d.Connections[i]; c.Waits() && !c.Target {
			c.Refusal = "Cinder cannot change the attachments of a volume that it migrates"
		}
	}
	return s.connectTarget(ctx, a)
}

// connectTarget connects the host of a swap to the temporary volume.
func (s *settlement) connectTarget(ctx context.Context, a *volumes.Attachment) error {
	d := s.disk
	i := slices.IndexFunc(d.Connections, func(c volumes.Connection) bool { return c.Target && c.Waits() })
	if i < 0 {
		return nil
	}
	if err := s.removeAll(ctx, d.Swap.Target); err != nil { // of an earlier attempt
		return err
	}
	at, err := s.api.attach(ctx, d.InstanceID, d.Swap.Target, s.connector(&d.Connections[i], a.Device))
	if err == nil {
		d.Connections[i].AttachmentID = at.ID
	}
	return err
}

// swapCanResume reports whether the operation of a swap has ended without a result, and its host is up.
// A report then begins it again.
func (s *settlement) swapCanResume() bool {
	rd := s.leader.Stale()
	ins := instances.GetInstance(rd, s.disk.InstanceID)
	if s.disk.Swap == nil || ins == nil || ins.OperationID != "" {
		return false
	}
	h := instances.GetHost(rd, ins.HostID)
	return h != nil && h.Status != instances.HostDown
}

// finishSwap sends the result of a swap to Cinder, if the disk has one. After a success Cinder gives the
// data and the attachment of the temporary volume to the old id. It deletes the other data in any case.
func (s *settlement) finishSwap(ctx context.Context) error {
	d := s.disk
	if d.Swap == nil || d.Swap.Phase == volumes.SwapCopying {
		return nil
	}
	old, err := s.api.Volume(ctx, d.VolumeID)
	if err == nil && old.Migration == "completing" {
		return errBusy
	}
	var target *Volume
	if err == nil {
		target, err = s.api.Volume(ctx, d.Swap.Target)
	}
	if err == nil && old.Migrating() && target.TargetOf(old.ID) { // otherwise an earlier attempt has finished
		err = s.completeMigration(ctx, d.Swap.Phase == volumes.SwapFailed)
	}
	if ignoreMissing(err) != nil {
		return err
	}
	d.Swap = nil
	return s.report(ctx)
}

func (s *settlement) completeMigration(ctx context.Context, failed bool) error {
	d := s.disk
	remains, goes := d.Swap.Target, d.VolumeID
	if failed {
		remains, goes = goes, remains
	}
	found, err := s.api.attachments(ctx, d.InstanceID, remains)
	if err == nil {
		err = s.complete(ctx, found)
	}
	if err == nil {
		err = s.removeAll(ctx, goes)
	}
	if err != nil {
		return err
	}
	return s.api.call(ctx, http.MethodPost, pathOf("volume", string(d.VolumeID))+"/action",
		object{"os-migrate_volume_completion": object{"new_volume": d.Swap.Target, "error": failed}}, nil)
}
