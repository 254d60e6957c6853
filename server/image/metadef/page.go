package metadef

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Page selects the order and a part of a list.
type Page struct {
	SortKey   string // "" is created_at
	Ascending bool
	Marker    string // name of the last element of the previous page; "" for the first page
	Limit     int    // below 0 there is no limit
}

// entryOrder returns the comparison for a sort key that all definitions have.
func entryOrder(key string) (func(a, b *metadefs.Entry) int, error) {
	switch key {
	case "", "created_at", "id":
		return func(a, b *metadefs.Entry) int { return cmp.Compare(a.CreatedAt, b.CreatedAt) }, nil
	case "updated_at":
		return func(a, b *metadefs.Entry) int { return cmp.Compare(a.UpdatedAt, b.UpdatedAt) }, nil
	case "name", "namespace":
		return func(a, b *metadefs.Entry) int { return strings.Compare(a.Name, b.Name) }, nil
	}
	return nil, structs.Errorf(structs.KindInvalid, "Invalid sort key: %s", key)
}

// cut sorts a list in place and returns the page after marker, which may be nil. compare must tell
// all elements apart.
func cut[T any](all []T, p Page, marker *T, compare func(a, b T) int) []T {
	order := compare
	if !p.Ascending {
		order = func(a, b T) int { return compare(b, a) }
	}
	if marker != nil {
		all = slices.DeleteFunc(all, func(v T) bool { return order(v, *marker) <= 0 })
	}
	slices.SortFunc(all, order)
	if p.Limit >= 0 && len(all) > p.Limit {
		return all[:p.Limit]
	}
	return all
}

// breakTies orders entries that have the same sort key.
func breakTies(a, b *metadefs.Entry) int {
	return cmp.Or(cmp.Compare(a.CreatedAt, b.CreatedAt), strings.Compare(a.Name, b.Name))
}
