package volume

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/volumes"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

func seesType(caller policy.Caller, t *volumes.Type) bool {
	return t != nil && (t.OpenTo(caller.ProjectID) || caller.IsAdmin())
}

// visibleType returns the type with an id or name, or nil if the caller may not use it.
func visibleType(rd state.Reader, caller policy.Caller, ref string) *volumes.Type {
	if t := volumes.FindType(rd, ref); seesType(caller, t) {
		return t
	}
	return nil
}

// typeNamed is visibleType with KindNotFound in place of nil.
func typeNamed(rd state.Reader, caller policy.Caller, ref string) (*volumes.Type, error) {
	if t := visibleType(rd, caller, ref); t != nil {
		return t, nil
	}
	return nil, volumes.NotFound("Volume type with name", ref)
}
