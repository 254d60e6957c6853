package providers

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// Placement's error codes, for structs.Error.Reason.
const (
	CodeConcurrentUpdate = "placement.concurrent_update"
	CodeDuplicateName    = "placement.duplicate_name"
	CodeInventoryInUse   = "placement.inventory.inuse"
	CodeProviderInUse    = "placement.resource_provider.inuse"
	CodeParent           = "placement.resource_provider.cannot_delete_parent"
	CodeNoProvider       = "placement.resource_provider.not_found"
	CodeDuplicateKey     = "placement.query.duplicate_key"
	CodeBadValue         = "placement.query.bad_value"
	CodeMissingValue     = "placement.query.missing_value"
)

// Errorf returns an error with one of Placement's codes.
func Errorf(kind structs.Kind, code, format string, args ...any) error {
	err := structs.Errorf(kind, format, args...)
	err.Reason, err.Changed = code, code == CodeConcurrentUpdate
	return err
}

// NotFound returns the error for a provider that does not exist.
func NotFound(id structs.ProviderID) error {
	return structs.Errorf(structs.KindNotFound, "No resource provider with uuid %s found", id)
}

func conflict(format string, args ...any) error {
	return structs.Errorf(structs.KindConflict, format, args...)
}

func invalid(format string, args ...any) error {
	return structs.Errorf(structs.KindInvalid, format, args...)
}
