package msgpack

import (
	"cmp"
	"math"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"unsafe"
)

type encoder struct {
	out []byte
	err error

	sparse bool // see EncodeSparse

	packed bool
	ids    []string // UUIDs written so far, which extRepeated can refer to
	large  int64    // last number from packLarge; 0 if the next one must be written in full
	alone  bool     // set in a shared field, which must be readable without the fields before it
}

func (e *encoder) any(v any) {
	switch r := reflect.ValueOf(v); {
	case v == nil, r.Kind() == reflect.Pointer && r.IsNil():
		e.out = append(e.out, codeNil)
	case r.Kind() == reflect.Pointer:
		e.value(layoutOf(r.Type().Elem()), r.UnsafePointer())
	default:
		copied := reflect.New(r.Type())
		copied.Elem().Set(r)
		e.value(layoutOf(r.Type()), copied.UnsafePointer())
	}
}

// value writes the value at p.
func (e *encoder) value(l *layout, p unsafe.Pointer) {
	if l.form >= asBytes && l.form <= asMap && *(*unsafe.Pointer)(p) == nil { // each begins with a pointer
		e.out = append(e.out, codeNil)
		return
	}
	switch l.form {
	case asBool:
		e.out = append(e.out, codeFalse+byte(l.bits(p)))
	case asInt:
		e.int(signed(l.bits(p), l.size))
	case asUint:
		e.uint(l.bits(p))
	case asFloat:
		e.number(codeFloat64, 8, l.bits(p))
	case asString:
		e.string(*(*string)(p))
	case asBytes:
		e.bytes(*(*[]byte)(p))
	case asPointer:
		e.value(l.elem, *(*unsafe.Pointer)(p))
	case asList:
		first, n := elements(p)
		e.length(&listCodes, n)
		for i := range uintptr(n) {
			e.value(l.elem, unsafe.Add(first, i*l.elem.size))
		}
	case asMap:
		e.entries(l, p)
	case asStruct:
		e.fields(l, p)
	case asAddress:
		e.address(l, p)
	case asRaw:
		e.raw(*(*Raw)(p))
	default:
		out, err := libraryEncode(l.at(p).Interface())
		e.out, e.err = append(e.out, out...), cmp.Or(e.err, err)
	}
}

func (e *encoder) raw(r Raw) {
	if e.out = append(e.out, r...); len(r) == 0 {
		e.out = append(e.out, codeNil)
	}
}

// address writes a netip.Addr or a netip.Prefix. Their methods cannot fail.
func (e *encoder) address(l *layout, p unsafe.Pointer) {
	b := make([]byte, 0, 32)
	if l.size == unsafe.Sizeof(netip.Addr{}) {
		b, _ = (*netip.Addr)(p).AppendBinary(b)
	} else {
		b, _ = (*netip.Prefix)(p).AppendBinary(b)
	}
	e.bytes(b)
}

func (e *encoder) bytes(b []byte) {
	e.length(&bytesCodes, len(b))
	e.out = append(e.out, b...)
}

// number writes a code and the last bytes of n.
func (e *encoder) number(code byte, bytes int, n uint64) {
	e.out = append(e.out, code)
	for i := bytes - 1; i >= 0; i-- {
		e.out = append(e.out, byte(n>>(8*i)))
	}
}

func (e *encoder) int(n int64) {
	if n >= -32 && n <= math.MaxInt8 {
		e.out = append(e.out, byte(n))
		return
	}
	step := 0
	for step < 3 && max(n, ^n)>>(8<<step-1) != 0 {
		step++
	}
	if e.packed && step == 3 {
		e.packLarge(n)
		return
	}
	e.number(codeInt8+byte(step), 1<<step, uint64(n))
}

func (e *encoder) uint(n uint64) {
	if n <= math.MaxInt8 {
		e.out = append(e.out, byte(n))
		return
	}
	step := 0
	for step < 3 && n>>(8<<step) != 0 {
		step++
	}
	e.number(codeUint8+byte(step), 1<<step, n)
}

func (e *encoder) length(c *container, n int) {
	switch {
	case n < c.fixed:
		e.out = append(e.out, c.short+byte(n))
	case n <= math.MaxUint8 && c.wide8 != 0:
		e.out = append(e.out, c.wide8, byte(n))
	case n <= math.MaxUint16:
		e.number(c.wide16, 2, uint64(n))
	default:
		e.number(c.wide16+1, 4, uint64(n))
	}
}

func (e *encoder) string(s string) {
	if e.packed && len(s) >= 32 && e.packString(s) {
		return
	}
	e.length(&stringCodes, len(s))
	e.out = append(e.out, s...)
}

var textsType = reflect.TypeFor[map[string]string]()

func (e *encoder) entries(l *layout, p unsafe.Pointer) {
	if l.typ == textsType {
		e.texts(*(*map[string]string)(p))
		return
	}
	// The values are written in full, because go-msgpack fills a missing field from the previous value.
	defer func(sparse bool) { e.sparse = sparse }(e.sparse)
	e.sparse = false
	v, elem := l.at(p), reflect.New(l.typ.Elem())
	e.length(&mapCodes, v.Len())
	keys := v.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
	for _, k := range keys {
		e.string(k.String())
		elem.Elem().Set(v.MapIndex(k))
		e.value(l.elem, elem.UnsafePointer())
	}
}

// texts writes the most common type of map without allocations.
func (e *encoder) texts(m map[string]string) {
	e.length(&mapCodes, len(m))
	keys := make([]string, 0, 32)
	// order-free: the keys are sorted below
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	for _, k := range keys {
		e.string(k)
		e.string(m[k])
	}
}

func (e *encoder) fields(l *layout, p unsafe.Pointer) {
	if e.packed {
		e.packFields(l, p)
		return
	}
	head := e.beginMap(len(l.fields))
	for i := range l.fields {
		f := &l.fields[i]
		value := f.of(p)
		if e.sparse && f.blank(value) || f.omitEmpty && f.empty(value) {
			continue
		}
		e.out = append(e.out, f.key...)
		e.value(f.layout, value)
		head.entries++
	}
	e.endMap(head)
}

// mapHead is the place for the length of a map, which comes first and is known last.
type mapHead struct{ start, end, entries int }

// beginMap leaves room for the length of a map with up to n entries.
func (e *encoder) beginMap(n int) mapHead {
	start := len(e.out)
	e.length(&mapCodes, n)
	return mapHead{start: start, end: len(e.out)}
}

func (e *encoder) endMap(h mapHead) {
	body := e.out[h.end:]
	e.out = e.out[:h.start]
	if e.length(&mapCodes, h.entries); len(e.out) == h.end {
		e.out = e.out[:h.end+len(body)]
	} else {
		e.out = append(e.out, body...)
	}
}

var zeros [2048]byte

// blank reports whether all bytes of the value at p are zero. It is false for very large types.
func (l *layout) blank(p unsafe.Pointer) bool {
	return l.size <= uintptr(len(zeros)) && unsafe.String((*byte)(p), l.size) == string(zeros[:l.size])
}

// empty reports whether omitempty leaves a value out. For go-msgpack, a struct that cannot be compared is
// never empty.
func (f *field) empty(p unsafe.Pointer) bool {
	switch f.form {
	case asBool, asInt, asUint:
		return f.bits(p) == 0
	case asString:
		return *(*string)(p) == ""
	case asBytes, asList:
		_, n := elements(p)
		return n == 0
	case asPointer:
		return *(*unsafe.Pointer)(p) == nil
	}
	v := f.at(p)
	switch v.Kind() {
	case reflect.String, reflect.Slice, reflect.Map, reflect.Array:
		return v.Len() == 0
	case reflect.Struct:
		if f.hasIsZero {
			if z, ok := v.Addr().Interface().(interface{ IsZero() bool }); ok {
				return z.IsZero()
			}
		}
		return v.Type().Comparable() && v.IsZero()
	}
	return v.IsZero()
}
