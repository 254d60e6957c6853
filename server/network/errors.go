package network

import (
	"errors"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// invalid returns an error of KindInvalid whose type in the API is reason.
func invalid(reason networks.Reason, format string, args ...any) error {
	return withReason(structs.KindInvalid, reason, format, args...)
}

// invalidInput returns Neutron's error for most invalid values.
func invalidInput(format string, args ...any) error {
	return invalid(networks.ReasonInvalidInput, "Invalid input for operation: "+format, args...)
}

func conflict(reason networks.Reason, format string, args ...any) error {
	return withReason(structs.KindConflict, reason, format, args...)
}

func notFound(reason networks.Reason, format string, args ...any) error {
	return withReason(structs.KindNotFound, reason, format, args...)
}

func withReason(kind structs.Kind, reason networks.Reason, format string, args ...any) error {
	e := structs.Errorf(kind, format, args...)
	e.Reason = string(reason)
	return e
}

// ReasonOf returns the reason of an error, or "".
func ReasonOf(err error) networks.Reason {
	var e *structs.Error
	if errors.As(err, &e) {
		return networks.Reason(e.Reason)
	}
	return ""
}

// ExtensionNotFound returns the error for an extension that the service does not have.
func ExtensionNotFound(alias string) error {
	return notFound("ExtensionNotFound", "Extension with alias %s does not exist", alias)
}
