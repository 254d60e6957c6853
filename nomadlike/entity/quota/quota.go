// Package quota has the rules of quotas that are kept by name. Each domain stores its own limits and
// usage, and has its own messages.
package quota

import (
	"maps"
	"slices"
)

// Limits are layers of limits by name, such as the defaults and those of a project. A later layer
// overrides the earlier ones, and may be nil. A negative or missing limit is unlimited.
type Limits []map[string]int64

// Of returns one limit, or -1 if no layer has it.
func (l Limits) Of(name string) int64 {
	for _, layer := range slices.Backward(l) {
		if limit, set := layer[name]; set {
			return limit
		}
	}
	return -1
}

// All returns a new map with the limits that any layer has.
func (l Limits) All() map[string]int64 {
	all := map[string]int64{}
	for _, layer := range l {
		maps.Copy(all, layer)
	}
	return all
}

// Allow reports whether a project may use n of a quota in total.
func (l Limits) Allow(name string, n int64) bool {
	limit := l.Of(name)
	return limit < 0 || n <= limit
}
