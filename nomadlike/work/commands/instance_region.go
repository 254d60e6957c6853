package commands

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// applyRegionFields applies Order and NoRoom to the first n instances of a request, which have just been stored.
func applyRegionFields(tx *state.Txn, r *instances.InstanceCreateRequest, n int) error {
	if first := &r.Instances[0]; r.Order != "" {
		return regions.PutReceipt(tx, &regions.Receipt{ID: r.Order, At: r.Now, Count: n, FirstNum: first.Num,
			DiskConfig: first.DiskConfig})
	}
	for i := 0; r.NoRoom != "" && i < n; i++ {
		op := instances.GetOperation(tx, r.Operations[i].ID)
		endEvaluation(tx, &instances.Placement{EvaluationID: r.Evaluations[i].ID}, instances.EvalFailed, r.Now)
		advance(tx, instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: op.Attempt,
			Generation: op.Generation, Error: r.NoRoom, ErrorKind: structs.KindNoCapacity}, r.Now)
		if failed := instances.GetInstance(tx, op.InstanceID).Copy(); failed.Fault != nil {
			fault := *failed.Fault
			fault.Public, failed.Fault = r.NoRoom, &fault // it names no hosts
			instances.PutInstance(tx, failed)
		}
	}
	return nil
}
