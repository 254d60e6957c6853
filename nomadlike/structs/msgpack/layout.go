package msgpack

import (
	"cmp"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unsafe"
)

// form is the way in which a type is encoded. A Shape stores the numbers, so they must not change.
type form uint8

const (
	byLibrary form = iota
	asBool
	asInt
	asUint
	asFloat
	asString
	asBytes
	asPointer
	asList
	asMap
	asStruct
	asAddress // netip.Addr and netip.Prefix
	asRaw
)

// layout has what encoding and decoding need to know of a type. They reach values through unsafe
// pointers, because package reflect would read several records of the runtime for each field. On a busy
// server those are seldom in the processor's cache.
type layout struct {
	form   form
	size   uintptr
	elem   *layout // of a pointer, a list or a map
	fields []field // of a struct, by their names
	typ    reflect.Type

	zero, packedZero string // the zero value in both forms
}

// at returns the value that p points to.
func (l *layout) at(p unsafe.Pointer) reflect.Value { return reflect.NewAt(l.typ, p).Elem() }

// field is a field of a struct, or of one that it embeds.
type field struct {
	*layout
	key       string // the encoded name
	offset    uint32
	omitEmpty bool
	// shared is set by the tag `shared:"true"`. Decoded values with the same encoding may then be the
	// same map, slice or pointer, so its content must be treated as read-only.
	shared    bool
	hasIsZero bool // the type is a struct with a method IsZero
}

func (f *field) name() string { return f.key[1+heads[f.key[0]].width:] }

// of returns the address of the field in the struct at p.
func (f *field) of(p unsafe.Pointer) unsafe.Pointer { return unsafe.Add(p, f.offset) }

// elements returns the address of the first element of the slice at p, or nil, and its length.
func elements(p unsafe.Pointer) (unsafe.Pointer, int) {
	s := *(*[]struct{})(p)
	return unsafe.Pointer(unsafe.SliceData(s)), len(s)
}

// bits returns the boolean or number at p as an unsigned number.
func (l *layout) bits(p unsafe.Pointer) uint64 {
	switch l.size {
	case 1:
		return uint64(*(*uint8)(p))
	case 2:
		return uint64(*(*uint16)(p))
	case 4:
		return uint64(*(*uint32)(p))
	}
	return *(*uint64)(p)
}

// setBits stores the low bits of n in the boolean or number at p.
func (l *layout) setBits(p unsafe.Pointer, n uint64) {
	switch l.size {
	case 1:
		*(*uint8)(p) = uint8(n)
	case 2:
		*(*uint16)(p) = uint16(n)
	case 4:
		*(*uint32)(p) = uint32(n)
	default:
		*(*uint64)(p) = n
	}
}

// signed returns the value of a signed number that has the last bytes of n.
func signed(n uint64, bytes uintptr) int64 { return int64(n) << (64 - 8*bytes) >> (64 - 8*bytes) }

// scalars has one layout for all types of a kind, which saves room in the processor's cache.
var scalars = map[reflect.Kind]*layout{}

func init() {
	for _, v := range []any{false, "", 0, int32(0), int64(0), uint8(0), uint32(0), uint64(0)} {
		scalars[reflect.TypeOf(v).Kind()] = layoutOf(reflect.TypeOf(v))
	}
}

var layouts sync.Map // by reflect.Type

func layoutOf(t reflect.Type) *layout {
	l, ok := layouts.Load(t)
	if !ok {
		all := map[reflect.Type]*layout{}
		l = describe(t, all)
		// order-free: addZero does the structs in a struct first
		for _, part := range all {
			part.addZero()
		}
		layouts.Store(t, l)
	}
	return l.(*layout)
}

// addZero encodes the zero value of a type. An error would come again with any other value.
func (l *layout) addZero() {
	if l.zero != "" {
		return
	}
	for _, f := range l.fields {
		f.addZero()
	}
	full, packed, zero := encoder{}, encoder{packed: true}, reflect.New(l.typ).UnsafePointer()
	full.value(l, zero)
	packed.value(l, zero)
	l.zero, l.packedZero = string(full.out), string(packed.out)
}

// describe returns the layout of a type. begun has those of the types that contain it.
func describe(t reflect.Type, begun map[reflect.Type]*layout) *layout {
	if l := begun[t]; l != nil {
		return l
	}
	l := &layout{form: formOf(t), size: t.Size(), typ: t}
	if common := scalars[t.Kind()]; common != nil && common.form == l.form {
		return common
	}
	begun[t] = l
	switch l.form {
	case asPointer, asList, asMap:
		l.elem = describe(t.Elem(), begun)
	case asStruct:
		var ok bool
		if l.fields, ok = fieldsOf(t, 0, begun); !ok {
			l.form = byLibrary
		}
	}
	return l
}

func formOf(t reflect.Type) form {
	if t == reflect.TypeFor[netip.Addr]() || t == reflect.TypeFor[netip.Prefix]() {
		return asAddress
	}
	if t == reflect.TypeFor[Raw]() {
		return asRaw
	}
	for _, custom := range []string{"MarshalBinary", "CodecEncodeSelf", "CodecMissingFields", "MapBySlice"} {
		if hasMethod(t, custom) {
			return byLibrary
		}
	}
	switch k := t.Kind(); {
	case k == reflect.Bool:
		return asBool
	case k >= reflect.Int && k <= reflect.Int64:
		return asInt
	case k >= reflect.Uint && k <= reflect.Uint64:
		return asUint
	case k == reflect.Float64:
		return asFloat
	case k == reflect.String:
		return asString
	case k == reflect.Slice && t.Elem() == reflect.TypeFor[byte]():
		return asBytes
	case k == reflect.Slice:
		return asList
	case k == reflect.Pointer:
		return asPointer
	case k == reflect.Map && formOf(t.Key()) == asString:
		return asMap
	case k == reflect.Struct:
		return asStruct
	}
	return byLibrary
}

func hasMethod(t reflect.Type, name string) bool {
	_, ok := reflect.PointerTo(t).MethodByName(name)
	return ok
}

// fieldsOf returns the fields of a struct that lies at an offset. It returns false for a struct that
// needs the rarer rules of go-msgpack.
func fieldsOf(t reflect.Type, offset uintptr, begun map[reflect.Type]*layout) (all []field, ok bool) {
	var embedded []field
	for f := range t.Fields() {
		tag, at := cmp.Or(f.Tag.Get("codec"), f.Tag.Get("json")), offset+f.Offset
		words := strings.Split(tag, ",")
		switch {
		case f.Name == "_struct", f.Type.Kind() == reflect.Func, f.Anonymous && f.Type.Kind() != reflect.Struct:
			return nil, false
		case tag == "-":
		case f.Anonymous && words[0] == "":
			inner, ok := fieldsOf(f.Type, at, begun)
			if embedded = append(embedded, inner...); !ok {
				return nil, false
			}
		case f.IsExported():
			var key encoder
			key.string(cmp.Or(words[0], f.Name))
			all = append(all, field{layout: describe(f.Type, begun), key: string(key.out), offset: uint32(at),
				omitEmpty: slices.Contains(words[1:], "omitempty"), shared: f.Tag.Get("shared") == "true",
				hasIsZero: f.Type.Kind() == reflect.Struct && hasMethod(f.Type, "IsZero")})
		}
	}
	all = append(all, slices.DeleteFunc(embedded, func(e field) bool { // own fields hide them
		return slices.ContainsFunc(all, func(own field) bool { return own.key == e.key })
	})...)
	slices.SortFunc(all, func(a, b field) int { return strings.Compare(a.name(), b.name()) })
	unique := slices.CompactFunc(slices.Clone(all), func(a, b field) bool { return a.key == b.key })
	return all, len(unique) == len(all) && len(all) <= maxFields
}
