package volumes

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ProjectDefault is the type of a project's volumes that ask for none.
type ProjectDefault struct {
	structs.Meta
	ProjectID structs.ProjectID    `codec:"p"`
	TypeID    structs.VolumeTypeID `codec:"ty"`
}

var defaultTable = state.NewTable("volume_default_types",
	func(v *ProjectDefault) []string { return []string{string(v.ProjectID)} },
	state.NewIndex("type", func(v *ProjectDefault, keys *state.Keys) { keys.Add(string(v.TypeID)) }))

func init() {
	identities.OnProjectDelete(func(tx *state.Txn, p structs.ProjectID) { defaultTable.Delete(tx, string(p)) })
}

// GetProjectDefault returns the default that was set for a project, or nil.
func GetProjectDefault(r state.Reader, p structs.ProjectID) *ProjectDefault {
	return defaultTable.Get(r, string(p))
}

// ProjectDefaults iterates over the defaults of all projects.
func ProjectDefaults(r state.Reader) iter.Seq[*ProjectDefault] { return defaultTable.All(r) }

// DefaultTypeOf returns the type of a project's volumes that ask for none.
func DefaultTypeOf(r state.Reader, p structs.ProjectID) *Type {
	if d := GetProjectDefault(r, p); d != nil {
		return GetType(r, d.TypeID)
	}
	return GetType(r, DefaultTypeID)
}

// DefaultTypeRequest sets the default type of a project, or without a type removes it.
type DefaultTypeRequest struct {
	ProjectID structs.ProjectID    `codec:"p"`
	TypeID    structs.VolumeTypeID `codec:"ty,omitempty"`
}

// DefaultTypeSet sets or removes the default type of a project.
var DefaultTypeSet = register(438, "volume-default-type-set",
	func(tx *state.Txn, r *DefaultTypeRequest) (fsm.None, error) {
		switch {
		case r.TypeID == "":
			defaultTable.Delete(tx, string(r.ProjectID))
		case GetType(tx, r.TypeID) == nil:
			return fsm.None{}, NotFound("Volume type", r.TypeID)
		default:
			defaultTable.Put(tx, &ProjectDefault{ProjectID: r.ProjectID, TypeID: r.TypeID})
		}
		return fsm.None{}, nil
	})
