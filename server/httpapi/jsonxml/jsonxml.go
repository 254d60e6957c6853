// Package jsonxml converts between JSON objects and XML, without knowledge of their fields.
//
// A field is an element with its name, or with the attribute json:key if XML does not allow the name. The
// attribute json:type has the JSON type of the value. Without it, an element with children or other attributes is
// an object, and any other is a string. The root is the object's only field, or else <document>, which has
// all fields.
package jsonxml

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

const (
	// Namespace is that of the attributes json:type and json:key.
	Namespace = "urn:kilonova:json"
	// MaxDepth limits how deeply ToJSON lets elements nest.
	MaxDepth = 32

	document = "document"
	space    = " \t\r\n"
)

var (
	elementName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]*$`)
	number      = regexp.MustCompile(`^-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?$`)
)

// FromJSON converts a JSON object. Characters that XML cannot hold become U+FFFD.
func FromJSON(text []byte) ([]byte, error) {
	var object map[string]any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&object); err != nil {
		return nil, err
	}
	key, value := document, any(object)
	if _, clash := object[document]; len(object) == 1 && !clash {
		key = slices.Collect(maps.Keys(object))[0]
		value = object[key]
	}
	out := bytes.NewBufferString(xml.Header)
	write(out, key, value, true)
	return out.Bytes(), nil
}

func write(out *bytes.Buffer, key string, value any, root bool) {
	name := key
	if elementName.MatchString(key) {
		out.WriteString("<" + name)
	} else {
		name = "entry"
		out.WriteString(`<entry json:key="`)
		_ = xml.EscapeText(out, []byte(key)) // a bytes.Buffer does not fail
		out.WriteByte('"')
	}
	if root {
		out.WriteString(` xmlns:json="` + Namespace + `"`)
	}
	begin := func(kind string, needed bool) {
		if needed {
			out.WriteString(` json:type="` + kind + `"`)
		}
		out.WriteByte('>')
	}
	switch v := value.(type) {
	case map[string]any:
		begin("object", len(v) == 0)
		for _, key := range slices.Sorted(maps.Keys(v)) {
			write(out, key, v[key], false)
		}
	case []any:
		begin("array", true)
		for _, item := range v {
			write(out, "item", item, false)
		}
	case string:
		begin("string", root)
		_ = xml.EscapeText(out, []byte(v))
	case json.Number:
		begin("number", true)
		out.WriteString(v.String())
	case bool:
		begin("boolean", true)
		fmt.Fprint(out, v)
	default:
		begin("null", true)
	}
	out.WriteString("</" + name + ">")
}

// element is a parsed element. Its ordinary attributes are among its children.
type element struct {
	key, kind string
	text      []byte
	children  []*element
}

// ToJSON converts an XML document in UTF-8, whose size the caller must limit. It refuses DTDs, and with them all
// entities but the five of XML. An empty root is null, as actions without arguments want it.
func ToJSON(text []byte) ([]byte, error) {
	root, err := parse(bytes.TrimPrefix(text, []byte("\ufeff")))
	if err != nil {
		return nil, err
	}
	if root.key == document {
		root.kind = "object"
	} else {
		if root.kind == "" && root.children == nil && len(bytes.Trim(root.text, space)) == 0 {
			root.kind = "null"
		}
		root = &element{children: []*element{root}}
	}
	value, err := root.value()
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	err = encoder.Encode(value)
	return out.Bytes(), err
}

func parse(text []byte) (*element, error) {
	d := xml.NewDecoder(bytes.NewReader(text))
	d.CharsetReader = func(string, io.Reader) (io.Reader, error) { return nil, errors.New("want UTF-8") }
	open := []*element{{}}
	for {
		token, err := d.Token()
		parent := open[len(open)-1]
		if err == io.EOF { // the decoder has checked that all elements are closed
			if len(parent.children) != 1 || len(bytes.Trim(parent.text, space)) > 0 {
				return nil, errors.New("want one root element, and no text around it")
			}
			return parent.children[0], nil
		} else if err != nil {
			return nil, err
		}
		switch t := token.(type) {
		case xml.Directive:
			return nil, errors.New("DTDs and entities are not accepted")
		case xml.StartElement:
			if len(open) > MaxDepth {
				return nil, fmt.Errorf("it is nested more than %d levels deep", MaxDepth)
			}
			e := newElement(t)
			parent.children, open = append(parent.children, e), append(open, e)
		case xml.EndElement:
			open = open[:len(open)-1]
		case xml.CharData:
			parent.text = append(parent.text, t...)
		}
	}
}

func newElement(start xml.StartElement) *element {
	e := &element{key: start.Name.Local}
	for _, a := range start.Attr {
		ours := a.Name.Space == Namespace || a.Name.Space == "json" // the prefix, if it is not declared
		switch {
		case a.Name.Space == "xmlns" || a.Name == xml.Name{Local: "xmlns"}:
		case ours && a.Name.Local == "type":
			e.kind = a.Value
		case ours && a.Name.Local == "key":
			e.key = a.Value
		default:
			e.children = append(e.children, &element{key: a.Name.Local, text: []byte(a.Value)})
		}
	}
	return e
}

func (e *element) value() (any, error) {
	text, leaf := strings.Trim(string(e.text), space), e.children == nil
	switch {
	case leaf && (e.kind == "" || e.kind == "string"):
		return string(e.text), nil
	case leaf && e.kind == "number" && number.MatchString(text):
		return json.Number(text), nil
	case leaf && e.kind == "boolean" && (text == "true" || text == "false"):
		return text == "true", nil
	case leaf && e.kind == "null" && text == "":
		return nil, nil
	case text == "" && e.kind == "array":
		return e.items()
	case text == "" && (e.kind == "" || e.kind == "object"):
		return e.fields()
	case e.kind == "":
		return nil, fmt.Errorf("element %q has both text and fields", e.key)
	}
	return nil, fmt.Errorf("element %q is no valid %q (want an object, array, string, number, boolean or null)",
		e.key, e.kind)
}

func (e *element) items() (_ []any, err error) {
	items := make([]any, len(e.children))
	for i, child := range e.children {
		if items[i], err = child.value(); err != nil {
			return nil, err
		}
	}
	return items, nil
}

func (e *element) fields() (_ map[string]any, err error) {
	fields := map[string]any{}
	for _, child := range e.children {
		if _, repeated := fields[child.key]; repeated {
			return nil, fmt.Errorf(`element %q repeats %q (a list needs json:type="array")`, e.key, child.key)
		}
		if fields[child.key], err = child.value(); err != nil {
			return nil, err
		}
	}
	return fields, nil
}
