package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// InstancePower records that others switched an instance on or off (the external event
// power-update). It answers whether that changed anything; when applied again, it changes nothing.
var InstancePower = fsm.Register(61, "instance-power",
	func(tx *state.Txn, r *instances.InstancePowerRequest) (bool, error) {
		old := instances.GetInstance(tx, r.ID)
		if old == nil || old.Deleted() {
			return false, instances.NotFound(r.ID)
		}
		if instances.GetOperation(tx, r.Action.ID) != nil {
			return true, nil
		}
		from, to := instances.VMActive, instances.VMStopped
		was, is := instances.PowerRunning, instances.PowerShutdown
		if r.On {
			from, to, was, is = to, from, is, was
		}
		if old.OperationID != "" || old.Task != instances.TaskNone || old.VM != from || old.Power != was {
			return false, nil
		}
		ins := old.Copy()
		ins.VM, ins.Power, ins.UpdatedAt = to, is, r.Now
		instances.PutInstance(tx, ins)
		recordAction(tx, r.Action, r.Now)
		return true, nil
	})
