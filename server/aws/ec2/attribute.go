package ec2

import (
	"encoding/xml"
	"errors"
)

// setting is an attribute that must have a value, in a request or an answer.
type setting[T any] struct {
	Value T `xml:"value" form:",required"`
}

// valueOf returns the value of an attribute that a request may have, or nil.
func valueOf[T any](s *setting[T]) *T {
	if s == nil {
		return nil
	}
	return &s.Value
}

// alwaysOff is an attribute that is not supported.
type alwaysOff struct {
	Value bool `only:"false"`
}

// textAttribute is an attribute that may be empty, in a request or an answer.
type textAttribute struct {
	Value string `xml:"value,omitempty"`
}

// oneAttribute is the answer with one attribute of a resource.
type oneAttribute struct {
	idName, id, name string
	value            any
}

// MarshalXML writes the id and the value as elements whose names are known only at run time.
func (a oneAttribute) MarshalXML(e *xml.Encoder, start xml.StartElement) error {
	element := func(name string) xml.StartElement { return xml.StartElement{Name: xml.Name{Local: name}} }
	return errors.Join(e.EncodeToken(start), e.EncodeElement(a.id, element(a.idName)),
		e.EncodeElement(a.value, element(a.name)), e.EncodeToken(start.End()))
}

// itemList is an attribute that is a list.
type itemList[T any] struct {
	Items []T `xml:"item"`
}

func unknownAttribute(name string) error {
	return invalid("Value (%s) for parameter attribute is invalid. Unknown attribute.", name)
}
