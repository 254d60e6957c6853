package instances

import (
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// NotFound is the error for an instance that does not exist.
func NotFound(id structs.InstanceID) error {
	return structs.Errorf(structs.KindNotFound, "Instance %s could not be found.", id)
}

// busyEnd ends the message of Busy. An error keeps only its kind and message between servers.
const busyEnd = " is being done"

// Busy is the error for an action that would interrupt the instance's running operation.
func Busy(action string, running *Operation) error {
	return structs.Errorf(structs.KindConflict, "Cannot '%s' instance %s while its %s%s", action, running.InstanceID,
		running.Kind, busyEnd)
}

// IsBusy reports whether err is from Busy.
func IsBusy(err error) bool {
	return structs.IsKind(err, structs.KindConflict) && strings.HasSuffix(err.Error(), busyEnd)
}

// HostIsDown returns the refusal of a request that needs the host of an instance. Its users must not learn the
// host's name.
func HostIsDown(id structs.InstanceID) error {
	return structs.Errorf(structs.KindConflict, "Instance %s is not ready: its host is down", id)
}
