package instances

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Restore says which backup or import is written to which disks. It is constant.
type Restore struct {
	BackupID structs.InstanceBackupID `codec:"b"`
	// Disks has the driver's name of the disk that gets each disk of the backup; "" skips one. For a new
	// instance the state sets it.
	Disks []string `codec:"d,omitempty"`
	// Import replaces BackupID if a user sends the data. It is a hash of the machine's description, by which a
	// repeated request finds its instance.
	Import string `codec:"imp,omitempty"`
}

// ImportFinished is the Outcome.Data of a StepReceive after which the disks are complete.
const ImportFinished = "finished"

// Importing reports whether the instance belongs to an import that has not finished.
func (i *Instance) Importing() bool { return i.Incomplete != nil && i.Incomplete.Import != "" }

// OpensDisks reports whether the host of an operation of the kind reads or writes the content of all disks.
func (k OperationKind) OpensDisks() bool {
	return k == OpSaveBackup || k == OpRestoreBackup || k == OpExportDisks || k == OpImportDisks
}

// Yields reports whether an operation of the kind is cancelled by any other one, instead of holding it up.
func (k OperationKind) Yields() bool { return k == OpSaveBackup || k == OpExportDisks }

// Occupied reports whether the instance has an operation for which others must wait.
func (i *Instance) Occupied(r state.Reader) bool {
	if i.OperationID == "" {
		return false
	}
	op := GetOperation(r, i.OperationID)
	return op == nil || !op.Kind.Yields()
}
