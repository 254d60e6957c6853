package btree

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strings"
)

// Item is a key with its value.
type Item[V any] struct {
	Key   string
	Value V
}

// builtItems is the size of the nodes of Build. It leaves room, so that the first writes do not split
// every node.
const builtItems = maxItems * 7 / 8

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
	var b Builder[V]
	for i := 0; i < n; i += builtItems {
		var keys [builtItems]Key
		values := make([]V, min(builtItems, n-i))
		for j := range values {
			keys[j].suffix, values[j] = item(i + j)
		}
		b.Add(Leaf[V]{pack(keys[:len(values)]).data, values})
	}
	return b.Tree()
}

// Leaf is a run of items as a tree stores them. The form of its keys changes with the program.
type Leaf[V any] struct {
	Keys   string
	Values []V
}

// Leaves iterates over the leaves that have items, in their order. The caller must not change them.
// A leaf is valid until the next Set or Delete on the tree.
func Leaves[V comparable](t *Tree[V]) iter.Seq[Leaf[V]] {
	return func(yield func(Leaf[V]) bool) {
		leaves(t.root, Range{}, func(n *node[V], _, _ int) bool {
			return len(n.values) == 0 || yield(Leaf[V]{n.keys.data, n.values})
		})
	}
}

// Builder builds a tree from the leaves of another one. The zero value is ready to use.
type Builder[V comparable] struct {
	leaves []*node[V]
	firsts []Key // that separate each leaf from the one before it
	last   Key
	len    int
}

// Add adds the next leaf.
func (b *Builder[V]) Add(l Leaf[V]) {
	k, first := keys{data: l.Keys, n: int32(len(l.Values))}, Key{}
	if b.len > 0 {
		first = separator(b.last, k.at(0))
	}
	b.leaves, b.firsts = append(b.leaves, &node[V]{keys: k, values: l.Values}), append(b.firsts, first)
	b.last, b.len = k.at(k.count()-1), b.len+k.count()
}

// Tree returns the tree of the leaves.
func (b *Builder[V]) Tree() Tree[V] {
	if b.len == 0 {
		return Tree[V]{}
	}
	level, firsts := b.leaves, b.firsts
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
	return Tree[V]{root: level[0], len: b.len}
}
