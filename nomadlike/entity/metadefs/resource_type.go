package metadefs

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ResourceType is a kind of resource that a namespace is or was associated with, such as
// OS::Nova::Flavor.
type ResourceType struct {
	structs.Meta
	Entry
}

var resourceTypeTable = state.NewTable("metadef_resource_types",
	func(v *ResourceType) []string { return []string{v.Name} })

// ResourceTypes iterates over all resource types by name.
func ResourceTypes(r state.Reader) iter.Seq[*ResourceType] { return resourceTypeTable.All(r) }

// addResourceTypes stores the new resource types of a stored namespace. The API cannot delete
// resource types, so the unused ones are removed when there are more than limit.
func addResourceTypes(tx *state.Txn, n *Namespace, limit int) error {
	added := false
	for _, a := range n.Associations {
		if resourceTypeTable.Get(tx, a.Name) == nil {
			resourceTypeTable.Put(tx, &ResourceType{Entry: a.Entry})
			added = true
		}
	}
	if !added || count(ResourceTypes(tx)) <= limit {
		return nil
	}
	for _, t := range slices.Collect(ResourceTypes(tx)) {
		if namespaceTable.First(tx, "type", t.Name) == nil {
			resourceTypeTable.Delete(tx, t.Name)
		}
	}
	if count(ResourceTypes(tx)) > limit {
		return tooMany("resource types", limit)
	}
	return nil
}
