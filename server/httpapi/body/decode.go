package body

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"strings"
	"sync"

	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
)

// Decode reads a body that its schema has accepted.
func Decode[T any](r *httpapi.Request) (*T, error) {
	v := new(T)
	if err := Unmarshal(r.Body, v); err != nil {
		return nil, schema.ErrMalformed
	}
	return v, nil
}

// Unmarshal is json.Unmarshal, except that a key sets a field only if it is exactly the field's tag,
// or without a tag its name in lower case. That holds at any depth. Schemas check exact keys, so a key
// in another case would set the field to a value that was not validated. An UnmarshalJSON method that
// decodes a struct must call Unmarshal, too.
func Unmarshal(text []byte, into any) error {
	exact := bytes.Clone(text)
	if err := blankUnknown(json.NewDecoder(bytes.NewReader(text)), reflect.TypeOf(into), exact); err != nil {
		return cmp.Or(json.Unmarshal(text, new(any)), err) // for the same syntax errors as package json
	}
	return json.Unmarshal(exact, into)
}

// blankUnknown reads the next value of d, which is meant for the type t. In text, a copy of d's
// input, it overwrites with spaces the keys that name no field of their struct. A nil t skips the value.
func blankUnknown(d *json.Decoder, t reflect.Type, text []byte) error {
	if t = withFields(t); t == nil {
		return d.Decode(new(json.RawMessage))
	}
	open, err := d.Token()
	if _, nested := open.(json.Delim); !nested {
		return err
	}
	for d.More() {
		var member reflect.Type
		if t.Kind() != reflect.Struct {
			member = t.Elem()
		}
		if open == json.Delim('{') {
			from := d.InputOffset()
			key, err := d.Token()
			if err != nil {
				return err
			}
			if name, _ := key.(string); t.Kind() == reflect.Struct {
				member = fieldsOf(t)[name]
			}
			if member == nil {
				_, quoted, _ := bytes.Cut(text[from:d.InputOffset()-1], []byte(`"`))
				copy(quoted, bytes.Repeat([]byte(" "), len(quoted)))
			}
		}
		if err := blankUnknown(d, member, text); err != nil {
			return err
		}
	}
	_, err = d.Token()
	return err
}

// withFields returns t without its pointers if package json fills a struct in it, and otherwise nil.
func withFields(t reflect.Type) reflect.Type {
	if t == nil || reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]()) {
		return nil
	}
	switch t.Kind() {
	case reflect.Struct:
		return t
	case reflect.Pointer:
		return withFields(t.Elem())
	case reflect.Slice, reflect.Array, reflect.Map:
		if withFields(t.Elem()) != nil {
			return t
		}
	}
	return nil
}

var knownFields sync.Map // the results of fieldsOf

// fieldsOf returns the types of a struct's fields by their keys, with those of embedded structs.
func fieldsOf(t reflect.Type) map[string]reflect.Type {
	if known, ok := knownFields.Load(t); ok {
		return known.(map[string]reflect.Type)
	}
	fields, own := map[string]reflect.Type{}, map[string]reflect.Type{}
	for f := range t.Fields() {
		key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if inner := withFields(f.Type); f.Anonymous && key == "" && inner != nil && inner.Kind() == reflect.Struct {
			maps.Copy(fields, fieldsOf(inner))
		} else if f.IsExported() && key != "-" {
			own[cmp.Or(key, strings.ToLower(f.Name))] = f.Type
		}
	}
	maps.Copy(fields, own)
	knownFields.Store(t, fields)
	return fields
}
