// Package metadefs has the metadata definitions of the Image service: a catalog that describes the
// properties which users may set on images, flavors and other resources.
package metadefs

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Namespace is a group of definitions. It is one record with all of them, so that a request changes
// them together or not at all. Its lists are in the order of creation.
type Namespace struct {
	structs.Meta
	Entry
	DisplayName  string            `codec:"display,omitempty"`
	Description  string            `codec:"desc,omitempty"`
	Public       bool              `codec:"public,omitempty"`
	Protected    bool              `codec:"protected,omitempty"` // nothing in it can be deleted
	Owner        structs.ProjectID `codec:"owner,omitempty"`
	Associations []Association     `codec:"types,omitempty"`
	Properties   []Property        `codec:"props,omitempty"`
	Objects      []Object          `codec:"objects,omitempty"`
	Tags         []Entry           `codec:"tags,omitempty"`
}

// Entry has the fields that all definitions share. A tag has no others.
type Entry struct {
	Name      string       `codec:"name"`
	CreatedAt structs.Time `codec:"created,omitempty"`
	UpdatedAt structs.Time `codec:"updated,omitempty"`
}

// Association says that a namespace applies to a resource type, which is its Name.
type Association struct {
	Entry
	Prefix string `codec:"prefix,omitempty"` // of the names of properties on such resources
	Target string `codec:"target,omitempty"` // for resources with several sets of properties
}

// Property defines one key and its values.
type Property struct {
	Entry
	Schema []byte `codec:"schema"` // a JSON object
}

// Object is a group of properties that are set together.
type Object struct {
	Entry
	Description string     `codec:"desc,omitempty"`
	Required    []string   `codec:"required,omitempty"`
	Properties  []Property `codec:"props,omitempty"`
}

// NamespaceWriteRequest creates a namespace, or replaces and possibly renames one. It fails with
// ErrChanged if Index is out of date, with KindConflict if the name is taken, and with KindTooLarge
// if there would be more than Max namespaces or resource types.
type NamespaceWriteRequest struct {
	Namespace Namespace `codec:"n"`
	Replaces  string    `codec:"old,omitempty"` // name of the namespace to replace; "" creates one
	Index     uint64    `codec:"ix,omitempty"`  // its ModifyIndex
	Max       int       `codec:"max"`
}

// NamespaceDeleteRequest removes a namespace. It fails with ErrChanged if Index is out of date.
type NamespaceDeleteRequest struct {
	Name  string `codec:"name"`
	Index uint64 `codec:"ix"`
}

var namespaceTable = state.NewTable("metadef_namespaces", func(v *Namespace) []string { return []string{v.Name} },
	state.NewIndex("type", func(v *Namespace, keys *state.Keys) {
		for _, a := range v.Associations {
			keys.Add(a.Name)
		}
	}))

// GetNamespace returns a namespace by name, or nil.
func GetNamespace(r state.Reader, name string) *Namespace { return namespaceTable.Get(r, name) }

// Namespaces iterates over all namespaces, sorted by name.
func Namespaces(r state.Reader) iter.Seq[*Namespace] { return namespaceTable.All(r) }

// NamespaceWrite stores a namespace, and the resource types that it is the first to name.
var NamespaceWrite = fsm.RegisterOnce(270, "metadef-namespace-write",
	func(tx *state.Txn, r *NamespaceWriteRequest) (*Namespace, error) {
		n := &r.Namespace
		if r.Replaces != "" {
			if old := GetNamespace(tx, r.Replaces); old == nil || old.ModifyIndex != r.Index {
				return nil, structs.ErrChanged
			}
		}
		if n.Name != r.Replaces {
			if GetNamespace(tx, n.Name) != nil {
				return nil, structs.Errorf(structs.KindConflict, "The metadata definition namespace=%s already exists.",
					n.Name)
			}
			if r.Replaces != "" {
				namespaceTable.Delete(tx, r.Replaces)
			} else if count(Namespaces(tx)) >= r.Max {
				return nil, tooMany("namespaces", r.Max)
			}
		}
		namespaceTable.Put(tx, n)
		if err := addResourceTypes(tx, n, r.Max); err != nil {
			return nil, err
		}
		return n, nil
	})

// NamespaceDelete removes a namespace with its definitions. Its resource types stay.
var NamespaceDelete = fsm.RegisterOnce(271, "metadef-namespace-delete",
	func(tx *state.Txn, r *NamespaceDeleteRequest) (fsm.None, error) {
		if old := GetNamespace(tx, r.Name); old == nil || old.ModifyIndex != r.Index {
			return fsm.None{}, structs.ErrChanged
		}
		namespaceTable.Delete(tx, r.Name)
		return fsm.None{}, nil
	})

func count[T any](all iter.Seq[T]) (n int) {
	for range all {
		n++
	}
	return n
}

func tooMany(what string, limit int) error {
	return structs.Errorf(structs.KindTooLarge, "Metadata definitions can have at most %d %s.", limit, what)
}
