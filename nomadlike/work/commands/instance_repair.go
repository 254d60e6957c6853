package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ImagePropsSet changes the virtual hardware of an instance for its next start.
var ImagePropsSet = fsm.RegisterOnce(823, "instance-image-properties",
	func(tx *state.Txn, r *instances.ImagePropsRequest) (fsm.None, error) {
		ins, err := withoutGuest(tx, r.ID)
		if err != nil {
			return fsm.None{}, err
		}
		if ins.ModifyIndex != r.IfIndex {
			return fsm.None{}, structs.Changedf("Instance %s was changed meanwhile.", r.ID)
		}
		ins = ins.Copy()
		ins.ImageProps, ins.Remodelled, ins.UpdatedAt = r.Props, true, r.Now
		instances.PutInstance(tx, ins)
		return fsm.None{}, nil
	})

// VolumeRefresh has the attachment of an external volume replaced.
var VolumeRefresh = fsm.RegisterOnce(824, "instance-volume-refresh",
	func(tx *state.Txn, r *instances.VolumeRefreshRequest) (fsm.None, error) {
		if _, err := withoutGuest(tx, r.ID); err != nil {
			return fsm.None{}, err
		}
		return fsm.None{}, volumes.Disconnect(tx, r.ID, r.VolumeID)
	})

// withoutGuest returns an instance whose guest neither runs nor has saved memory, and that is idle.
func withoutGuest(r state.Reader, id structs.InstanceID) (*instances.Instance, error) {
	switch ins := instances.GetInstance(r, id); {
	case ins == nil || !ins.Counts():
		return nil, instances.NotFound(id)
	case ins.OperationID != "":
		return nil, structs.Errorf(structs.KindConflict, "Instance %s is busy: wait until its operation has ended.", id)
	case ins.VM != instances.VMStopped && ins.VM != instances.VMShelved && ins.VM != instances.VMShelvedOffloaded:
		return nil, structs.Errorf(structs.KindConflict, "Instance %s is %s (want stopped or shelved).", id, ins.VM)
	default:
		return ins, nil
	}
}
