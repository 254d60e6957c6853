package cinder

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"reflect"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

var (
	errBusy    = errors.New("work on the volume is under way")
	errChanged = errors.New("the disk has changed meanwhile")
)

// settlement is one attempt to make Cinder agree with a disk. It begins with what Cinder has, so it may
// follow an attempt that has ended anywhere.
type settlement struct {
	leader duty.Lead
	api    *API
	stored *volumes.ExternalDisk // as the state has it
	disk   *volumes.ExternalDisk // a copy with the results so far
}

func (s *settlement) run(ctx context.Context, c *Client) (err error) {
	if s.disk.State == volumes.ExternalReserved { // it has expired
		_, err := volumes.ExternalRelease.Propose(ctx, s.leader,
			&volumes.ExternalDisksRequest{IDs: []structs.AttachmentID{s.disk.ID}})
		return err
	}
	if s.api, err = c.own(ctx); err != nil {
		return err
	}
	if err := s.finishSwap(ctx); err != nil {
		return err
	}
	if s.disk.State == volumes.ExternalReleased {
		if err := s.release(ctx); err != nil {
			return err
		}
		s.disk.Settled = true
		return s.report(ctx)
	}
	err = s.use(ctx)
	s.disk.Settled = s.disk.Settled || err == nil
	if refused(err) {
		s.refuseConnections(err)
	}
	if !errors.Is(err, errChanged) && (!reflect.DeepEqual(s.disk, s.stored) || s.swapCanResume()) {
		err = errors.Join(err, s.report(ctx))
	}
	if err == nil && s.disk.Swap != nil {
		return errBusy
	}
	return err
}

// report writes the disk to the state. A success proves that this server is still the leader, and that
// the disk has not changed.
func (s *settlement) report(ctx context.Context) error {
	index, err := commands.ExternalDiskReport.Propose(ctx, s.leader, &volumes.ExternalReportRequest{Disk: *s.disk,
		IfIndex: s.stored.ModifyIndex, Now: s.api.c.now()})
	if structs.IsKind(err, structs.KindConflict) {
		return errChanged
	} else if err != nil {
		return structs.Errorf(structs.KindUnavailable, "%w", err)
	}
	s.disk.ModifyIndex = index
	s.stored = s.disk.Copy()
	return nil
}

// refused reports whether Cinder has refused a request, so that a repetition would not help soon.
func refused(err error) bool {
	return slices.ContainsFunc([]structs.Kind{structs.KindInvalid, structs.KindForbidden, structs.KindNotFound,
		structs.KindConflict}, func(k structs.Kind) bool { return structs.IsKind(err, k) })
}

// refuseConnections ends the wait of the hosts that have no connection yet.
func (s *settlement) refuseConnections(err error) {
	for i := range s.disk.Connections {
		if c := &s.disk.Connections[i]; c.Waits() {
			c.Refusal = err.Error()
		}
	}
}

// remove deletes attachments that were listed before. It reports first: otherwise a former leader could
// delete the attachment that its successor has given to a host.
func (s *settlement) remove(ctx context.Context, attachments []attachment) error {
	if len(attachments) == 0 {
		return nil
	}
	if err := s.report(ctx); err != nil {
		return err
	}
	for _, at := range attachments {
		if err := s.api.detach(ctx, at.ID); err != nil {
			return err
		}
	}
	return nil
}

// removeAll deletes the attachments of the instance to a volume.
func (s *settlement) removeAll(ctx context.Context, id structs.VolumeID) error {
	found, err := s.api.attachments(ctx, s.disk.InstanceID, id)
	if err != nil {
		return err
	}
	return s.remove(ctx, found)
}

// release deletes the attachments of a released disk, and its volume if the disk says so.
func (s *settlement) release(ctx context.Context) error {
	d := s.disk
	if d.VolumeID == "" {
		return s.deleteUnused(ctx)
	}
	d.Delete = d.Delete && !d.InDoubt && !d.Keep
	if err := s.removeAll(ctx, d.VolumeID); err != nil || !d.Delete {
		return err
	}
	v, err := s.api.Volume(ctx, d.VolumeID)
	if err == nil {
		err = s.deleteVolume(ctx, v)
	}
	if ignoreMissing(err) != nil {
		return err
	}
	d.Delete = false
	return nil
}

// deleteUnused deletes the volume that a failed request may have created.
func (s *settlement) deleteUnused(ctx context.Context) error {
	found, err := list[Volume](ctx, s.api, "volume", url.Values{"all_tenants": {"1"},
		"project_id": {string(s.disk.ProjectID)}, "metadata": {fmt.Sprintf("{%q: %q}", diskKey, s.disk.ID)}})
	for i := range found {
		if v := &found[i]; err == nil && v.Metadata[diskKey] == string(s.disk.ID) {
			err = ignoreMissing(s.deleteVolume(ctx, v))
		}
	}
	return err
}

// deleteVolume leaves a volume that has gone to another project. As Nova does, it also leaves one that
// Cinder refuses to delete, because it has snapshots or other attachments.
func (s *settlement) deleteVolume(ctx context.Context, v *Volume) error {
	switch {
	case v.ProjectID != s.disk.ProjectID || v.Status == volumes.Deleting:
		return nil
	case v.Status == volumes.Creating || v.Status == volumes.Downloading:
		return errBusy
	}
	err := s.api.DeleteVolume(ctx, v.ID)
	if structs.IsKind(err, structs.KindInvalid) {
		s.api.c.cfg.Logger.Info("volume of a deleted instance kept", "volume_id", v.ID, "reason", err)
		return nil
	}
	return err
}
