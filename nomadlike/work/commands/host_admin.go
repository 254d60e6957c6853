package commands

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/admission"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// HostAdmin changes what an operator says of a host. What runs on the host goes on.
var HostAdmin = fsm.RegisterOnce(21, "host-admin",
	func(tx *state.Txn, r *instances.HostAdminRequest) (*instances.Host, error) {
		old := instances.GetHost(tx, r.HostID)
		if old == nil {
			return nil, structs.Errorf(structs.KindNotFound, "Service %s could not be found.", r.HostID)
		}
		h := old.Copy()
		if r.Disabled != nil {
			h.Disabled, h.DisabledReason = *r.Disabled, ""
			if h.Disabled {
				h.DisabledReason = r.DisabledReason
			} else {
				moves.CancelDrain(tx, h.ID)
			}
		}
		if r.ForcedDown != nil {
			h.ForcedDown = *r.ForcedDown
			recordForcedDown(tx, h, r)
		}
		h.UpdatedAt = r.Now
		instances.PutHost(tx, h)
		resumeStarts(tx, r.Now)
		freeAddresses(tx)
		return h, nil
	})

// HostDelete removes the record of a host that is gone; another one may have its name then. Its
// client may still come back: it registers as a new host, at an epoch above those that it had
// (state.Txn.FirstHostEpoch), and destroys the guests of deleted instances that the cluster still
// has a record of. A client whose certificate names the host is locked out instead.
var HostDelete = fsm.RegisterOnce(24, "host-delete",
	func(tx *state.Txn, r *instances.HostDeleteRequest) (fsm.None, error) {
		h := instances.GetHost(tx, r.HostID)
		if h == nil {
			return fsm.None{}, structs.Errorf(structs.KindNotFound, "Service %s not found.", r.HostID)
		}
		left, err := checkUnused(tx, h)
		if err != nil {
			return fsm.None{}, err
		}
		if len(left) > 0 && !r.Force {
			return fsm.None{}, structs.Errorf(structs.KindConflict,
				"Host %s may still have the guests of %d deleted instances: start its client once more, so that it "+
					"removes them, "+
					"or delete the host by force when its disks are gone (`kilonova host delete -force`).", h.Name,
				len(left))
		}
		if err := volumes.CheckForget(tx, h.ForVolumes(), r.Force); err != nil {
			return fsm.None{}, err
		}
		volumes.ForgetHost(tx, h.ID, r.Now)
		for _, old := range left {
			cleanedUp(tx, old)
		}
		for _, old := range slices.Collect(instances.AllDeletedInstances(tx)) {
			if old.AlsoOn == h.ID {
				ins := old.Copy()
				ins.AlsoOn = ""
				instances.PutInstance(tx, ins)
			}
		}
		if settings.Reached(tx, fsm.FormatPlacement) {
			if err := providers.Remove(tx, structs.ProviderID(h.ID)); err != nil {
				return fsm.None{}, err
			}
		}
		instances.LeaveAggregates(tx, h.ID)
		moves.DeleteDrain(tx, h.ID)
		instances.DeleteHost(tx, h.ID)
		freeAddresses(tx)
		if settings.Reached(tx, fsm.FormatTrust) {
			admission.LockOut(tx, h.ID)
			resumeStarts(tx, r.Now)
		}
		return fsm.None{}, nil
	})

// checkUnused refuses a host that lives or is in use, and returns the deleted instances whose guest
// may be left on it.
func checkUnused(tx *state.Txn, h *instances.Host) (left []*instances.Instance, err error) {
	used := false
	for ins := range instances.InstancesOnHost(tx, h.ID) {
		if ins.Deleted() {
			left = append(left, ins)
		} else {
			used = true
		}
	}
	for range instances.ClaimsOnHost(tx, h.ID) {
		used = true
	}
	if used {
		return nil, structs.Errorf(structs.KindConflict,
			"Unable to delete compute service that is hosting instances. Migrate or delete the instances first.")
	}
	if h.Status != instances.HostDown && !h.ForcedDown {
		return nil, structs.Errorf(structs.KindConflict,
			"Host %s is %s: stop its client first, and wait until the host is down.", h.Name, h.Status)
	}
	for op := range instances.OperationsOnHost(tx, h.ID) {
		return nil, structs.Errorf(structs.KindConflict,
			"Operation %s (%s of instance %s) still runs on host %s: wait until it has ended.", op.ID, op.Kind,
			op.InstanceID, h.Name)
	}
	return left, nil
}
