package instances

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// Who locked an instance: the words of Nova's locked_by.
const (
	LockedByOwner = "owner" // somebody of the instance's project
	LockedByAdmin = "admin"
)

// InstanceLockRequest locks or unlocks an instance. Action is the record of it: id, instance, who
// and the request's id.
type InstanceLockRequest struct {
	ID     structs.InstanceID `codec:"id"`
	Lock   bool               `codec:"l"`
	By     string             `codec:"by"`
	Reason *string            `codec:"r,omitempty"`
	Action Operation          `codec:"a"`
	Now    structs.Time       `codec:"now"`
}

// InstanceResetRequest sets an instance's vm_state to active or error, and ends the operation and the
// migration that were in progress.
type InstanceResetRequest struct {
	ID     structs.InstanceID `codec:"id"`
	VM     VMState            `codec:"vm"`
	Action Operation          `codec:"a"`
	Now    structs.Time       `codec:"now"`
	// AbandonMove is a volume whose move is given up, with the writes that only its new place has.
	AbandonMove structs.VolumeID `codec:"am,omitempty"`
}
