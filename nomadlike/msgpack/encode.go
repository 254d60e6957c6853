package msgpack

import (
	"cmp"
	"math"
	"reflect"
	"slices"
	"strings"
)

type encoder struct {
	out    []byte
	err    error
	packed bool
}

func (e *encoder) any(v any) {
	if v == nil {
		e.out = append(e.out, codeNil)
		return
	}
	e.value(layoutOf(reflect.TypeOf(v)), reflect.ValueOf(v))
}

func (e *encoder) value(l *layout, v reflect.Value) {
	if l.form >= asBytes && l.form <= asMap && v.IsNil() {
		e.out = append(e.out, codeNil)
		return
	}
	switch l.form {
	case asBool:
		if e.out = append(e.out, codeFalse); v.Bool() {
			e.out[len(e.out)-1] = codeTrue
		}
	case asInt:
		e.int(v.Int())
	case asUint:
		e.uint(v.Uint())
	case asFloat:
		e.number(codeFloat64, 8, math.Float64bits(v.Float()))
	case asString:
		e.string(v.String())
	case asBytes:
		e.length(&bytesCodes, v.Len())
		e.out = append(e.out, v.Bytes()...)
	case asPointer:
		e.value(l.elem, v.Elem())
	case asList:
		e.length(&listCodes, v.Len())
		for i := range v.Len() {
			e.value(l.elem, v.Index(i))
		}
	case asMap:
		e.entries(l, v)
	case asStruct:
		e.fields(l, v)
	default:
		out, err := libraryEncode(v.Interface())
		e.out, e.err = append(e.out, out...), cmp.Or(e.err, err)
	}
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

func (e *encoder) entries(l *layout, v reflect.Value) {
	if e.length(&mapCodes, v.Len()); v.Len() == 0 {
		return
	}
	if texts, ok := v.Interface().(map[string]string); ok {
		e.texts(texts)
		return
	}
	keys := v.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
	for _, k := range keys {
		e.string(k.String())
		e.value(l.elem, v.MapIndex(k))
	}
}

// texts writes the entries of the most common type of map without allocations.
func (e *encoder) texts(m map[string]string) {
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

func (e *encoder) fields(l *layout, v reflect.Value) {
	if e.packed {
		e.packFields(l, v)
		return
	}
	head := e.beginMap(len(l.fields))
	for i := range l.fields {
		f := &l.fields[i]
		if value := f.of(v); !f.omitEmpty || !f.empty(value) {
			e.out = append(e.out, f.key...)
			e.value(f.layout, value)
			head.entries++
		}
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

// empty reports whether omitempty leaves a value out. For go-msgpack, a struct that cannot be compared is
// never empty.
func (f *field) empty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.String, reflect.Slice, reflect.Map, reflect.Array:
		return v.Len() == 0
	case reflect.Struct:
		if f.hasIsZero && v.CanAddr() {
			v = v.Addr()
		}
		if f.hasIsZero {
			if z, ok := v.Interface().(interface{ IsZero() bool }); ok {
				return z.IsZero()
			}
		}
		return v.Type().Comparable() && v.IsZero()
	}
	return v.IsZero()
}
