package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// InstancePassword keeps or forgets the encrypted password that a guest reported
// (/servers/{id}/os-server-password).
var InstancePassword = fsm.RegisterOnce(60, "instance-password",
	func(tx *state.Txn, r *instances.InstancePasswordRequest) (fsm.None, error) {
		old := instances.GetInstance(tx, r.ID)
		if old == nil || old.Deleted() {
			return fsm.None{}, instances.NotFound(r.ID)
		}
		if old.Password == r.Password {
			return fsm.None{}, nil
		}
		ins := old.Copy()
		ins.Password, ins.UpdatedAt = r.Password, r.Now
		instances.PutInstance(tx, ins)
		return fsm.None{}, nil
	})
