package msgpack

import (
	"reflect"
	"slices"
)

// Shape says how a program packs a type, so that other programs can read such values. It has the type
// itself, and then the types of its parts. It can be encoded.
type Shape []shapePart

type shapePart struct {
	Form   form         `codec:"f"`
	Zero   []byte       `codec:"z"`
	Elem   int          `codec:"e"` // position in the Shape
	Fields []shapeField `codec:"s"`
}

type shapeField struct {
	Key       []byte `codec:"k"`
	Type      int    `codec:"t"` // position in the Shape
	OmitEmpty bool   `codec:"o"`
}

// ShapeOf returns the shape of a type in this program.
func ShapeOf(t reflect.Type) (s Shape) {
	all := []*layout{layoutOf(t)}
	position := func(l *layout) int {
		if !slices.Contains(all, l) {
			all = append(all, l)
		}
		return slices.Index(all, l)
	}
	for i := 0; i < len(all); i++ {
		l := all[i]
		part := shapePart{Form: l.form, Zero: []byte(l.zero)}
		if l.elem != nil {
			part.Elem = position(l.elem)
		}
		for _, f := range l.fields {
			part.Fields = append(part.Fields, shapeField{[]byte(f.key), position(f.layout), f.omitEmpty})
		}
		s = append(s, part)
	}
	return s
}

// Expander returns AppendPacked of the program that has the shape. The function may be called concurrently.
func (s Shape) Expander() func(b []byte, packed string) []byte {
	all := make([]layout, len(s))
	for i, part := range s {
		all[i] = layout{form: part.Form, zero: string(part.Zero), elem: &all[part.Elem]}
		for _, f := range part.Fields {
			all[i].fields = append(all[i].fields, field{layout: &all[f.Type], key: string(f.Key),
				omitEmpty: f.OmitEmpty})
		}
	}
	return all[0].appendPacked
}
