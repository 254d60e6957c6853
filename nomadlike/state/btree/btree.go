// Package btree implements a copy-on-write B+ tree with string keys, for the tables of the state.
//
// It differs from the general libraries in what a million instances need: the keys of a node are one
// compressed string without pointers, a tree is built from sorted items without searching, and two
// versions of a tree are compared without visiting the nodes that they share. BenchmarkSet
// measures it, and BenchmarkCreateServer in server/compute/api its part in a request.
//
// Trees and nodes have functions in place of methods. Go would compile the methods again in each package that can
// reach a tree, which is every package that reads the state.
package btree

import (
	"slices"
	"sync/atomic"
)

// maxItems is the most children of a node, and the most values of a leaf. A tree copies each leaf
// that it changes, but smaller leaves need more memory. Only the root, and the last nodes of a tree
// from Build, may be less than a quarter full.
const maxItems = 32

// Tree maps keys to values. The zero value is an empty tree. Any number of goroutines may read a tree
// that is not written any more. It stores copies of the keys that it gets.
type Tree[V comparable] struct {
	root  *node[V]
	len   int
	owner uint64 // of the nodes that no other tree has; 0 until the first write
}

// node is a leaf with a value for each key, or has one child more than keys. Key i is then above the
// keys below child i, and not above those below child i+1.
type node[V comparable] struct {
	keys     keys
	values   []V
	children []*node[V]
	owner    uint64
}

var owners atomic.Uint64

// Clone returns a tree with the same content, in constant time. t must not be written afterwards.
func Clone[V comparable](t *Tree[V]) Tree[V] { return Tree[V]{root: t.root, len: t.len} }

// Len returns the number of keys.
func Len[V comparable](t *Tree[V]) int { return t.len }

func size[V comparable](n *node[V]) int { return len(n.values) + len(n.children) }

func overfull[V comparable](n *node[V]) bool { return size(n) > maxItems }

func underfull[V comparable](n *node[V]) bool { return size(n) < maxItems/4 }

// childFor returns the position of the child below which key belongs.
func childFor[V comparable](n *node[V], key string) int {
	i, found := n.keys.search(key)
	if found {
		return i + 1
	}
	return i
}

// Get returns the value of a key, or the zero value.
func Get[V comparable](t *Tree[V], key string) (v V) {
	n := t.root
	if n == nil {
		return v
	}
	for n.children != nil {
		n = n.children[childFor(n, key)]
	}
	if i, found := n.keys.search(key); found {
		return n.values[i]
	}
	return v
}

// Set stores a value, and returns the one that it replaces or the zero value.
func Set[V comparable](t *Tree[V], key string, v V) (old V) {
	if beginWrite(t); t.root == nil {
		t.root = &node[V]{}
	}
	if t.root, old = set(t, t.root, key, v); overfull(t.root) {
		t.root = replaceChildren(t, &node[V]{children: []*node[V]{t.root}}, 0, 1, t.root)
	}
	return old
}

func beginWrite[V comparable](t *Tree[V]) {
	if t.owner == 0 {
		t.owner = owners.Add(1)
	}
}

// set returns the node that takes the place of n. It may have one item too many.
func set[V comparable](t *Tree[V], n *node[V], key string, v V) (_ *node[V], old V) {
	if n.children != nil {
		i := childFor(n, key)
		child, old := set(t, n.children[i], key, v)
		if overfull(child) {
			return replaceChildren(t, n, i, i+1, child), old
		}
		return setChild(t, n, i, child), old
	}
	i, found := n.keys.search(key)
	if !found {
		t.len++
		return rewriteLeaf(t, n, keysOf(t, n).insert(i, key), i, i, v), old
	}
	n = own(t, n)
	old, n.values[i] = n.values[i], v
	return n, old
}

// Delete removes a key, and returns its value or the zero value.
func Delete[V comparable](t *Tree[V], key string) (old V) {
	if t.root == nil {
		return old
	}
	beginWrite(t)
	if t.root, old = remove(t, t.root, key); len(t.root.children) == 1 {
		t.root = t.root.children[0]
	}
	return old
}

// remove returns the node that takes the place of n. It may have too few items.
func remove[V comparable](t *Tree[V], n *node[V], key string) (_ *node[V], old V) {
	if n.children == nil {
		i, found := n.keys.search(key)
		if !found {
			return n, old
		}
		t.len--
		old = n.values[i]
		return rewriteLeaf(t, n, keysOf(t, n).remove(i), i, i+1), old
	}
	i := childFor(n, key)
	child, old := remove(t, n.children[i], key)
	if n = setChild(t, n, i, child); !underfull(child) || len(n.children) == 1 {
		return n, old
	}
	i = min(i, len(n.children)-2)
	return replaceChildren(t, n, i, i+2, merge(t, n.children[i], n.keys.at(i), n.children[i+1])), old
}

// keysOf returns the keys of a leaf, marked as read-only unless t owns the leaf.
func keysOf[V comparable](t *Tree[V], n *node[V]) keys {
	if n.owner == t.owner {
		return n.keys
	}
	return n.keys.shared()
}

// rewriteLeaf returns a leaf with new keys, and with others in place of the values of n from
// position i to before j. It changes n if no other tree has it.
func rewriteLeaf[V comparable](t *Tree[V], n *node[V], k keys, i, j int, others ...V) *node[V] {
	if n.owner != t.owner {
		return &node[V]{keys: k, values: replace(n.values, i, j, others...), owner: t.owner}
	}
	if k.count() > cap(n.values) {
		n.values = append(make([]V, 0, max(k.count(), maxItems)), n.values...)
	}
	n.keys, n.values = k, slices.Replace(n.values, i, j, others...)
	return n
}

// own returns n, or a copy of it if another tree may have it.
func own[V comparable](t *Tree[V], n *node[V]) *node[V] {
	if n.owner == t.owner {
		return n
	}
	return &node[V]{keys: n.keys.shared(), values: slices.Clone(n.values), children: slices.Clone(n.children),
		owner: t.owner}
}

func setChild[V comparable](t *Tree[V], n *node[V], i int, child *node[V]) *node[V] {
	if n.children[i] != child {
		n = own(t, n)
		n.children[i] = child
	}
	return n
}

// replaceChildren returns a node with child in place of the children of n from position i to before j.
// A child that is too large is split.
func replaceChildren[V comparable](t *Tree[V], n *node[V], i, j int, child *node[V]) *node[V] {
	if !overfull(child) {
		return &node[V]{keys: n.keys.replace(i, j-1), children: replace(n.children, i, j, child), owner: t.owner}
	}
	left, between, right := split(t, child)
	return &node[V]{keys: n.keys.replace(i, j-1, between), children: replace(n.children, i, j, left, right),
		owner: t.owner}
}

func split[V comparable](t *Tree[V], n *node[V]) (left *node[V], between Key, right *node[V]) {
	half := size(n) / 2
	left, right = &node[V]{owner: t.owner}, &node[V]{keys: n.keys.slice(half, n.keys.count()), owner: t.owner}
	if n.children == nil {
		left.keys = n.keys.slice(0, half)
		left.values, right.values = slices.Clone(n.values[:half]), slices.Clone(n.values[half:])
		return left, separator(n.keys.at(half-1), n.keys.at(half)), right
	}
	left.keys = n.keys.slice(0, half-1)
	left.children, right.children = slices.Clone(n.children[:half]), slices.Clone(n.children[half:])
	return left, n.keys.at(half - 1), right
}

func merge[V comparable](t *Tree[V], left *node[V], between Key, right *node[V]) *node[V] {
	var buffer list
	all := left.keys.appendTo(buffer[:0], 0, left.keys.count())
	if left.children != nil {
		all = append(all, between)
	}
	return &node[V]{keys: pack(right.keys.appendTo(all, 0, right.keys.count())), owner: t.owner,
		values: slices.Concat(left.values, right.values), children: slices.Concat(left.children, right.children)}
}

// replace is slices.Replace on a copy without spare capacity.
func replace[E any](s []E, i, j int, others ...E) []E {
	out := make([]E, 0, len(s)-(j-i)+len(others))
	return append(append(append(out, s[:i]...), others...), s[j:]...)
}
