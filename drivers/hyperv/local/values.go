package local

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// cimType is the type of a property.
type cimType int32

const (
	cimSint16 cimType = 2
	cimSint32 cimType = 3
	cimSint8  cimType = 16
	cimUint8  cimType = 17
	cimUint16 cimType = 18
	cimUint32 cimType = 19
	cimSint64 cimType = 20
	cimUint64 cimType = 21
	cimChar16 cimType = 103
	cimArray  cimType = 0x2000 // a flag
)

var (
	unsignedBits = map[cimType]int{cimUint8: 8, cimUint16: 16, cimChar16: 16, cimUint32: 32, cimUint64: 64}
	signedBits   = map[cimType]int{cimSint8: 8, cimSint16: 16, cimSint32: 32, cimSint64: 64}
)

// fromCOM converts the content of a VARIANT to a value of wmi.Values. Only the property's type
// tells what a number means: COM has 64 bits as text, and a large uint32 as a negative int32.
func fromCOM(t cimType, value any) (any, error) {
	t &^= cimArray
	if list, ok := value.([]any); ok {
		out := make([]any, len(list))
		for i := range list {
			var err error
			if out[i], err = fromCOM(t, list[i]); err != nil {
				return nil, err
			}
		}
		return out, nil
	}
	v, unsigned := reflect.ValueOf(value), unsignedBits[t]
	switch {
	case value == nil || unsigned+signedBits[t] == 0:
		return value, nil
	case v.Kind() == reflect.String && unsigned > 0:
		return strconv.ParseUint(v.String(), 10, 64)
	case v.Kind() == reflect.String:
		return strconv.ParseInt(v.String(), 10, 64)
	case !v.CanInt() && !v.CanUint():
		return nil, fmt.Errorf("got %T for a number", value)
	}
	n := v.Convert(reflect.TypeFor[int64]()).Int()
	if unsigned > 0 {
		return uint64(n) << (64 - unsigned) >> (64 - unsigned), nil
	}
	return n << (64 - signedBits[t]) >> (64 - signedBits[t]), nil
}

// The types of VARIANT in which WMI takes arguments.
const (
	vtInt32  = 3
	vtString = 8
	vtBool   = 11
	vtUint8  = 17
)

var variantTypes = map[reflect.Kind]uint16{
	reflect.Bool: vtBool, reflect.Uint8: vtUint8, reflect.String: vtString, reflect.Uint64: vtString,
	reflect.Uint16: vtInt32, reflect.Uint32: vtInt32, reflect.Int32: vtInt32,
}

// argument is the content of a VARIANT to send. Each item is a string, or an int64 with its bits.
type argument struct {
	vt    uint16
	array bool
	items []any
}

// toCOM converts a value of wmi.Values that is not nil. Its error does not show the value.
func toCOM(value any) (argument, error) {
	v := reflect.ValueOf(value)
	arg := argument{vt: variantTypes[v.Kind()]}
	if v.Kind() == reflect.Slice {
		arg = argument{vt: variantTypes[v.Type().Elem().Kind()], array: true}
	}
	switch {
	case arg.vt == 0:
		return argument{}, fmt.Errorf("%T has no CIM type", value)
	case !arg.array:
		arg.items = []any{item(v)}
	default:
		for i := range v.Len() {
			arg.items = append(arg.items, item(v.Index(i)))
		}
	}
	return arg, nil
}

func item(v reflect.Value) any {
	switch v.Kind() {
	case reflect.String:
		return v.String()
	case reflect.Uint64:
		return strconv.FormatUint(v.Uint(), 10)
	case reflect.Int32:
		return v.Int()
	case reflect.Bool:
		if v.Bool() {
			return int64(0xFFFF)
		}
		return int64(0)
	}
	return int64(v.Uint())
}

// returnCode removes ReturnValue from the out parameters of a method, and returns it or 0.
func returnCode(out wmi.Values) uint32 {
	defer delete(out, "ReturnValue")
	switch code := out["ReturnValue"].(type) {
	case uint64:
		return uint32(code)
	case int64:
		return uint32(code)
	}
	return 0
}

// relative returns a path without host and namespace, and the name of its class.
func relative(path wmi.Path) (object, class string) {
	_, object, _ = strings.Cut(string(path), ":")
	if end := strings.IndexAny(object, ".="); end >= 0 {
		return object, object[:end]
	}
	return object, object
}

// associators returns the query for wmi.Service.Associated.
func associators(path wmi.Path, association, class string) string {
	object, _ := relative(path)
	var where string
	if association != "" {
		where += " AssocClass = " + association
	}
	if class != "" {
		where += " ResultClass = " + class
	}
	if where != "" {
		where = " WHERE" + where
	}
	return "ASSOCIATORS OF {" + object + "}" + where
}

// withoutArguments removes the text arguments of a method from a provider's description of a
// failure, because some are secrets.
func withoutArguments(text string, args wmi.Values) string {
	var pairs [][]string
	for name, value := range args {
		arg, _ := toCOM(value)
		for _, item := range arg.items {
			if s, ok := item.(string); ok && s != "" {
				pairs = append(pairs, []string{s, "<" + name + ">"})
			}
		}
	}
	// The longest comes first, because a secret can contain another argument, such as the user's name.
	slices.SortFunc(pairs, func(a, b []string) int { return len(b[0]) - len(a[0]) })
	return strings.NewReplacer(slices.Concat(pairs...)...).Replace(text)
}
