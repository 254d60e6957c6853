package ec2s

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Volume has EC2's name of a volume's type, and its latest modification.
type Volume struct {
	structs.Meta
	ID structs.VolumeID `codec:"id"`
	// Type is the name, such as gp3, by which TypeID was asked for.
	Type         string               `codec:"t"`
	TypeID       structs.VolumeTypeID `codec:"ty"`
	Modification *Modification        `codec:"m,omitempty"`
}

// Modification is a request to give a volume the Type of its record, and a size.
type Modification struct {
	OriginalType string       `codec:"ot"`
	OriginalGiB  int64        `codec:"os"`
	TargetGiB    int64        `codec:"ts"`
	At           structs.Time `codec:"at"`
}

// Device is the name under which a volume was attached. The guest chooses its own.
type Device struct {
	structs.Meta
	ID   structs.AttachmentID `codec:"id"`
	Name string               `codec:"n"`
}

var (
	volumeTable = newSideTable("ec2_volumes", "volumes", func(v *Volume) string { return string(v.ID) })
	deviceTable = newSideTable("ec2_devices", "volume_attachments", func(d *Device) string { return string(d.ID) })
)

// GetVolume returns the record of a volume, which is empty if there is none.
func GetVolume(r state.Reader, id structs.VolumeID) *Volume {
	return cmp.Or(volumeTable.Get(r, string(id)), &Volume{})
}

// VolumeSet stores a Volume.
var VolumeSet = fsm.RegisterOnce(531, "ec2-volume", volumeTable.set)

// DeviceName returns the name of an attachment's device.
func DeviceName(r state.Reader, a *volumes.Attachment) string {
	if d := deviceTable.Get(r, string(a.ID)); d != nil {
		return d.Name
	}
	return a.Device
}

// DeviceSet stores a Device. It is KindInvalid if another volume was attached to the instance under the name.
var DeviceSet = fsm.RegisterOnce(532, "ec2-device", func(tx *state.Txn, d *Device) (fsm.None, error) {
	if a := volumes.GetAttachment(tx, d.ID); a != nil {
		for other := range volumes.InstanceDisks(tx, a.InstanceID) {
			if known := deviceTable.Get(tx, string(other.ID)); known != nil && known.Name == d.Name {
				return fsm.None{}, structs.Errorf(structs.KindInvalid, "Attachment point %s is already in use", d.Name)
			}
		}
	}
	return deviceTable.set(tx, d)
})
