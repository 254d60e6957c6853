package instances

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// InstancePasswordRequest keeps the password that a guest reported, encrypted with its keypair, or
// forgets it when Password is "".
type InstancePasswordRequest struct {
	ID       structs.InstanceID `codec:"id"`
	Password string             `codec:"pw,omitempty"`
	Now      structs.Time       `codec:"now"`
}
