package btree

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"
)

// Item is a key with its value.
type Item[V any] struct {
	Key   string
	Value V
}

// The sizes of the nodes of Build leave room, so that the first writes do not split every node.
const (
	builtItems  = maxItems * 7 / 8
	builtValues = maxValues * 7 / 8
)

// Build returns the tree of items. It returns false unless each key is above the one before it.
func Build[V comparable](items []Item[V]) (Tree[V], bool) {
	for i := 1; i < len(items); i++ {
		if items[i-1].Key >= items[i].Key {
			return Tree[V]{}, false
		}
	}
	return build(len(items), func(i int) (string, V) { return items[i].Key, items[i].Value }), true
}

// BuildSet returns the tree of keys in any order, which may repeat.
func BuildSet(keys []string) Tree[struct{}] {
	// Most comparisons need only the head, which saves reading keys from all over the memory.
	type sortable struct {
		head uint64
		key  string
	}
	shared := math.MaxInt
	for _, key := range keys {
		shared = commonLen(Key{suffix: keys[0][:min(shared, len(keys[0]))]}, Key{suffix: key})
	}
	all := make([]sortable, len(keys))
	for i, key := range keys {
		var head [8]byte
		copy(head[:], key[shared:])
		all[i] = sortable{binary.BigEndian.Uint64(head[:]), key}
	}
	slices.SortFunc(all, func(a, b sortable) int {
		if a.head != b.head {
			return cmp.Compare(a.head, b.head)
		}
		return strings.Compare(a.key, b.key)
	})
	all = slices.Compact(all)
	return build(len(all), func(i int) (string, struct{}) { return all[i].key, struct{}{} })
}

// build returns the tree of n sorted items.
func build[V comparable](n int, item func(int) (string, V)) Tree[V] {
	if n == 0 {
		return Tree[V]{}
	}
	var level []*node[V]
	var firsts []Key // that separate each node of the level from the one before it
	var last Key
	for i := 0; i < n; i += builtValues {
		var keys [builtValues]Key
		values := make([]V, min(builtValues, n-i))
		for j := range values {
			keys[j].suffix, values[j] = item(i + j)
		}
		if firsts = append(firsts, Key{}); i > 0 {
			firsts[len(level)] = separator(last, keys[0])
		}
		level, last = append(level, &node[V]{keys: pack(keys[:len(values)]), values: values}), keys[len(values)-1]
	}
	for len(level) > 1 {
		var above []*node[V]
		var aboveFirsts []Key
		for i := 0; i < len(level); i += builtItems {
			j := min(i+builtItems, len(level))
			above = append(above, &node[V]{keys: pack(firsts[i+1 : j]), children: slices.Clone(level[i:j])})
			aboveFirsts = append(aboveFirsts, firsts[i])
		}
		level, firsts = above, aboveFirsts
	}
	return Tree[V]{root: level[0], len: n}
}
