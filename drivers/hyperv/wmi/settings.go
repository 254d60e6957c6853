package wmi

import (
	"encoding/xml"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Settings is an instance of a class that is passed to a method. It has only the properties to set.
type Settings struct {
	Class  string
	Values Values
}

var unsignedTypes = map[int]reflect.Type{
	8: reflect.TypeFor[uint8](), 16: reflect.TypeFor[uint16](), 32: reflect.TypeFor[uint32](),
}

// Settings returns the whole object in the form that a method takes, without nulls and empty lists. It
// is for classes that have only text, booleans and unsigned numbers.
func (o Object) Settings() Settings {
	s := Settings{Class: o.Class, Values: Values{}}
	for name, value := range o.Values {
		list, isList := value.([]any)
		switch {
		case len(list) > 0:
			typed := reflect.Zero(reflect.SliceOf(narrow(list[0], o.Bits[name]).Type()))
			for _, item := range list {
				typed = reflect.Append(typed, narrow(item, o.Bits[name]))
			}
			s.Values[name] = typed.Interface()
		case value != nil && !isList:
			s.Values[name] = narrow(value, o.Bits[name]).Interface()
		}
	}
	return s
}

// narrow gives an unsigned number the Go type of its width, and leaves other values as they are.
func narrow(value any, bits int) reflect.Value {
	if to, ok := unsignedTypes[bits]; ok {
		return reflect.ValueOf(value).Convert(to)
	}
	return reflect.ValueOf(value)
}

var cimTypes = map[reflect.Kind]string{
	reflect.Bool: "boolean", reflect.String: "string", reflect.Int32: "sint32",
	reflect.Uint8: "uint8", reflect.Uint16: "uint16", reflect.Uint32: "uint32", reflect.Uint64: "uint64",
}

type xmlInstance struct {
	XMLName    xml.Name `xml:"INSTANCE"`
	Class      string   `xml:"CLASSNAME,attr"`
	Properties []xmlProperty
}

type xmlProperty struct {
	XMLName xml.Name
	Name    string    `xml:"NAME,attr"`
	Type    string    `xml:"TYPE,attr"`
	Value   *string   `xml:"VALUE"`
	Array   *xmlArray `xml:"VALUE.ARRAY"`
}

type xmlArray struct {
	Values []string `xml:"VALUE"`
}

// Text returns the settings as CIM-XML. It fails for a value whose Go type has no CIM type.
func (s Settings) Text() (string, error) {
	instance := xmlInstance{Class: s.Class}
	for _, name := range slices.Sorted(maps.Keys(s.Values)) {
		v := reflect.ValueOf(s.Values[name])
		p := xmlProperty{XMLName: xml.Name{Local: "PROPERTY"}, Name: name, Type: cimTypes[v.Kind()]}
		if v.Kind() == reflect.Slice {
			p.XMLName.Local, p.Type, p.Array = "PROPERTY.ARRAY", cimTypes[v.Type().Elem().Kind()], &xmlArray{}
			for i := range v.Len() {
				p.Array.Values = append(p.Array.Values, valueText(v.Index(i)))
			}
		} else {
			p.Value = new(valueText(v))
		}
		if p.Type == "" {
			return "", fmt.Errorf("%s.%s: %T has no CIM type", s.Class, name, s.Values[name])
		}
		instance.Properties = append(instance.Properties, p)
	}
	text, err := xml.Marshal(instance)
	return string(text), err
}

func valueText(v reflect.Value) string {
	if v.Kind() == reflect.Bool {
		return strings.ToUpper(fmt.Sprint(v))
	}
	return fmt.Sprint(v)
}

// Flatten returns arguments in which Settings are replaced by their text, as WMI takes them.
func (v Values) Flatten() (Values, error) {
	flat := maps.Clone(v)
	for name, arg := range v {
		var err error
		switch arg := arg.(type) {
		case Settings:
			flat[name], err = arg.Text()
		case []Settings:
			texts := make([]string, len(arg))
			for i := 0; i < len(arg) && err == nil; i++ {
				texts[i], err = arg[i].Text()
			}
			flat[name] = texts
		}
		if err != nil {
			return nil, err
		}
	}
	return flat, nil
}

// ParseSettings reads CIM-XML that Hyper-V returns as text. Every value is a string or a []string.
func ParseSettings(text string) (Settings, error) {
	var instance struct {
		Class      string        `xml:"CLASSNAME,attr"`
		Properties []xmlProperty `xml:",any"`
	}
	if err := xml.Unmarshal([]byte(text), &instance); err != nil {
		return Settings{}, fmt.Errorf("read CIM-XML: %w", err)
	}
	s := Settings{Class: instance.Class, Values: Values{}}
	for _, p := range instance.Properties {
		if p.Array != nil {
			s.Values[p.Name] = p.Array.Values
		} else if p.Value != nil {
			s.Values[p.Name] = *p.Value
		}
	}
	return s, nil
}
