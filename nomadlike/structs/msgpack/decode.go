package msgpack

import (
	"encoding"
	"hash/maphash"
	"math"
	"reflect"
	"slices"
	"unsafe"
)

// Limits of what a Decoder does itself.
const (
	maxDepth = 64
	// maxGuess is the most elements that are allocated before they are read, because a length may lie.
	maxGuess = 256
	// maxString is the length of the longest string that is remembered, a SHA-512 in hexadecimal.
	maxString = 128
	// maxShared limits the number of remembered values of shared fields, and the size of each.
	maxShared = 4096
)

// Decoder decodes values, and gives equal strings in them the same memory. It must be used by one
// goroutine at a time.
type Decoder struct {
	in     []byte
	failed bool // the input is for go-msgpack

	packed  bool     // the input is a string from Pack, and must not be written
	ids     [][]byte // UUIDs read so far, which extRepeated can refer to
	large   int64    // last number from unpackLarge
	spelled []byte   // the last packed string

	seed    maphash.Seed
	strings []remembered // by their hashes; a new one replaces an old one
	shared  map[string]reflect.Value
}

type remembered struct {
	text string
	hash uint64 // saves a read of text that would miss the processor's cache
}

// NewDecoder returns a decoder that remembers up to n strings. n must be a power of two.
func NewDecoder(n int) *Decoder {
	return &Decoder{seed: maphash.MakeSeed(), strings: make([]remembered, n), shared: map[string]reflect.Value{}}
}

func (d *Decoder) fail() { d.in, d.failed = nil, true }

// take consumes n bytes. It returns none after a failure.
func (d *Decoder) take(n int) []byte {
	if n > len(d.in) {
		d.fail()
		return nil
	}
	b := d.in[:n]
	d.in = d.in[n:]
	return b
}

// length consumes the head of a value of the given kind.
func (d *Decoder) length(kind *container) int {
	if len(d.in) == 0 || heads[d.in[0]].kind != kind {
		d.fail()
		return 0
	}
	h := &heads[d.take(1)[0]]
	return int(h.length) + int(number(d.take(int(h.width))))
}

// value decodes into the zero value at p.
func (d *Decoder) value(l *layout, p unsafe.Pointer, depth int) {
	switch {
	case len(d.in) == 0 || depth > maxDepth && !d.packed:
		d.fail()
	case d.in[0] == codeNil:
		d.take(1)
	case l.form == asString:
		*(*string)(p) = d.string()
	case l.form == asInt && d.packed && isLarge(d.in[0]):
		l.setBits(p, uint64(d.unpackLarge()))
	case l.form >= asBool && l.form <= asFloat:
		l.setBits(p, d.scalar(l))
	case l.form == asStruct && d.packed:
		d.unpackFields(l, p, depth+1)
	case l.form == asStruct:
		d.fields(l, p, depth+1)
	case l.form == asBytes:
		*(*[]byte)(p) = append([]byte{}, d.take(d.length(&bytesCodes))...)
	case l.form == asPointer:
		elem := reflect.New(l.elem.typ).UnsafePointer()
		*(*unsafe.Pointer)(p) = elem
		d.value(l.elem, elem, depth+1)
	case l.form == asList:
		d.list(l, p, depth+1)
	case l.form == asMap:
		d.entries(l, p, depth+1)
	case l.form == asAddress:
		b := d.take(d.length(&bytesCodes))
		if l.at(p).Addr().Interface().(encoding.BinaryUnmarshaler).UnmarshalBinary(b) != nil {
			d.fail()
		}
	default:
		if n, err := Len(d.in); err != nil || libraryDecode(d.take(n), l.at(p).Addr().Interface()) != nil {
			d.fail()
		}
	}
}

// scalar consumes a boolean or a number that fits l, and returns its bits.
func (d *Decoder) scalar(l *layout) uint64 {
	code := d.take(1)[0]
	size := min(heads[code].length, 8)
	n := number(d.take(int(size)))
	switch f, s := l.form, signed(n, uintptr(size)); {
	case f == asBool && (code == codeFalse || code == codeTrue):
		return uint64(code - codeFalse)
	case f == asInt && (code <= math.MaxInt8 || code >= codeMinus32), f == asUint && code <= math.MaxInt8:
		return uint64(int8(code))
	case f == asInt && code >= codeInt8 && code < codeInt8+4 && signed(uint64(s), l.size) == s:
		return uint64(s)
	case f == asUint && code >= codeUint8 && code < codeUint8+4 && n>>(8*l.size) == 0,
		f == asFloat && code == codeFloat64:
		return n
	}
	d.fail()
	return 0
}

func (d *Decoder) string() string {
	if d.packed {
		return d.unpackString()
	}
	b := d.take(d.length(&stringCodes))
	if len(b) < 2 || len(b) > maxString {
		return string(b)
	}
	hash := maphash.Bytes(d.seed, b)
	slot := &d.strings[hash&uint64(len(d.strings)-1)]
	if slot.hash != hash || slot.text != string(b) {
		*slot = remembered{string(b), hash}
	}
	return slot.text
}

func (d *Decoder) list(l *layout, p unsafe.Pointer, depth int) {
	n, v := d.length(&listCodes), l.at(p)
	if n == 0 {
		v.Set(reflect.MakeSlice(l.typ, 0, 0))
		return
	}
	v.Grow(min(n, maxGuess))
	for i := 0; i < n && !d.failed; i++ {
		v.Grow(1)
		v.SetLen(i + 1)
		d.value(l.elem, unsafe.Add(v.UnsafePointer(), uintptr(i)*l.elem.size), depth)
	}
	v.SetCap(v.Len()) // so that an append to a copy of the value does not write to the same array
}

func (d *Decoder) entries(l *layout, p unsafe.Pointer, depth int) {
	n, v := d.length(&mapCodes), l.at(p)
	if v.Set(reflect.MakeMapWithSize(l.typ, min(n, maxGuess))); n == 0 {
		return
	}
	key, elem := reflect.New(l.typ.Key()).Elem(), reflect.New(l.typ.Elem())
	for i := 0; i < n && !d.failed; i++ {
		key.SetString(d.string())
		elem.Elem().SetZero()
		d.value(l.elem, elem.UnsafePointer(), depth)
		if v.SetMapIndex(key, elem.Elem()); v.Len() <= i { // the key came twice
			d.fail()
		}
	}
}

// fields decodes a struct whose fields come in their order. Unknown ones may lie between them.
func (d *Decoder) fields(l *layout, p unsafe.Pointer, depth int) {
	next := 0
	for n := d.length(&mapCodes); n > 0 && !d.failed; n-- {
		i := next
		for i < len(l.fields) && !d.skip(l.fields[i].key) {
			i++
		}
		if i == len(l.fields) {
			d.skipUnknownField(l, depth)
			continue
		}
		next = i + 1
		if f := &l.fields[i]; f.form == byLibrary || f.form == asStruct || !d.skip(f.zero) {
			d.field(f, p, depth)
		}
	}
}

// skipUnknownField consumes a name and its value. It fails if l has the field, or if the name is
// not printable ASCII.
func (d *Decoder) skipUnknownField(l *layout, depth int) {
	name := d.take(d.length(&stringCodes))
	if len(name) == 0 || slices.Min(name) <= ' ' || slices.Max(name) > '~' ||
		slices.ContainsFunc(l.fields, func(f field) bool { return f.name() == string(name) }) {
		d.fail()
	}
	d.skipValues(1, depth)
}

// skipValues consumes n values. Unlike Len, it fails at anything that go-msgpack might refuse.
func (d *Decoder) skipValues(n, depth int) {
	in := d.in // a write to d.in is slow during garbage collection
	for ; n > 0; n-- {
		if len(in) == 0 || depth > maxDepth {
			d.fail()
			return
		}
		h := &heads[in[0]]
		start := min(1+int(h.width), len(in))
		length := int(h.length) + int(number(in[1:start]))
		switch {
		case !h.valid, h.kind == &extCodes, in[0] >= codeFixExt1 && in[0] <= codeFixExt16,
			1+int(h.width)+length > len(in):
			d.fail()
			return
		case h.kind == &mapCodes:
			length *= 2
			fallthrough
		case h.kind == &listCodes:
			d.in = in[start:]
			d.skipValues(length, depth+1)
			in = d.in
		default:
			in = in[start+length:]
		}
	}
	d.in = in
}

// skip consumes the given bytes, if they come next.
func (d *Decoder) skip(encoded string) bool {
	if len(d.in) < len(encoded) || d.in[0] != encoded[0] || string(d.in[:len(encoded)]) != encoded {
		return false
	}
	d.in = d.in[len(encoded):]
	return true
}

func (d *Decoder) field(f *field, of unsafe.Pointer, depth int) {
	if f.shared {
		d.sharedValue(f.layout, f.of(of), depth)
	} else {
		d.value(f.layout, f.of(of), depth)
	}
}

// sharedValue sets the value at p to an earlier one with the same type and encoding, if there is one.
func (d *Decoder) sharedValue(l *layout, p unsafe.Pointer, depth int) {
	n, err := Len(d.in)
	if err != nil || n > maxShared || d.in[0] == codeNil {
		d.value(l, p, depth)
		return
	}
	encoded, v := d.in[:n], l.at(p)
	if known, ok := d.shared[string(encoded)]; ok && known.Type() == v.Type() {
		d.take(n)
		v.Set(known)
		return
	}
	if len(d.shared) == maxShared {
		clear(d.shared)
	}
	if d.value(l, p, depth); !d.failed {
		d.shared[string(encoded)] = reflect.ValueOf(v.Interface())
	}
}
