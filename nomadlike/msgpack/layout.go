package msgpack

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// form is the way in which a type is encoded.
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
)

// layout has what encoding and decoding need to know of a type.
type layout struct {
	form   form
	elem   *layout // of a pointer, a list or a map
	fields []field // of a struct, by their names

	zero, packedZero string // the zero value in both forms
}

// field is a field of a struct, or of one that it embeds.
type field struct {
	*layout
	name      string
	key       string // the encoded name
	path      []int
	omitEmpty bool
	// shared is set by the tag `shared:"true"`. Decoded values with the same encoding may then be the
	// same map, slice or pointer, so its content must be treated as read-only.
	shared    bool
	hasIsZero bool // the type is a struct with a method IsZero
}

func (f *field) of(v reflect.Value) reflect.Value {
	for _, i := range f.path {
		v = v.Field(i)
	}
	return v
}

var layouts sync.Map // by reflect.Type

func layoutOf(t reflect.Type) *layout {
	l, ok := layouts.Load(t)
	if !ok {
		all := map[reflect.Type]*layout{}
		l = describe(t, all)
		// order-free: addZero does the structs in a struct first
		for part, partLayout := range all {
			partLayout.addZero(part)
		}
		layouts.Store(t, l)
	}
	return l.(*layout)
}

// addZero encodes the zero value of a type. An error would come again with any other value.
func (l *layout) addZero(t reflect.Type) {
	if l.zero != "" {
		return
	}
	for _, f := range l.fields {
		f.addZero(t.FieldByIndex(f.path).Type)
	}
	full, packed := encoder{}, encoder{packed: true}
	full.value(l, reflect.Zero(t))
	packed.value(l, reflect.Zero(t))
	l.zero, l.packedZero = string(full.out), string(packed.out)
}

// describe returns the layout of a type. begun has those of the types that contain it.
func describe(t reflect.Type, begun map[reflect.Type]*layout) *layout {
	if l := begun[t]; l != nil {
		return l
	}
	l := &layout{form: formOf(t)}
	begun[t] = l
	switch l.form {
	case asPointer, asList, asMap:
		l.elem = describe(t.Elem(), begun)
	case asStruct:
		var ok bool
		if l.fields, ok = fieldsOf(t, nil, begun); !ok {
			l.form = byLibrary
		}
	}
	return l
}

func formOf(t reflect.Type) form {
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

// fieldsOf returns the fields of a struct that lies at path. It returns false for a struct that needs
// the rarer rules of go-msgpack.
func fieldsOf(t reflect.Type, path []int, begun map[reflect.Type]*layout) (all []field, ok bool) {
	for f := range t.Fields() {
		tag, at := cmp.Or(f.Tag.Get("codec"), f.Tag.Get("json")), slices.Concat(path, f.Index)
		words := strings.Split(tag, ",")
		switch {
		case f.Name == "_struct", f.Type.Kind() == reflect.Func, f.Anonymous && f.Type.Kind() != reflect.Struct:
			return nil, false
		case tag == "-":
		case f.Anonymous && words[0] == "":
			inner, ok := fieldsOf(f.Type, at, begun)
			if all = append(all, inner...); !ok {
				return nil, false
			}
		case f.IsExported():
			var key encoder
			name := cmp.Or(words[0], f.Name)
			key.string(name)
			all = append(all, field{layout: describe(f.Type, begun), name: name, key: string(key.out), path: at,
				omitEmpty: slices.Contains(words[1:], "omitempty"), shared: f.Tag.Get("shared") == "true",
				hasIsZero: f.Type.Kind() == reflect.Struct && hasMethod(f.Type, "IsZero")})
		}
	}
	slices.SortFunc(all, func(a, b field) int { return strings.Compare(a.name, b.name) })
	unique := slices.CompactFunc(slices.Clone(all), func(a, b field) bool { return a.name == b.name })
	return all, len(unique) == len(all) && len(all) <= maxFields
}
