package wmi

import (
	"fmt"
	"reflect"
	"strconv"
	"time"
)

// Decode fills a struct from an object. Each field is the property of its name; one with the tag
// wmi:"path" is the object's path, one of type Object is o, and an embedded struct is filled in the
// same way. Null is the zero value. A property that the object lacks or that has another type is an
// error, so that a misspelt name does not read as null.
func Decode[T any](o Object) (T, error) {
	var out T
	return out, decodeStruct(o, reflect.ValueOf(&out).Elem())
}

func decodeStruct(o Object, out reflect.Value) error {
	for field, to := range out.Fields() {
		value, found := o.Values[field.Name]
		switch {
		case field.Tag.Get("wmi") == "path":
			to.SetString(string(o.Path))
		case field.Type == reflect.TypeFor[Object]():
			to.Set(reflect.ValueOf(o))
		case field.Anonymous:
			if err := decodeStruct(o, to); err != nil {
				return err
			}
		case !found:
			return fmt.Errorf("%s has no property %s", o.Class, field.Name)
		case !assign(to, value):
			return fmt.Errorf("%s.%s: cannot read %T as %s", o.Class, field.Name, value, field.Type)
		}
	}
	return nil
}

// assign stores a value of a Service, and reports whether it fits.
func assign(to reflect.Value, value any) bool {
	switch v := value.(type) {
	case nil:
		return true
	case []any:
		if to.Kind() != reflect.Slice {
			return false
		}
		to.Set(reflect.MakeSlice(to.Type(), len(v), len(v)))
		for i := range v {
			if !assign(to.Index(i), v[i]) {
				return false
			}
		}
		return true
	case Object:
		return to.Kind() == reflect.Struct && decodeStruct(v, to) == nil
	case uint64:
		if !to.CanUint() || to.OverflowUint(v) {
			return false
		}
		to.SetUint(v)
		return true
	case string:
		if t, ok := to.Addr().Interface().(*time.Time); ok {
			*t, ok = parseTime(v)
			return ok
		}
	}
	from := reflect.ValueOf(value)
	if from.Kind() != to.Kind() {
		return false
	}
	to.Set(from.Convert(to.Type()))
	return true
}

// TimeLayout is a CIM datetime without its last four characters, which are the signed offset from
// UTC in minutes.
const TimeLayout = "20060102150405.000000"

func parseTime(text string) (time.Time, bool) {
	if len(text) != len(TimeLayout)+4 {
		return time.Time{}, false
	}
	t, err := time.Parse(TimeLayout, text[:len(TimeLayout)])
	minutes, offsetErr := strconv.Atoi(text[len(TimeLayout):])
	return t.Add(-time.Duration(minutes) * time.Minute), err == nil && offsetErr == nil
}
