package state

import (
	"encoding/binary"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Index is a secondary index of a table. It has the ids of entities, so a write that keeps an entity's
// key leaves the index alone.
//
// Keys returns the components of an entity's key, or nil if the entity is not in the index. In the
// stored key, a zero byte follows each component. So a scan for the first components does not find
// keys that merely begin with the same letters. Entities with equal keys are sorted by their ids.
// Either all keys of an index have no components, or none.
type Index[T any] struct {
	Name string
	Keys func(*T) []string
	// Lists returns several keys of an entity, and replaces Keys. A scan returns an entity once for
	// each of its keys that match.
	Lists func(*T) [][]string

	compacts bool // the table is packed
}

// NewIndex returns an index for NewTable.
func NewIndex[T any](name string, keys func(*T) []string) Index[T] {
	return Index[T]{Name: name, Keys: keys}
}

// NewListIndex returns an index by the elements of a list, such as the addresses of a port.
func NewListIndex[T any](name string, lists func(*T) [][]string) Index[T] {
	return Index[T]{Name: name, Lists: lists}
}

// entries is the content of an Index. See appendEntry for its keys.
type entries = btree.Tree[struct{}]

// keysOf returns the keys of an entity, which may be nil. one is the buffer for a single key.
func (x *Index[T]) keysOf(v *T, one *[1][]string) [][]string {
	switch {
	case v == nil:
		return nil
	case x.Lists != nil:
		return x.Lists(v)
	}
	if one[0] = x.Keys(v); one[0] == nil {
		return nil
	}
	return one[:]
}

// update follows the change of an entity. old and now may be nil.
func (x *Index[T]) update(tree *entries, id string, old, now *T) {
	var buffers [2][1][]string
	before, after := x.keysOf(old, &buffers[0]), x.keysOf(now, &buffers[1])
	if slices.EqualFunc(before, after, slices.Equal) {
		return
	}
	var buffer keyBuffer
	for _, key := range before {
		tree.Delete(asString(x.appendEntry(buffer[:0], key, id)))
	}
	for _, key := range after {
		tree.Set(asString(x.appendEntry(buffer[:0], key, id)), struct{}{})
	}
}

// appendEntries appends the stored keys of an entity.
func (x *Index[T]) appendEntries(all []string, id string, v *T) []string {
	var buffer [1][]string
	for _, key := range x.keysOf(v, &buffer) {
		var entry keyBuffer
		all = append(all, string(x.appendEntry(entry[:0], key, id)))
	}
	return all
}

// longID in an entry's last byte says that the three bytes before it have the length of the id. No id is
// longer than that, because a log entry is not.
const longID = 0xff

// appendEntry appends the stored key of an entity: its key, its id, a zero byte, and the length
// of the id. Only packed tables write a short length as one byte. In other tables one id can be the start
// of another, and only the long form, which begins with zero bytes, keeps the shorter id first.
func (x *Index[T]) appendEntry(b []byte, key []string, id string) []byte {
	var buffer keyBuffer
	joined := buffer[:0]
	for _, component := range key {
		joined = append(append(joined, component...), 0)
	}
	if x.compacts && len(key) > 0 {
		b = appendCompact(b, joined)
	} else {
		b = append(b, joined...)
	}
	if b = append(append(b, id...), 0); x.compacts && len(id) < longID {
		return append(b, byte(len(id)))
	}
	return append(b, byte(len(id)>>16), byte(len(id)>>8), byte(len(id)), longID)
}

// idIn returns the id in a key from appendEntry.
func idIn(entry []byte) []byte {
	if n := int(entry[len(entry)-1]); n != longID {
		return entry[len(entry)-n-2:][:n]
	}
	end := entry[len(entry)-4:]
	n := int(end[0])<<16 | int(end[1])<<8 | int(end[2])
	return entry[len(entry)-n-5:][:n]
}

// beginningWith returns the range of the keys that begin with the given components. The range may
// use the capacity of buffer, which is empty or nil.
func (t *Table[T]) beginningWith(buffer []byte, prefix []string) btree.Range {
	if len(prefix) == 0 {
		return btree.Range{}
	}
	// A zero byte follows each component, so all matching keys sort below the prefix with a 1 added.
	to := asString(append(t.appendStored(buffer, prefix), 1))
	return btree.Range{From: to[:len(to)-1], To: to}
}

// Ascending returns a key component for a number that is not negative. It sorts like the number.
func Ascending(n int64) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(n))
	return string(b[:])
}

// NewestFirst returns a key component for a time. Later times sort first.
func NewestFirst(t structs.Time) string { return Ascending(^int64(t)) }
