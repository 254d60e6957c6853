package cinder

import (
	"cmp"
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// The requests for a reservation may take reserveTimeout, and reservePerDisk more for each disk.
// Afterwards the leader releases the reservation, because its server may have crashed.
const (
	reserveTimeout = time.Minute
	reservePerDisk = 5 * time.Second
)

// diskKey is the key of the metadata in which a new volume names its disk. The leader finds the volume
// by it if the request has failed.
const diskKey = "kilonova_disk"

// Disk is a volume that an instance is going to get.
type Disk struct {
	InstanceID structs.InstanceID
	// Spec names an existing volume, or describes a new one whose TypeID may be a name. Reserve replaces
	// that by External.
	Spec *volumes.DiskSpec
}

// Reserve creates or reserves the volumes of disks, and then calls commit, which must give them to
// their instances. The leader releases the disks that commit has not used.
func (a *API) Reserve(ctx context.Context, p fsm.Proposer, project structs.ProjectID, disks []Disk,
	commit func() error) error {
	limit := reserveTimeout + time.Duration(len(disks))*reservePerDisk
	reserve, release := &volumes.ExternalReserveRequest{}, &volumes.ExternalDisksRequest{}
	for _, d := range disks {
		reserve.Disks = append(reserve.Disks, volumes.ExternalDisk{ID: d.Spec.AttachmentID, InstanceID: d.InstanceID,
			ExternalVolume: volumes.ExternalVolume{VolumeID: d.Spec.VolumeID, ProjectID: project},
			Expires:        a.c.now().Add(limit)})
		release.IDs = append(release.IDs, d.Spec.AttachmentID)
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if _, err := volumes.ExternalReserve.Propose(limited, p, reserve); err != nil {
		return err
	}
	defer func() { // if this fails, the reservations expire
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		_, _ = volumes.ExternalRelease.Propose(ctx, p, release)
	}()
	for _, d := range disks {
		v, err := a.take(limited, d)
		if err != nil {
			return err
		}
		d.Spec.VolumeID, d.Spec.New, d.Spec.External = "", nil, &volumes.ExternalVolume{VolumeID: v.ID,
			ProjectID: cmp.Or(v.ProjectID, project), SizeGiB: v.SizeGiB, Multiattach: v.Multiattach}
	}
	return commit()
}

// take creates or reserves the volume of a disk. The leader reserves a new one when it is ready.
func (a *API) take(ctx context.Context, d Disk) (*Volume, error) {
	if s := d.Spec.New; s != nil {
		v, err := a.CreateVolume(ctx, VolumeSpec{SizeGiB: s.SizeGiB, Name: s.Attributes.Name, Type: string(s.TypeID),
			Origin: s.Origin, Metadata: map[string]string{diskKey: string(d.Spec.AttachmentID)}})
		if structs.IsKind(err, structs.KindNotFound) { // the type, for example
			return nil, structs.Errorf(structs.KindInvalid, "%v", err)
		} else if err != nil {
			return nil, err
		}
		return v, v.CheckUsable()
	}
	v, err := a.Volume(ctx, d.Spec.VolumeID)
	if err != nil {
		return nil, err
	}
	if v.ID != d.Spec.VolumeID { // another spelling would let an instance get the volume twice
		return nil, volumes.NotFound("Volume", d.Spec.VolumeID)
	}
	if err := v.CheckUsable(); err != nil {
		return nil, err
	}
	_, err = a.attach(ctx, d.InstanceID, v.ID, nil)
	return v, err
}
