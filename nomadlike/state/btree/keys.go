package btree

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"unsafe"
)

// Key is a key as a tree stores it, in two parts. It is valid until the next Set or Delete.
type Key struct{ prefix, suffix string }

// String returns a copy of the key.
func (k Key) String() string { return string(k.Append(make([]byte, 0, 64))) }

// Append appends the key to b.
func (k Key) Append(b []byte) []byte { return append(append(b, k.prefix...), k.suffix...) }

func (k Key) len() int { return len(k.prefix) + len(k.suffix) }

func (k Key) at(i int) byte {
	if i < len(k.prefix) {
		return k.prefix[i]
	}
	return k.suffix[i-len(k.prefix)]
}

// from returns the key without its first n bytes.
func (k Key) from(n int) Key {
	if n < len(k.prefix) {
		return Key{k.prefix[n:], k.suffix}
	}
	return Key{suffix: k.suffix[n-len(k.prefix):]}
}

// until returns the first n bytes.
func (k Key) until(n int) Key {
	if n < len(k.prefix) {
		return Key{prefix: k.prefix[:n]}
	}
	return Key{k.prefix, k.suffix[:n-len(k.prefix)]}
}

// commonLen returns the length of the prefix that two keys share.
func commonLen(a, b Key) (n int) {
	for most := min(a.len(), b.len()); n < most && a.at(n) == b.at(n); {
		n++
	}
	return n
}

// separator returns the shortest key that is above low, and not above high.
func separator(low, high Key) Key { return high.until(commonLen(low, high) + 1) }

// keys has the sorted keys of a node in one string, which the garbage collector need not scan. The
// string has n+1 offsets, the prefix that all keys share, and then the rest of each key.
type keys struct {
	data string
	n    int32
	// capacity is the size of the memory of data if the keys may be changed in place, and else 0.
	capacity int32
}

func (k keys) count() int { return int(k.n) }

// shared returns the same keys marked as read-only, so that a change copies them.
func (k keys) shared() keys { return keys{data: k.data, n: k.n} }

// An offset has two bytes, unless the string is longer than these can say.
const (
	narrow, wide = 2, 4
	maxNarrow    = math.MaxUint16
)

// offset returns where the rest of key i begins.
func (k keys) offset(i int) int {
	if len(k.data) > maxNarrow {
		b := k.data[i*wide:][:wide]
		return int(uint32(b[0]) | uint32(b[1])<<8 | uint32(b[2])<<16 | uint32(b[3])<<24)
	}
	b := k.data[i*narrow:][:narrow]
	return int(uint16(b[0]) | uint16(b[1])<<8)
}

func (k keys) prefix() string {
	switch {
	case k.count() == 0:
		return ""
	case len(k.data) > maxNarrow:
		return k.data[(k.count()+1)*wide : k.offset(0)]
	}
	return k.data[(k.count()+1)*narrow : k.offset(0)]
}

func (k keys) suffix(i int) string { return k.data[k.offset(i):k.offset(i+1)] }

func (k keys) at(i int) Key { return Key{k.prefix(), k.suffix(i)} }

// search returns the position of the first key that is not below key, and whether it is key.
func (k keys) search(key string) (i int, found bool) {
	prefix := k.prefix()
	rest, ok := strings.CutPrefix(key, prefix)
	if !ok && key < prefix {
		return 0, false
	} else if !ok {
		return k.count(), false
	}
	want := head(rest, 0, len(rest))
	for end := k.count(); i < end; {
		middle := int(uint(i+end) / 2)
		from, to := k.offset(middle), k.offset(middle+1)
		have := head(k.data, from, to)
		if have == want && k.data[from:to] == rest {
			return middle, true
		}
		// strings.Compare would make the compiler move the keys of all callers to the heap.
		if have < want || have == want && k.data[from:to] < rest {
			i = middle + 1
		} else {
			end = middle
		}
	}
	return i, false
}

// head returns the first two bytes of s[from:to] as a number that sorts like them. They decide most
// comparisons, which saves a call.
func head(s string, from, to int) uint {
	switch to - from {
	case 0:
		return 0
	case 1:
		return uint(s[from]) << 8
	}
	return uint(s[from])<<8 | uint(s[from+1])
}

// searchNear returns the first position from i on whose key is not below key. Most ranges have at
// most one key, so it tries the first two positions before it searches.
func (k keys) searchNear(i int, key string) int {
	if rest, ok := strings.CutPrefix(key, k.prefix()); ok {
		for end := i + 2; i < end; i++ {
			if i == k.count() || k.suffix(i) >= rest {
				return i
			}
		}
	}
	j, _ := k.search(key)
	return max(i, j)
}

// list is a buffer for the keys of two nodes.
type list [2*maxItems + 1]Key

// appendTo appends the keys from position i to before j.
func (k keys) appendTo(all []Key, i, j int) []Key {
	for prefix := k.prefix(); i < j; i++ {
		all = append(all, Key{prefix, k.suffix(i)})
	}
	return all
}

// replace returns the keys with those from position i to before j replaced by others.
func (k keys) replace(i, j int, others ...Key) keys {
	var buffer list
	return pack(k.appendTo(append(k.appendTo(buffer[:0], 0, i), others...), j, k.count()))
}

// insert returns the keys with one more at position i.
func (k keys) insert(i int, key string) keys {
	rest, ok := strings.CutPrefix(key, k.prefix())
	if ok && k.count() > 0 && len(k.data)+narrow+len(rest) <= maxNarrow {
		return k.splice(i, i, rest, 1)
	}
	return k.replace(i, i, Key{suffix: strings.Clone(key)}) // the copy lets key stay on the caller's stack
}

// remove returns the keys without that at position i.
func (k keys) remove(i int) keys {
	if len(k.data) > maxNarrow {
		return k.replace(i, i+1)
	}
	return k.splice(i, i+1, "", 0)
}

// splice is a faster replace for narrow offsets, and at most one key with the prefix of the others. rest
// is what follows the prefix, and added is 0 or 1. It overwrites k if k.capacity is enough.
func (k keys) splice(i, j int, rest string, added int) keys {
	n, from, to := k.count()-(j-i)+added, k.offset(i), k.offset(j)
	shift := (n - k.count()) * narrow
	var buffer [(maxItems + 2) * narrow]byte
	offsets := appendShifted(buffer[:0], k.data[:(i+added)*narrow], shift)
	shift += len(rest) - (to - from)
	offsets = appendShifted(offsets, k.data[j*narrow:(k.count()+1)*narrow], shift)
	before, after := k.data[(k.count()+1)*narrow:from], k.data[to:]
	b := k.memory(len(k.data) + shift)
	if shift > 0 { // the parts may overlap, so the order of the copies follows their direction
		copy(b[to+shift:], after)
		copy(b[len(offsets):], before)
	} else {
		copy(b[len(offsets):], before)
		copy(b[to+shift:], after)
	}
	copy(b, offsets)
	copy(b[len(offsets)+len(before):], rest)
	return keys{data: unsafe.String(&b[0], len(b)), n: int32(n), capacity: int32(cap(b))}
}

// appendShifted appends narrow offsets, with shift added to each.
func appendShifted(b []byte, offsets string, shift int) []byte {
	const eachOfFour = 0x0001_0001_0001_0001 // no sum overflows into its neighbor
	b = append(b, offsets...)
	rest := b[len(b)-len(offsets):]
	for ; len(rest) >= 4*narrow; rest = rest[4*narrow:] {
		binary.LittleEndian.PutUint64(rest, binary.LittleEndian.Uint64(rest)+uint64(shift)*eachOfFour)
	}
	for ; len(rest) >= narrow; rest = rest[narrow:] {
		binary.LittleEndian.PutUint16(rest, binary.LittleEndian.Uint16(rest)+uint16(shift))
	}
	return b
}

// memory returns the bytes for a changed version of the keys: their own if possible. Most leaves
// are written once in a transaction, so only a second change reserves space for more.
func (k keys) memory(size int) []byte {
	switch {
	case size <= int(k.capacity):
		return unsafe.Slice(unsafe.StringData(k.data), k.capacity)[:size]
	case k.capacity > 0:
		return make([]byte, size, size+size/2)
	}
	return slices.Grow([]byte(nil), size)[:size] // its capacity is all that the allocator gives
}

// slice returns the keys from position i to before j.
func (k keys) slice(i, j int) keys {
	var buffer list
	return pack(k.appendTo(buffer[:0], i, j))
}

// pack returns the stored form of sorted keys.
func pack(all []Key) keys {
	if len(all) == 0 {
		return keys{}
	}
	shared := commonLen(all[0], all[len(all)-1])
	size, width := shared, narrow
	for _, k := range all {
		size += k.len() - shared
	}
	if size+(len(all)+1)*narrow > maxNarrow {
		width = wide
	}
	var buffer [(len(list{}) + 1) * wide]byte
	end := (len(all)+1)*width + shared
	for i := range len(all) + 1 {
		binary.LittleEndian.PutUint32(buffer[i*width:], uint32(end)) // the next one overwrites what is too much
		if i < len(all) {
			end += all[i].len() - shared
		}
	}
	var b strings.Builder
	b.Grow(end)
	b.Write(buffer[:(len(all)+1)*width])
	write := func(k Key) {
		b.WriteString(k.prefix)
		b.WriteString(k.suffix)
	}
	write(all[0].until(shared))
	for _, k := range all {
		write(k.from(shared))
	}
	return keys{data: b.String(), n: int32(len(all))}
}
