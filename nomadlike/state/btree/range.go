package btree

import "iter"

// Range is the keys from From to before To. If To is "", it has no end.
type Range struct{ From, To string }

// Each calls yield for the items in a range, in the order of their keys, until it returns false. The
// tree must not be written meanwhile.
func (t *Tree[V]) Each(r Range, yield func(Key, V) bool) {
	t.root.leaves(r, func(leaf *node[V], i, j int) bool {
		for prefix := leaf.keys.prefix(); i < j; i++ {
			if !yield(Key{prefix, leaf.keys.suffix(i)}, leaf.values[i]) {
				return false
			}
		}
		return true
	})
}

// Count returns the number of keys in a range. It visits each leaf of the range, but not each key.
func (t *Tree[V]) Count(r Range) (n int) {
	t.root.leaves(r, func(_ *node[V], i, j int) bool {
		n += max(0, j-i)
		return true
	})
	return n
}

// leaves calls visit with each leaf that may have keys of a range, and their positions. It returns
// false as soon as visit does.
func (n *node[V]) leaves(r Range, visit func(leaf *node[V], i, j int) bool) bool {
	if n == nil {
		return true
	}
	i, j := 0, n.keys.n
	if r.To != "" {
		j, _ = n.keys.search(r.To)
	}
	if n.children == nil {
		if r.From != "" {
			i, _ = n.keys.search(r.From)
		}
		return visit(n, i, j)
	}
	if r.From != "" {
		i = n.childFor(r.From)
	}
	for ; i <= j; i, r.From = i+1, "" {
		part := Range{From: r.From}
		if i == j {
			part.To = r.To
		}
		if !n.children[i].leaves(part, visit) {
			return false
		}
	}
	return true
}

// Changes iterates over the keys whose values differ in two trees, in their order, and yields the value
// in each. A tree that lacks the key has the zero value. If one tree was derived from the other, the
// time depends on the number of changes, not on the size.
func Changes[V comparable](old, now *Tree[V]) iter.Seq2[V, V] {
	return func(yield func(V, V) bool) { compare(old.root, now.root, yield) }
}

func compare[V comparable](a, b *node[V], yield func(V, V) bool) bool {
	if a == b {
		return true
	}
	if a == nil || b == nil || a.keys != b.keys || len(a.children) != len(b.children) {
		return compareItems(a.items(), b.items(), yield)
	}
	for i, v := range a.values {
		if v != b.values[i] && !yield(v, b.values[i]) {
			return false
		}
	}
	for i, child := range a.children {
		if !compare(child, b.children[i], yield) {
			return false
		}
	}
	return true
}

// Item is a key with its value.
type Item[V any] struct {
	Key   string
	Value V
}

func (n *node[V]) items() (all []Item[V]) {
	(&Tree[V]{root: n}).Each(Range{}, func(k Key, v V) bool {
		all = append(all, Item[V]{k.String(), v})
		return true
	})
	return all
}

func compareItems[V comparable](a, b []Item[V], yield func(V, V) bool) bool {
	for len(a)+len(b) > 0 {
		var old, now V
		switch {
		case len(b) == 0 || len(a) > 0 && a[0].Key < b[0].Key:
			old, a = a[0].Value, a[1:]
		case len(a) == 0 || b[0].Key < a[0].Key:
			now, b = b[0].Value, b[1:]
		default:
			old, a, now, b = a[0].Value, a[1:], b[0].Value, b[1:]
		}
		if old != now && !yield(old, now) {
			return false
		}
	}
	return true
}
