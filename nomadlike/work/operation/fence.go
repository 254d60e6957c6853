package operation

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Tentative reports whether op.HostID may have a new guest that the operation replaces with one on
// another host if op.HostID is lost. Such a guest must not outlive its host's lease. A live
// migration has none: it never leaves two guests that can run.
func Tentative(op *instances.Operation) bool {
	if op.Status.Final() || op.OwnerID != "" || op.HostID == "" || !Places(op.Kind) {
		return false
	}
	return op.HostID != op.SourceID && tables[op.Kind].Moves != instances.MigrationLive
}

// Abandon returns the operation as failed after the loss of its host, without undoing anything and
// without another placement.
func Abandon(prior *instances.Operation, why string, now structs.Time) *instances.Operation {
	op := Cancel(prior, why, now)
	op.Status, op.ErrorKind, op.Lost = instances.OpFailed, structs.KindUnavailable, append(op.Lost, op.HostID)
	return op
}
