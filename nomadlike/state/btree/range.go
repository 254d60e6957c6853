package btree

// Range is the keys from From to before To. If To is "", it has no end.
type Range struct{ From, To string }

// Each calls yield for the items in a range, in the order of their keys, until it returns false. The
// tree must not be written meanwhile.
func Each[V comparable](t *Tree[V], r Range, yield func(Key, V) bool) {
	leaves(t.root, r, func(leaf *node[V], i, j int) bool {
		for prefix := leaf.keys.prefix(); i < j; i++ {
			if !yield(Key{prefix, leaf.keys.suffix(i)}, leaf.values[i]) {
				return false
			}
		}
		return true
	})
}

// Count returns the number of keys in a range. It visits each leaf of the range, but not each key.
func Count[V comparable](t *Tree[V], r Range) (n int) {
	leaves(t.root, r, func(_ *node[V], i, j int) bool {
		n += j - i
		return true
	})
	return n
}

// leaves calls visit with each leaf that may have keys of a range, and their positions. It returns
// false as soon as visit does.
func leaves[V comparable](n *node[V], r Range, visit func(leaf *node[V], i, j int) bool) bool {
	if n == nil {
		return true
	}
	i, j := 0, n.keys.count()
	if r.From != "" && n.children == nil {
		i, _ = n.keys.search(r.From)
	} else if r.From != "" {
		i = childFor(n, r.From)
	}
	if r.To != "" {
		j = n.keys.searchNear(i, r.To)
	}
	if n.children == nil {
		return visit(n, i, j)
	}
	for ; i <= j; i, r.From = i+1, "" {
		part := Range{From: r.From}
		if i == j {
			part.To = r.To
		}
		if !leaves(n.children[i], part, visit) {
			return false
		}
	}
	return true
}
