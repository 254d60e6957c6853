package volumes

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// NotFound returns the error for a missing record. noun is, for example, "Volume".
func NotFound[ID ~string](noun string, id ID) error {
	return structs.Errorf(structs.KindNotFound, "%s %s could not be found.", noun, id)
}

// Invalid returns the refusal of a request that the state of a record does not allow. noun is, for
// example, "volume". As in Cinder, its kind is KindInvalid and not KindConflict.
func Invalid(noun, format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, "Invalid "+noun+": "+format, args...)
}
