package btree

import (
	"iter"
	"strings"
)

// Change is a key whose values differ in two trees. A tree that lacks the key has the zero value.
type Change[V any] struct {
	Key      Key
	Old, Now V
}

// Changes iterates over the differences between two trees, in the order of the keys. It skips the nodes
// that they share. So if one was derived from the other, the time depends on the number of changes.
func Changes[V comparable](old, now *Tree[V]) iter.Seq[Change[V]] {
	return func(yield func(Change[V]) bool) {
		if old.root == now.root {
			return
		}
		a, b := newCursor(old), newCursor(now)
		for len(a.nodes)+len(b.nodes) > 0 {
			x, y := a.top(), b.top()
			switch {
			case x == y && a.item == b.item:
				a.pop()
				b.pop()
			case x.height > 0 && x.height >= y.height:
				a.descend()
			case y.height > 0:
				b.descend()
			case x.node != nil && len(x.values) == 0:
				a.pop()
			case y.node != nil && len(y.values) == 0:
				b.pop()
			default:
				if c := nextChange(&a, &b); c.Old != c.Now && !yield(c) {
					return
				}
			}
		}
	}
}

// nextChange takes the lower of the next keys of two cursors, which are at leaves or at their ends.
// It may skip keys whose values are equal.
func nextChange[V comparable](a, b *cursor[V]) (c Change[V]) {
	order := 0
	switch x, y := a.top(), b.top(); {
	case y.node == nil:
		order = -1
	case x.node == nil:
		order = 1
	case a.item == b.item && x.keys.shared() == y.keys.shared():
		for a.item < len(x.values)-1 && x.values[a.item] == y.values[a.item] {
			a.item++
			b.item++
		}
	default:
		order = x.keys.at(a.item).Compare(y.keys.at(b.item))
	}
	if order <= 0 {
		c.Key, c.Old = a.take()
	}
	if order >= 0 {
		c.Key, c.Now = b.take()
	}
	return c
}

// Compare returns a negative number if k is below other, a positive one if it is above, and else 0.
func (k Key) Compare(other Key) int {
	if k.prefix == other.prefix {
		return strings.Compare(k.suffix, other.suffix)
	}
	n := commonLen(k, other)
	if n == k.len() || n == other.len() {
		return k.len() - other.len()
	}
	return int(k.at(n)) - int(other.at(n))
}

// cursor has the rest of a tree as a stack of nodes.
type cursor[V comparable] struct {
	nodes []subtree[V]
	item  int // the next one in the leaf at the top
}

type subtree[V comparable] struct {
	*node[V]
	height int // 0 for a leaf
}

func newCursor[V comparable](t *Tree[V]) (c cursor[V]) {
	if t.len == 0 {
		return c
	}
	root := subtree[V]{node: t.root}
	for n := t.root; n.children != nil; n = n.children[0] {
		root.height++
	}
	return cursor[V]{nodes: append(make([]subtree[V], 0, 2*maxItems), root)}
}

// top returns the zero value at the end.
func (c *cursor[V]) top() (s subtree[V]) {
	if len(c.nodes) > 0 {
		s = c.nodes[len(c.nodes)-1]
	}
	return s
}

func (c *cursor[V]) pop() { c.nodes, c.item = c.nodes[:len(c.nodes)-1], 0 }

// descend replaces the top node with its children. It does not read them, because most are shared.
func (c *cursor[V]) descend() {
	parent := c.top()
	c.pop()
	for i := len(parent.children) - 1; i >= 0; i-- {
		c.nodes = append(c.nodes, subtree[V]{parent.children[i], parent.height - 1})
	}
}

func (c *cursor[V]) take() (Key, V) {
	leaf, i := c.top(), c.item
	if c.item++; c.item == len(leaf.values) {
		c.pop()
	}
	return leaf.keys.at(i), leaf.values[i]
}
