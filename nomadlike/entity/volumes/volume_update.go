package volumes

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Changes are new attributes of a volume. The zero value of each field keeps the old one.
type Changes struct {
	Edit
	ImageMetadata MapEdit `codec:"imd"`
	Bootable      *bool   `codec:"b"`
	ReadOnly      *bool   `codec:"ro"`
}

// UpdateRequest changes the attributes of a volume. It is KindInvalid during maintenance, for
// metadata also during an upload, and for the read-only flag unless the volume is available.
type UpdateRequest struct {
	Action
	Changes Changes `codec:"c"`
	// IfIndex, unless 0, is the ModifyIndex that the volume must have; see structs.Changedf.
	IfIndex uint64 `codec:"if,omitempty"`
}

// VolumeUpdate changes the attributes of a volume and returns it.
var VolumeUpdate = register(320, "volume-update", func(tx *state.Txn, r *UpdateRequest) (*Volume, error) {
	v, err := edit(tx, r.VolumeID)
	if err != nil {
		return nil, err
	}
	c := &r.Changes
	switch metadata := !c.Metadata.IsZero() || !c.ImageMetadata.IsZero(); {
	case r.IfIndex != 0 && r.IfIndex != v.ModifyIndex:
		return nil, structs.Changedf("Volume %s was changed by another request.", v.ID)
	case v.Status == Maintenance, v.Status == Uploading && metadata:
		return nil, Invalid("volume", "Volume %s cannot be updated while its status is %s.", v.ID, v.Status)
	case c.ReadOnly != nil && v.Status != Available:
		return nil, v.Require("change its read-only flag", Available)
	}
	if err := cmp.Or(c.apply(&v.Name, &v.Description, &v.Metadata),
		c.ImageMetadata.apply(&v.ImageMetadata, "Image metadata key")); err != nil {
		return nil, err
	}
	v.Bootable, v.ReadOnly = *cmp.Or(c.Bootable, &v.Bootable), cmp.Or(c.ReadOnly, v.ReadOnly)
	v.Retired = false
	putVolume(tx, v, r.Now)
	return v, nil
})

// Reset has the statuses that an administrator gives a volume, whatever its state.
type Reset struct {
	Status Status `codec:"s,omitempty"` // "" keeps it
	// Detach deletes all attachments. One that has a Disk is KindConflict.
	Detach    bool    `codec:"d,omitempty"`
	Migration *string `codec:"m"` // nil keeps it
}

// ResetRequest changes the record of a volume, but not its data or its jobs. It is KindInvalid
// while a host deletes the volume. The status available is KindConflict while an instance has the
// volume. A new status withdraws a transfer.
type ResetRequest struct {
	Action
	Reset Reset `codec:"c"`
}

// VolumeReset resets the statuses of a volume.
var VolumeReset = registerAction(321, "volume-reset", func(tx *state.Txn, v *Volume, r *ResetRequest) error {
	if slices.ContainsFunc(v.Jobs, func(j Job) bool { return j.Kind == JobDelete || j.Kind == JobUnmanage }) {
		return Invalid("volume", "Volume %s is being deleted, which a reset cannot stop.", v.ID)
	}
	for a := range VolumeAttachments(tx, v.ID) {
		// An available volume can be reverted or restored, which would corrupt it under a guest.
		if err := a.InUseByInstance(); err != nil && r.Reset.Status == Available {
			return err
		}
	}
	if r.Reset.Detach {
		if err := removeAttachments(tx, slices.Collect(VolumeAttachments(tx, v.ID))); err != nil {
			return err
		}
		v.followAttachments(tx)
	}
	v.Status, v.Migration = cmp.Or(r.Reset.Status, v.Status), *cmp.Or(r.Reset.Migration, &v.Migration)
	if v.Status != AwaitingTransfer {
		removeTransfer(tx, v.ID)
	}
	return nil
})

// Step is a change of status by which clients without the attachments API announce what they do.
type Step string

// Steps. The two that undo another do nothing if the volume has another status.
const (
	StepReserve     Step = "reserve"      // to attaching
	StepUnreserve   Step = "unreserve"    // back from attaching
	StepBeginDetach Step = "begin-detach" // from in-use to detaching
	StepUndoDetach  Step = "undo-detach"  // back from detaching
)

// StepRequest changes the status of a volume.
type StepRequest struct {
	Action
	Step Step `codec:"s"`
}

// VolumeStep takes a step.
var VolumeStep = registerAction(322, "volume-step", func(tx *state.Txn, v *Volume, r *StepRequest) (err error) {
	switch {
	case r.Step == StepReserve:
		if !v.Multiattach || v.Status != InUse {
			err = v.Require("reserve it", Available)
		}
		v.Status = Attaching
	case r.Step == StepBeginDetach:
		err = v.Require("detach it", InUse)
		v.Status = Detaching
	case r.Step == StepUnreserve && v.Status == Attaching, r.Step == StepUndoDetach && v.Status == Detaching:
		v.followAttachments(tx)
	}
	return err
})
