package metadef

import (
	"cmp"
	"iter"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/metadefs"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/internal/paging"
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

// cut returns the page after marker, which may be the zero value. compare must tell all elements
// apart.
func cut[T any](all iter.Seq[T], p Page, marker T, compare func(a, b T) int) []T {
	q := paging.Query[T]{Compare: compare, Marker: marker, Limit: p.Limit}
	if !p.Ascending {
		q.Compare = func(a, b T) int { return compare(b, a) }
	}
	return q.Page(all)
}

// breakTies orders entries that have the same sort key.
func breakTies(a, b *metadefs.Entry) int {
	return cmp.Or(cmp.Compare(a.CreatedAt, b.CreatedAt), strings.Compare(a.Name, b.Name))
}
