package commands

import (
	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// editUnlocked returns a copy of an instance that its lock allows to change.
func editUnlocked(tx *state.Txn, id structs.InstanceID, admin bool, now structs.Time) (*instances.Instance, error) {
	ins := instances.GetInstance(tx, id)
	switch {
	case ins == nil || !ins.Counts():
		return nil, instances.NotFound(id)
	case ins.Locked && !admin:
		return nil, locked(ins)
	}
	ins = ins.Copy()
	ins.UpdatedAt = now
	return ins, nil
}

// LifecycleSet changes the rules for the end of an instance.
var LifecycleSet = fsm.RegisterOnce(525, "instance-lifecycle",
	func(tx *state.Txn, r *instances.LifecycleRequest) (fsm.None, error) {
		ins, err := editUnlocked(tx, r.ID, r.Admin, r.Now)
		switch protects := r.Set.Has(instances.NoDelete | instances.NoStop); {
		case err != nil:
			return fsm.None{}, err
		case protects && jobs.SlotOf(tx, r.ID) != nil:
			return fsm.None{}, structs.Errorf(structs.KindConflict, "The instance of a job cannot be protected.")
		case protects && (ins.Task == instances.TaskDeleting || ins.Task == instances.TaskSoftDeleting):
			return fsm.None{}, structs.Errorf(structs.KindConflict, "The instance is being deleted.")
		}
		ins.Lifecycle = ins.Lifecycle&^r.Clear | r.Set
		instances.PutInstance(tx, ins)
		return fsm.None{}, nil
	})

// UserDataSet replaces the user data of a stopped instance.
var UserDataSet = fsm.RegisterOnce(526, "instance-user-data",
	func(tx *state.Txn, r *instances.UserDataRequest) (fsm.None, error) {
		ins, err := editUnlocked(tx, r.ID, r.Admin, r.Now)
		switch {
		case err != nil:
			return fsm.None{}, err
		case ins.VM != instances.VMStopped || ins.Task != instances.TaskNone:
			return fsm.None{}, errNotStopped
		case ins.HasConfigDrive():
			return fsm.None{}, structs.Errorf(structs.KindNotSupported, "The instance has a config drive, which would "+
				"keep the old user data. Replace the instance instead.")
		}
		ins.UserData = r.Data
		instances.PutInstance(tx, ins)
		return fsm.None{}, nil
	})

var errNotStopped = structs.Errorf(structs.KindConflict, "The instance is not in the 'stopped' state.")

// checkLifecycle refuses an operation against which an instance is protected, and a resize that would confirm
// itself under a running guest.
func checkLifecycle(tx *state.Txn, ins *instances.Instance, r *instances.OperationCreateRequest) error {
	op := &r.Operation
	rules := protectionAgainst(tx, ins, r)
	switch op.Kind {
	case instances.OpDelete, instances.OpSoftDelete, instances.OpRebuild, instances.OpRestoreBackup:
		if rules.Has(instances.NoDelete) {
			refused := op.Kind
			if refused == instances.OpSoftDelete {
				refused = instances.OpDelete
			}
			return instances.Protected(refused, "disableApiTermination")
		}
		fallthrough
	case instances.OpStop, instances.OpPause, instances.OpSuspend, instances.OpShelve:
		if rules.Has(instances.NoStop) {
			return instances.Protected(op.Kind, "disableApiStop")
		}
	}
	if op.Args.Confirm && ins.VM != instances.VMStopped {
		return errNotStopped
	}
	return nil
}

// protectionAgainst returns the rules of an instance that hold for a request. None holds against an administrator
// once the project is disabled or deleted, because no member can lift them then.
func protectionAgainst(tx *state.Txn, ins *instances.Instance,
	r *instances.OperationCreateRequest) instances.Lifecycle {
	if !settings.Reached(tx, fsm.FormatOwners) {
		if r.Operation.Kind == instances.OpRebuild {
			return 0
		}
		return ins.Lifecycle
	}
	project := identities.GetProject(tx, ins.ProjectID)
	// Neither the projects nor the users of an external Keystone are in the state.
	deleted := project == nil && identities.GetUser(tx, r.Operation.UserID) != nil
	if r.Admin && (deleted || (project != nil && !project.Enabled)) {
		return 0
	}
	return ins.Lifecycle
}

// followLifecycle begins the operation that follows the end of op without a request: the confirmation of a
// resize, or the deletion after a failed build. If that is refused, the instance stays for its user to see.
func followLifecycle(tx *state.Txn, op *instances.Operation, now structs.Time) {
	next := func(kind instances.OperationKind) *instances.OperationCreateRequest {
		id := uuids.Derive(uuids.OID, string(op.ID)+"/"+string(kind))
		return &instances.OperationCreateRequest{Admin: true, Now: now, Operation: instances.Operation{Kind: kind,
			ID: structs.OperationID(id), InstanceID: op.InstanceID, ProjectID: op.ProjectID, UserID: op.UserID,
			RequestID: op.RequestID}}
	}
	switch {
	case op.Status == instances.OpSucceeded && op.Args.Confirm:
		_, _ = applyOperationCreate(tx, next(instances.OpConfirmResize))
	case op.Status == instances.OpFailed && operation.Creates(op.Kind) && op.Error != instances.EndedByRestore:
		if ins := instances.GetInstance(tx, op.InstanceID); ins.Lifecycle.Has(instances.LeavesNothing) {
			_, _ = beginDelete(tx, ins, next(instances.OpDelete))
		}
	}
}
