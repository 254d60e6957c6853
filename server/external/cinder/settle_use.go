package cinder

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// use gives a volume of an instance one attachment for each connection, or else a reserved one. It
// deletes all others before it connects a host, which keeps the former host of an evacuated instance
// from the volume.
func (s *settlement) use(ctx context.Context) error {
	d := s.disk
	a := volumes.GetAttachment(s.leader.Stale(), d.ID)
	if a == nil {
		return errChanged
	}
	v, err := s.api.Volume(ctx, d.VolumeID)
	if err != nil {
		return err
	}
	if d.Swap != nil {
		return s.continueSwap(ctx, a, v)
	}
	if v.Status == volumes.Creating || v.Status == volumes.Downloading {
		return errBusy
	}
	d.SizeGiB, d.ImageID = v.SizeGiB, structs.ImageID(v.ImageMetadata["image_id"])
	found, err := s.api.attachments(ctx, d.InstanceID, d.VolumeID)
	if err != nil {
		return err
	}
	kept, others := s.split(found)
	if err := s.endDoubt(kept, others); err != nil || d.InDoubt {
		return err
	}
	if d.Settled && len(kept) < len(d.Connections) {
		s.api.c.cfg.Logger.Warn("attachment of a volume in use is missing in Cinder", "volume_id", d.VolumeID,
			"instance_id", d.InstanceID)
		return nil // an administrator has replaced one, and the guest may use one of the others
	}
	if len(kept) > 0 {
		d.Reservation = ""
	} else if a.Status == volumes.AttachmentAttached && len(a.Disk.Hosts) == 0 {
		others, err = s.completeWithoutHost(ctx, v, others)
	} else {
		others, err = s.reserve(ctx, v, others)
	}
	if err != nil {
		return err
	}
	if err := s.remove(ctx, others); err != nil {
		return err
	}
	// As with Nova, the volumes of a new guest are in-use before it is active. A volume that is added to
	// a guest is in-use only when the guest has it.
	if err := s.connectHosts(ctx, a, kept); err != nil || a.Disk.Pending.Attaches() {
		return err
	}
	return s.completeConnections(ctx)
}

// endDoubt trusts a disk from a backup again if Cinder has just its attachments. Otherwise it does so when
// a host asks for a new connection, unless another host may run a newer guest.
func (s *settlement) endDoubt(kept, others []attachment) error {
	d, rd := s.disk, s.leader.Stale()
	reserved := len(kept) == 0 && len(others) == 1 && others[0].ID == d.Reservation &&
		others[0].Status == volumes.AttachmentReserved
	if reserved || len(kept) > 0 && len(others) == 0 {
		d.InDoubt = false
	}
	if !d.InDoubt || !slices.ContainsFunc(d.Connections, volumes.Connection.Waits) {
		return nil
	}
	if instances.AwaitedHost(rd) != nil || len(slices.Collect(instances.OrphansOf(rd, d.InstanceID))) > 0 {
		return structs.Errorf(structs.KindConflict, "the cluster's state was restored, and another host may have a "+
			"newer guest of the instance")
	}
	d.InDoubt, d.Keep = false, true
	return nil
}

// split returns the attachments that belong to a connection, and the others.
func (s *settlement) split(found []attachment) (kept, others []attachment) {
	for _, at := range found {
		if slices.ContainsFunc(s.disk.Connections, func(c volumes.Connection) bool { return c.AttachmentID == at.ID }) {
			kept = append(kept, at)
		} else {
			others = append(others, at)
		}
	}
	return kept, others
}

// reserve makes sure that a reserved attachment holds the volume, so that no other instance can take it
// when the others are deleted. It returns these.
func (s *settlement) reserve(ctx context.Context, v *Volume, found []attachment) ([]attachment, error) {
	d := s.disk
	i := slices.IndexFunc(found, func(at attachment) bool { return at.Status == volumes.AttachmentReserved })
	if i >= 0 {
		d.Reservation = found[i].ID
		return slices.Delete(found, i, i+1), nil
	}
	if len(found) == 0 && v.ProjectID != d.ProjectID { // a user can delete a reservation, and transfer the volume
		return nil, structs.Errorf(structs.KindForbidden, "The volume belongs to another project now.")
	}
	at, err := s.attachBeside(ctx, found, nil)
	if refused(err) && len(found) > 0 { // as for a volume in error, whose old attachments must go all the same
		return found, nil
	} else if err != nil {
		return nil, err
	}
	d.Reservation = at.ID
	return found, nil
}

// completeWithoutHost is reserve for a volume that was given to an offloaded instance. As Nova does, it
// completes the reservation, so that the volume is in-use.
func (s *settlement) completeWithoutHost(ctx context.Context, v *Volume, found []attachment) ([]attachment, error) {
	if i := slices.IndexFunc(found, func(at attachment) bool {
		return at.ID == s.disk.Reservation && at.Status == volumes.AttachmentAttached
	}); i >= 0 {
		return slices.Delete(found, i, i+1), nil
	}
	others, err := s.reserve(ctx, v, found)
	if err != nil || s.disk.Reservation == "" {
		return others, err
	}
	return others, s.api.complete(ctx, s.disk.Reservation)
}

// attachBeside creates an attachment. Cinder accepts none while the volume is attaching, so it completes
// the instance's others first.
func (s *settlement) attachBeside(ctx context.Context, others []attachment, connector object) (*attachment, error) {
	if err := s.complete(ctx, others); err != nil {
		return nil, err
	}
	at, err := s.api.attach(ctx, s.disk.InstanceID, s.disk.VolumeID, connector)
	if refused(err) && s.disk.Multiattach {
		if v, _ := s.api.Volume(ctx, s.disk.VolumeID); v != nil && v.Status == volumes.Attaching {
			return nil, errBusy // another instance is attaching it
		}
	}
	return at, err
}

// connectHosts makes the attachments for which hosts wait. The first one uses the reservation.
func (s *settlement) connectHosts(ctx context.Context, a *volumes.Attachment, kept []attachment) (err error) {
	d := s.disk
	for i := range d.Connections {
		c := &d.Connections[i]
		if !c.Waits() {
			continue
		}
		var at *attachment
		if connector := s.connector(c, a.Device); d.Reservation != "" {
			at, err = s.api.connect(ctx, d.Reservation, connector)
		} else {
			at, err = s.attachBeside(ctx, kept, connector)
		}
		if err != nil {
			return err
		}
		c.AttachmentID, d.Reservation = at.ID, ""
		kept = append(kept, attachment{ID: at.ID, Status: volumes.AttachmentAttaching}) // the answer may say reserved
	}
	return nil
}

// completeConnections makes the volume in-use.
func (s *settlement) completeConnections(ctx context.Context) error {
	found, err := s.api.attachments(ctx, s.disk.InstanceID, s.disk.VolumeID)
	if err != nil {
		return err
	}
	kept, _ := s.split(found)
	return s.complete(ctx, kept)
}

func (s *settlement) complete(ctx context.Context, attachments []attachment) error {
	for _, at := range attachments {
		if at.Status != volumes.AttachmentAttaching {
			continue
		}
		if err := s.api.complete(ctx, at.ID); err != nil {
			return err
		}
	}
	return nil
}
