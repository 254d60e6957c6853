package state

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state/btree"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Index is a secondary index of a table. It has the ids of entities, so a write that keeps an entity's
// key leaves the index alone.
type Index[T any] index

type index struct {
	name     string
	addKeys  func(any, *Keys)
	compacts bool // the table is packed
}

// NewIndex returns an index for NewTable. addKeys adds the keys of an entity: none if the entity is
// not in the index, or several, such as the addresses of a port. A scan returns an entity once for
// each of its distinct keys that match. Entities with equal keys are sorted by their ids.
//
// addKeys runs during Put or later in the transaction, which differs between servers. So keys must
// not depend on the log indexes that Put sets, and an entity must not change after Put.
func NewIndex[T any](name string, addKeys func(*T, *Keys)) Index[T] {
	return Index[T]{name: name, addKeys: func(v any, k *Keys) { addKeys(v.(*T), k) }}
}

// Keys collects the keys of one entity in one index. Its memory is reused, because every write
// computes the keys for all indexes of its table.
type Keys struct {
	joined []byte
	ends   []int // of each key in joined
}

// Add adds a key. A zero byte follows each component, so a scan for the first components does not
// find keys that merely begin with the same letters. Either all keys of an index have components,
// or none has.
func (k *Keys) Add(components ...string) {
	for _, c := range components {
		k.joined = append(k.joined, c...)
		k.joined = append(k.joined, 0)
	}
	k.ends = append(k.ends, len(k.joined))
}

func (k *Keys) at(i int) []byte {
	if i == 0 {
		return k.joined[:k.ends[0]]
	}
	return k.joined[k.ends[i-1]:k.ends[i]]
}

// entries is the content of an Index. See appendEntry for its keys.
type entries = btree.Tree[struct{}]

// collect sets k to the keys of an entity, which may be nil.
func (x *index) collect(k *Keys, v any) {
	k.joined = k.joined[:0]
	k.ends = k.ends[:0]
	if v != nil {
		x.addKeys(v, k)
	}
}

// update follows the change of an entity. old and now may be nil.
func (x *index) update(tree *entries, id string, old, now any, scratch *[2]Keys) {
	before, after := &scratch[0], &scratch[1]
	x.collect(before, old)
	x.collect(after, now)
	if bytes.Equal(before.joined, after.joined) && slices.Equal(before.ends, after.ends) {
		return
	}
	var buffer keyBuffer
	for i := range before.ends {
		btree.Delete(tree, asString(x.appendEntry(buffer[:0], before.at(i), id)))
	}
	for i := range after.ends {
		btree.Set(tree, asString(x.appendEntry(buffer[:0], after.at(i), id)), struct{}{})
	}
}

// appendEntries appends the stored keys of an entity.
func (x *index) appendEntries(all []string, id string, v any, scratch *Keys) []string {
	x.collect(scratch, v)
	for i := range scratch.ends {
		var entry keyBuffer
		all = append(all, string(x.appendEntry(entry[:0], scratch.at(i), id)))
	}
	return all
}

// longID in an entry's last byte says that the three bytes before it have the length of the id. No id is
// longer than that, because a log entry is not.
const longID = 0xff

// appendEntry appends the stored key of an entity: its key, its id, a zero byte, and the length
// of the id. Only packed tables write a short length as one byte. In other tables one id can be the start
// of another, and only the long form, which begins with zero bytes, keeps the shorter id first.
func (x *index) appendEntry(b, key []byte, id string) []byte {
	if x.compacts && len(key) > 0 {
		b = appendCompact(b, asString(key))
	} else {
		b = append(b, key...)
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
func (t *table) beginningWith(buffer []byte, prefix []string) btree.Range {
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
