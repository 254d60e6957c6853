package commands

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// NoRestart returns why the leader would not evacuate an instance from its lost host h by itself, or "". It leaves to
// the evacuation whether the volumes can be reached, and whether another host has room.
func NoRestart(r state.Reader, h *instances.Host, ins *instances.Instance) string {
	slot := jobs.SlotOf(r, ins.ID)
	switch {
	case slot != nil && slot.Run > 0:
		return "it belongs to a batch job, which repeats its attempt instead"
	case ins.VM != instances.VMActive && (slot != nil || !movesAtRest(ins)):
		return "it is not active"
	case slot != nil || ins.StopOnPartition: // its owner has accepted the loss of local disks
		return ""
	case ins.HasLocalDisks() && h.KeepsDisksOf(ins):
		// A guest that came with files keeps them, and would get blank disks.
		return "only a person can tell whether its local disks are in Ceph"
	case ins.HasLocalDisks():
		return "its local disks would be lost"
	case ins.Flavor.HardwareInput(ins.ImageProps).HasTPM():
		return "the state of its TPM would be lost"
	case !settings.GetClusterSettings(r).RestartAfterFence:
		return "the operator has not set restart_after_fence"
	}
	return ""
}

// movesAtRest reports whether an instance that is not active can leave a lost host without losing anything.
func movesAtRest(ins *instances.Instance) bool {
	atRest := ins.VM == instances.VMStopped || ins.VM == instances.VMPaused || ins.VM == instances.VMResized
	return atRest && !ins.HasDataOnHost() && ins.Incomplete == nil
}

// Evacuable reports whether the state of an instance allows its evacuation once its host is fenced.
func Evacuable(ins *instances.Instance) bool {
	return slices.Contains(operation.Of(instances.OpEvacuate).Allow.VM, ins.VM) || ins.VM == instances.VMPaused ||
		movesAtRest(ins)
}

// PartitionRequest changes the partition policy of an instance. It is KindConflict while the instance has an operation.
//
// The cluster takes the guest of a stop instance for off once its host is down, so the host must know of the policy
// first. A change to stop therefore has two requests: one with Announce puts the instance on the host's stop list,
// and one follows when the host has confirmed that.
type PartitionRequest struct {
	ID       structs.InstanceID `codec:"id"`
	Stop     bool               `codec:"s,omitempty"`
	Announce bool               `codec:"a,omitempty"`
	// Withdraw undoes Announce, unless the policy is stop by now.
	Withdraw bool `codec:"w,omitempty"`
	// IfClaim is the ModifyIndex of the claim that the host has confirmed.
	IfClaim uint64       `codec:"if,omitempty"`
	Now     structs.Time `codec:"now"`
}

// PartitionSet applies a PartitionRequest.
var PartitionSet = fsm.RegisterOnce(1004, "instance-partition-set",
	func(tx *state.Txn, r *PartitionRequest) (fsm.None, error) {
		ins := instances.GetInstance(tx, r.ID)
		if ins == nil || ins.Deleted() {
			return fsm.None{}, structs.Errorf(structs.KindNotFound, "Instance %s could not be found.", r.ID)
		}
		claim := instances.GetClaim(tx, ins.ID, ins.HostID)
		switch {
		case r.Withdraw:
			markClaim(tx, claim, ins.StopOnPartition)
			return fsm.None{}, nil
		case ins.OperationID != "" || ins.VM == instances.VMResized || ins.VM == instances.VMBuilding:
			return fsm.None{}, structs.Errorf(structs.KindConflict, "Instance %s is being changed or moved: wait "+
				"until that has ended.", ins.ID)
		case r.Announce:
			markClaim(tx, claim, true)
			return fsm.None{}, nil
		case r.Stop && claim != nil && (!claim.Stop || claim.ModifyIndex != r.IfClaim):
			return fsm.None{}, structs.Errorf(structs.KindConflict, "Instance %s was changed meanwhile: try again.",
				ins.ID)
		}
		markClaim(tx, claim, r.Stop)
		next := ins.Copy()
		next.StopOnPartition, next.UpdatedAt = r.Stop, r.Now
		instances.PutInstance(tx, next)
		return fsm.None{}, nil
	})

// markClaim puts the instance of a claim, which may be nil, on the stop list of its host, or takes it off.
func markClaim(tx *state.Txn, old *instances.Claim, stop bool) {
	if old != nil && old.Stop != stop {
		c := *old
		c.Stop = stop
		instances.PutClaim(tx, &c)
	}
}
