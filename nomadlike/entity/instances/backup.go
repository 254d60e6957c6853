package instances

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Restore says which backup is written to which disks. It is constant.
type Restore struct {
	BackupID structs.InstanceBackupID `codec:"b"`
	// Disks has the driver's name of the disk that gets each disk of the backup; "" skips one. For a new
	// instance the state sets it.
	Disks []string `codec:"d,omitempty"`
}

// Yields reports whether an operation of the kind is cancelled by any other one, instead of holding it up.
func (k OperationKind) Yields() bool { return k == OpSaveBackup }

// Occupied reports whether the instance has an operation for which others must wait.
func (i *Instance) Occupied(r state.Reader) bool {
	if i.OperationID == "" {
		return false
	}
	op := GetOperation(r, i.OperationID)
	return op == nil || !op.Kind.Yields()
}
