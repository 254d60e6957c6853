package domain

import (
	"encoding/xml"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// notes is an element of the domain's metadata. It holds the parts of the request that calls without
// a spec need and that libvirt's own elements do not keep. Most guests have none.
type notes struct {
	XMLName   xml.Name    `xml:"https://kilonova.cloud/xmlns/libvirt/hardware/1 hardware"`
	Interface *nicOptions `xml:"interface"`
	Mediated  []Mediated  `xml:"mdev"`
	Links     []Link      `xml:"link"`
}

// findNotes returns the notes in the content of the element metadata, and their position. Without
// notes the position is the end.
func findNotes(text string) (n notes, start, end int) {
	decoder := xml.NewDecoder(strings.NewReader(text))
	for {
		start = int(decoder.InputOffset())
		token, err := decoder.Token()
		if err != nil {
			return notes{}, len(text), len(text)
		}
		// DecodeElement fails for an element with another name or namespace.
		if element, ok := token.(xml.StartElement); ok && decoder.DecodeElement(&n, &element) == nil {
			return n, start, int(decoder.InputOffset())
		}
	}
}

func readNotes(d *libvirtxml.Domain) notes {
	if d.Metadata == nil {
		return notes{}
	}
	n, _, _ := findNotes(d.Metadata.XML)
	return n
}

// write replaces the notes of a domain that has the element metadata.
func (n notes) write(d *libvirtxml.Domain) {
	var element []byte
	if n.Interface != nil || len(n.Mediated)+len(n.Links) > 0 {
		element, _ = xml.Marshal(n) // strings and numbers cannot fail
	}
	text := d.Metadata.XML
	_, start, end := findNotes(text)
	d.Metadata.XML = text[:start] + string(element) + text[end:]
}
