package instances

import (
	"iter"
	"math"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func init() {
	images.OnDelete(func(r state.Reader, id structs.ImageID) error {
		if !settings.Reached(r, fsm.FormatVersions) {
			return nil
		}
		return CheckImageDelete(r, id)
	})
}

// HasShelvedImage reports whether the image of a shelved instance's disk still exists.
func (i *Instance) HasShelvedImage(r state.Reader) bool {
	img := images.GetImage(r, i.ShelvedImageID)
	return img != nil && img.Status != images.ImageDeleted
}

// HasExternalShelvedImage is HasShelvedImage for an image in an external service. A user may have deleted it there.
func (i *Instance) HasExternalShelvedImage(r state.Reader) bool {
	return i.HasShelvedImage(r) && images.GetImage(r, i.ShelvedImageID).External
}

// WithShelvedImage returns the instances that have a ShelvedImageID.
func WithShelvedImage(r state.Reader) iter.Seq[*Instance] {
	return func(yield func(*Instance) bool) {
		// An unshelve that breaks leaves its instance in VMError, with the image.
		for _, vm := range []VMState{VMShelved, VMShelvedOffloaded, VMError} {
			for ins := range InstancesInState(r, vm, "", math.MaxInt64) {
				if ins.ShelvedImageID != "" && !yield(ins) {
					return
				}
			}
		}
	}
}

// CheckImageDelete returns an error of KindConflict if an image may be the only copy of an instance's disk.
func CheckImageDelete(r state.Reader, id structs.ImageID) error {
	for ins := range WithShelvedImage(r) {
		if ins.ShelvedImageID == id && !ins.keepsShelvedGuest(r) {
			return structs.Errorf(structs.KindConflict, "Image %s is the only copy of the disk of the shelved "+
				"instance %s. It is removed when that instance is unshelved or deleted. To keep the data of an "+
				"instance in ERROR, first create another one from the image.", id, ins.ID)
		}
	}
	return nil
}

// keepsShelvedGuest reports whether a host is known to have the guest, and no operation can remove it.
func (i *Instance) keepsShelvedGuest(r state.Reader) bool {
	return i.VM == VMShelved && i.OperationID == "" && i.PresenceOn(r, i.HostID) == Present
}
