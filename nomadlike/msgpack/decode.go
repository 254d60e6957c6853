package msgpack

import (
	"hash/maphash"
	"math"
	"reflect"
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

	packed  bool            // the input is from Pack
	buffer  []byte          // has that input
	spelled [maxString]byte // the last packed string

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

// value decodes into v, which is zero.
func (d *Decoder) value(l *layout, v reflect.Value, depth int) {
	switch {
	case len(d.in) == 0 || depth > maxDepth && !d.packed:
		d.fail()
	case d.in[0] == codeNil:
		d.take(1)
	case l.form == asString:
		v.SetString(d.string())
	case l.form >= asBool && l.form <= asFloat:
		d.scalar(l.form, v)
	case l.form == asBytes:
		v.SetBytes(append([]byte{}, d.take(d.length(&bytesCodes))...))
	case l.form == asPointer:
		v.Set(reflect.New(v.Type().Elem()))
		d.value(l.elem, v.Elem(), depth+1)
	case l.form == asList:
		d.list(l, v, depth+1)
	case l.form == asMap:
		d.entries(l, v, depth+1)
	case l.form == asStruct && d.packed:
		d.unpackFields(l, v, depth+1)
	case l.form == asStruct:
		d.fields(l, v, depth+1)
	default:
		if n, err := Len(d.in); err != nil || libraryDecode(d.take(n), v.Addr().Interface()) != nil {
			d.fail()
		}
	}
}

func (d *Decoder) scalar(f form, v reflect.Value) {
	code := d.take(1)[0]
	size := int(min(heads[code].length, 8))
	n := number(d.take(size))
	signed := int64(n) << (64 - 8*size) >> (64 - 8*size)
	switch {
	case f == asBool && (code == codeFalse || code == codeTrue):
		v.SetBool(code == codeTrue)
	case f == asInt && (code <= math.MaxInt8 || code >= codeMinus32):
		v.SetInt(int64(int8(code)))
	case f == asInt && code >= codeInt8 && code < codeInt8+4 && !v.OverflowInt(signed):
		v.SetInt(signed)
	case f == asUint && code <= math.MaxInt8:
		v.SetUint(uint64(code))
	case f == asUint && code >= codeUint8 && code < codeUint8+4 && !v.OverflowUint(n):
		v.SetUint(n)
	case f == asFloat && code == codeFloat64:
		v.SetFloat(math.Float64frombits(n))
	default:
		d.fail()
	}
}

func (d *Decoder) string() string {
	b := d.text()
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

func (d *Decoder) list(l *layout, v reflect.Value, depth int) {
	n := d.length(&listCodes)
	if n == 0 {
		v.Set(reflect.MakeSlice(v.Type(), 0, 0))
		return
	}
	v.Grow(min(n, maxGuess))
	for i := 0; i < n && !d.failed; i++ {
		v.Grow(1)
		v.SetLen(i + 1)
		d.value(l.elem, v.Index(i), depth)
	}
	v.SetCap(v.Len()) // so that an append to a copy of the value does not write to the same array
}

func (d *Decoder) entries(l *layout, v reflect.Value, depth int) {
	n := d.length(&mapCodes)
	if v.Set(reflect.MakeMapWithSize(v.Type(), min(n, maxGuess))); n == 0 {
		return
	}
	key, elem := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
	for i := 0; i < n && !d.failed; i++ {
		key.SetString(d.string())
		elem.SetZero()
		d.value(l.elem, elem, depth)
		if v.SetMapIndex(key, elem); v.Len() <= i { // the key came twice
			d.fail()
		}
	}
}

// fields decodes a struct whose fields are all known, and come in their order.
func (d *Decoder) fields(l *layout, v reflect.Value, depth int) {
	n := d.length(&mapCodes)
	for i := 0; i < len(l.fields) && n > 0; i++ {
		f := &l.fields[i]
		if !d.skip(f.key) {
			continue
		}
		if n--; f.form == byLibrary || f.form == asStruct || !d.skip(f.zero) {
			d.field(f, v, depth)
		}
	}
	if n > 0 {
		d.fail()
	}
}

// skip consumes the given bytes, if they come next.
func (d *Decoder) skip(encoded string) bool {
	if len(d.in) < len(encoded) || d.in[0] != encoded[0] || string(d.in[:len(encoded)]) != encoded {
		return false
	}
	d.in = d.in[len(encoded):]
	return true
}

func (d *Decoder) field(f *field, of reflect.Value, depth int) {
	if f.shared {
		d.sharedValue(f.layout, f.of(of), depth)
	} else {
		d.value(f.layout, f.of(of), depth)
	}
}

// sharedValue sets v to an earlier value with the same type and encoding, if there is one.
func (d *Decoder) sharedValue(l *layout, v reflect.Value, depth int) {
	n, err := Len(d.in)
	if err != nil || n > maxShared || d.in[0] == codeNil {
		d.value(l, v, depth)
		return
	}
	encoded := d.in[:n]
	if known, ok := d.shared[string(encoded)]; ok && known.Type() == v.Type() {
		d.take(n)
		v.Set(known)
		return
	}
	if len(d.shared) == maxShared {
		clear(d.shared)
	}
	if d.value(l, v, depth); !d.failed {
		d.shared[string(encoded)] = reflect.ValueOf(v.Interface())
	}
}
