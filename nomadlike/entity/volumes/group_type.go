package volumes

import (
	"cmp"
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// GroupType is a class of groups. Its specs are only stored.
type GroupType struct {
	structs.Meta
	ID          string            `codec:"id"`
	Name        string            `codec:"n"`
	Description *string           `codec:"d,omitempty"`
	Public      bool              `codec:"pub"`
	Specs       map[string]string `codec:"x,omitempty"`
	CreatedAt   structs.Time      `codec:"created"`
}

var groupTypeTable = state.NewTable("volume_group_types", func(v *GroupType) []string { return []string{v.ID} })

// GetGroupType returns a group type, or nil.
func GetGroupType(r state.Reader, id string) *GroupType { return groupTypeTable.Get(r, id) }

// GroupTypes iterates over all group types.
func GroupTypes(r state.Reader) iter.Seq[*GroupType] { return groupTypeTable.All(r) }

// FindGroupType returns the group type with an id or name, or nil.
func FindGroupType(r state.Reader, ref string) *GroupType {
	if t := GetGroupType(r, ref); t != nil {
		return t
	}
	for t := range GroupTypes(r) {
		if t.Name == ref {
			return t
		}
	}
	return nil
}

// GroupTypeRequest changes a group type, or with Create creates one, by default a public one. A name
// that is taken is KindConflict.
type GroupTypeRequest struct {
	ID      string       `codec:"id"`
	Create  bool         `codec:"new,omitempty"`
	Changes TypeChanges  `codec:"c"`
	Now     structs.Time `codec:"now"`
}

// GroupTypeWrite creates or changes a group type, and returns it.
var GroupTypeWrite = register(430, "volume-group-type-write",
	func(tx *state.Txn, r *GroupTypeRequest) (*GroupType, error) {
		t, c := GroupType{ID: r.ID, Public: true, CreatedAt: r.Now}, &r.Changes
		if old := GetGroupType(tx, r.ID); old != nil {
			t = *old
		} else if !r.Create {
			return nil, NotFound("Group type", r.ID)
		}
		if other := FindGroupType(tx, c.Name); other != nil && other.ID != t.ID {
			return nil, structs.Errorf(structs.KindConflict, "Group Type %s already exists.", c.Name)
		}
		t.Name, t.Public = cmp.Or(c.Name, t.Name), *cmp.Or(c.Public, &t.Public)
		c.Description.apply(&t.Description)
		if err := c.ExtraSpecs.apply(&t.Specs, "Group spec"); err != nil {
			return nil, err
		}
		groupTypeTable.Put(tx, &t)
		return &t, nil
	})

// GroupTypeDeleteRequest deletes a group type. One that a group has is KindInvalid.
type GroupTypeDeleteRequest struct {
	ID string `codec:"id"`
}

// GroupTypeDelete deletes a group type.
var GroupTypeDelete = register(431, "volume-group-type-delete",
	func(tx *state.Txn, r *GroupTypeDeleteRequest) (fsm.None, error) {
		if groupTable.First(tx, "type", r.ID) != nil {
			return fsm.None{}, structs.Errorf(structs.KindInvalid, "Target group type is still in use.")
		}
		if groupTypeTable.Delete(tx, r.ID) == nil {
			return fsm.None{}, NotFound("Group type", r.ID)
		}
		return fsm.None{}, nil
	})
