package gate

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strings"
)

// element is a node of XML. The types of libvirtxml would not do: they drop what they do not know, and libvirtd
// would still act on it.
type element struct {
	xml.StartElement
	text     []byte
	parent   *element
	children []*element
}

const maxDepth = 32

// parse reads a document. It refuses what libvirt never writes, and could read in another way than Go.
func parse(document string) (*element, error) {
	top := &element{}
	open, depth := top, 0
	for d := xml.NewDecoder(strings.NewReader(document)); depth <= maxDepth; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) && len(top.children) == 1 {
			return top.children[0], nil
		}
		if err != nil {
			return nil, fmt.Errorf("its XML is not one valid element: %.200s", err)
		}
		switch token := token.(type) {
		case xml.StartElement:
			child := &element{StartElement: token, parent: open}
			open.children = append(open.children, child)
			open, depth = child, depth+1
		case xml.EndElement:
			open, depth = open.parent, depth-1
		case xml.CharData:
			open.text = append(open.text, token...)
		case xml.Directive, xml.ProcInst:
			return nil, errors.New("its XML has a declaration")
		}
	}
	return nil, errors.New("its XML is nested too deeply")
}

func (e *element) named(name string) (found []*element) {
	for _, child := range e.children {
		if child.Name.Local == name {
			found = append(found, child)
		}
	}
	return found
}

// attribute returns the value of an attribute, or "". libvirt refuses an element that has the same attribute twice.
func (e *element) attribute(name string) string {
	for _, a := range e.Attr {
		if a.Name.Local == name {
			return a.Value
		}
	}
	return ""
}

// path names the element in errors.
func (e *element) path() string {
	if e.parent == nil {
		return ""
	}
	return e.parent.path() + "/" + e.Name.Local
}
