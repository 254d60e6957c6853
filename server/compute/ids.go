package compute

import "github.com/kilonova-cloud/kilonova/internal/uuids"

// IsUUID reports whether s is a UUID in a form that Nova accepts.
func IsUUID(s string) bool {
	_, err := uuids.Parse(s)
	return err == nil
}

// DerivedID returns the UUID for an object without an id of its own. It depends only on the name.
func DerivedID(name string) string { return uuids.Derive(uuids.OID, name) }
