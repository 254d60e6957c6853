package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// InstanceExternalCreate makes instances with ports of an external Network service. The ports of
// instances that the quota does not allow are released.
var InstanceExternalCreate = fsm.Register(154, "instance-external-create",
	func(tx *state.Txn, r *instances.InstanceExternalCreateRequest) ([]structs.InstanceID, error) {
		if len(r.Instances) == 0 || len(r.Ports) != len(r.Instances) {
			return nil, structs.Errorf(structs.KindInternal, "instance-external-create needs ports for each instance")
		}
		if made := alreadyMade(tx, &r.InstanceCreateRequest); len(made) > 0 {
			return made, nil
		}
		ids, err := createInstances(tx, &r.InstanceCreateRequest, nil)
		if err != nil {
			return nil, err
		}
		for i, id := range ids {
			if err := networks.ConnectExternal(tx, id, r.Ports[i]); err != nil {
				return nil, err
			}
		}
		var left []string
		for i := range r.Instances[len(ids):] {
			left = append(left, string(r.Instances[len(ids)+i].ID))
		}
		networks.ReleaseReserved(tx, left)
		return ids, nil
	})

// OperationExternalAttach begins the attachment of a port of an external Network service.
var OperationExternalAttach = fsm.Register(155, "operation-external-attach",
	func(tx *state.Txn, r *instances.OperationExternalAttachRequest) (structs.OperationID, error) {
		op := &r.Operation
		if again := instances.GetOperation(tx, op.ID); again != nil {
			return again.ID, nil
		}
		ins := instances.GetInstance(tx, op.InstanceID)
		if ins == nil {
			return "", instances.NotFound(op.InstanceID)
		}
		op.Args.PortID = r.External.ID
		// The instance must have the port before the operation begins, because an operation on a
		// lost host ends at once and releases it.
		if err := networks.AttachExternal(tx, ins.ID, ins.ProjectID, string(op.ID), r.External, r.Now); err != nil {
			return "", err
		}
		return applyOperationCreate(tx, &r.OperationCreateRequest)
	})
