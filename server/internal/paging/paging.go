// Package paging selects a page of a list. It knows no HTTP: each API parses its own parameters,
// finds the marker and builds its own errors.
package paging

import (
	"iter"
	"reflect"
	"slices"
)

// NoLimit is the Limit of a page with all items.
const NoLimit = -1

// Query describes a page.
type Query[T any] struct {
	Match   func(T) bool     // nil matches all items
	Compare func(a, b T) int // the order; it must be total
	// Marker is the last item of the previous page, or the zero value for the first page. It need
	// not match, or be in the list.
	Marker T
	Limit  int // negative is no limit
	// Tied, if set, says that the items arrive in order, except for neighbours that are tied. Page
	// then stops reading when the page is complete.
	Tied func(a, b T) bool
}

// Page returns the first items after the marker that match, in order. It keeps about two pages in
// memory, however long the list is.
func (q Query[T]) Page(items iter.Seq[T]) (page []T) {
	if q.Limit == 0 {
		return nil
	}
	limited, marked := q.Limit > 0, !reflect.ValueOf(&q.Marker).Elem().IsZero()
	for v := range items {
		if q.Tied != nil && limited && len(page) >= q.Limit && !q.Tied(v, page[len(page)-1]) {
			break
		}
		if marked && q.Compare(v, q.Marker) <= 0 || q.Match != nil && !q.Match(v) {
			continue
		}
		page = append(page, v)
		if limited && len(page)/2 > q.Limit+32 {
			page = q.first(page)
		}
	}
	return q.first(page)
}

// first sorts items in place and returns as many as the limit allows.
func (q Query[T]) first(items []T) []T {
	slices.SortFunc(items, q.Compare)
	if q.Limit > 0 && len(items) > q.Limit {
		return items[:q.Limit]
	}
	return items
}
