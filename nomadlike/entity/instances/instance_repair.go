package instances

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// ImagePropsRequest replaces the image properties of an instance that is stopped or shelved, and idle.
// If the instance has changed since IfIndex, the error is one of structs.IsChanged.
type ImagePropsRequest struct {
	ID      structs.InstanceID `codec:"id"`
	Props   map[string]string  `codec:"p"`
	IfIndex uint64             `codec:"ifx"`
	Now     structs.Time       `codec:"now"`
}

// VolumeRefreshRequest ends the connections of an external volume of an instance that is stopped or
// shelved, and idle. The next start asks the external service for a new one.
type VolumeRefreshRequest struct {
	ID       structs.InstanceID `codec:"id"`
	VolumeID structs.VolumeID   `codec:"v"`
}
