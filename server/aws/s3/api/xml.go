package api

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

const (
	xmlType      = "application/xml"
	namespace    = "http://s3.amazonaws.com/doc/2006-03-01/"
	storageClass = "STANDARD"
	// maxSettings and maxList are the largest bodies with a configuration, and with a list of keys or parts.
	maxSettings, maxList = 64 << 10, 4 << 20
	// maxMarkup bounds the memory for a document of tiny elements. It allows for five elements in each part.
	maxMarkup = 10*s3.MaxParts + 10
)

// root is a document: the name of its outer element, and a struct with the inner ones.
type root struct {
	name   string
	fields any
}

func document(answer any) (httpapi.Document, error) {
	r := answer.(root)
	b := bytes.NewBufferString(xml.Header)
	err := xml.NewEncoder(b).EncodeElement(r.fields, xml.StartElement{Name: xml.Name{Space: namespace, Local: r.name}})
	return httpapi.Document{Type: xmlType, Body: b.Bytes()}, err
}

// keyText is a key or prefix in a list. For a character that XML 1.0 lacks it has a reference, as in AWS.
// encoding/xml would write U+FFFD, so that a client would get another key, and skip those before it.
type keyText string

func (k keyText) write(b *bytes.Buffer) {
	for rest := string(k); rest != ""; {
		end := strings.IndexFunc(rest, func(r rune) bool { return r < ' ' || r == 0xfffe || r == 0xffff })
		if end < 0 {
			end = len(rest)
		}
		_ = xml.EscapeText(b, []byte(rest[:end])) // a buffer takes everything
		r, size := utf8.DecodeRuneInString(rest[end:])
		if rest = rest[end+size:]; size > 0 {
			fmt.Fprintf(b, "&#x%X;", r)
		}
	}
}

func (k keyText) MarshalXML(e *xml.Encoder, start xml.StartElement) error {
	var b bytes.Buffer
	k.write(&b)
	return e.EncodeElement(struct {
		Text []byte `xml:",innerxml"`
	}{b.Bytes()}, start)
}

// strict is embedded in the elements of requests, so that an element without a field is refused, not ignored.
type strict struct {
	Unknown []unknown `xml:",any"`
}

type unknown struct{}

// unknownElement is the name of an element without a field.
type unknownElement string

func (e unknownElement) Error() string { return string(e) }

func (*unknown) UnmarshalXML(_ *xml.Decoder, start xml.StartElement) error {
	return unknownElement(start.Name.Local)
}

// readXML verifies and decodes the body. It reports whether there is one.
func (c *call) readXML(into any, limit int64) (bool, error) {
	body, err := c.body()
	if err != nil {
		return false, err
	}
	if body.Size < 0 {
		body.Size, body.AtMost = limit, true
	}
	if body.Size > limit {
		return false, invalid("MaxMessageLengthExceeded", "The body of this request can have %d KiB.", limit>>10)
	}
	var text bytes.Buffer
	if _, err := body.Copy(&text); err != nil || text.Len() == 0 {
		return false, err
	}
	if bytes.Count(text.Bytes(), []byte("<")) > maxMarkup {
		return true, malformedXML("The document has too many elements.")
	}
	if err := parseXML(text.Bytes(), into); err != nil {
		return true, err
	}
	return true, c.Reauthenticate()
}

var (
	// absentElements are those of AWS's requests that ask for what is not there.
	absentElements = words(`Transition NoncurrentVersionTransition Location Bucket LastModifiedTime Size
		LoggingEnabled TopicConfiguration QueueConfiguration CloudFunctionConfiguration EventBridgeConfiguration
		ChecksumMD5 ChecksumSHA512 ChecksumXXHASH3 ChecksumXXHASH64 ChecksumXXHASH128`)
	// listElements are those that may be repeated.
	listElements = words(`Rule CORSRule Tag Grant Object Part AllowedOrigin AllowedMethod AllowedHeader ExposeHeader`)
)

func parseXML(text []byte, into any) error {
	switch err := xml.Unmarshal(text, into).(type) { //nolint:errorlint // the decoder wraps none
	case nil:
		return checkRepetitions(text)
	case unknownElement:
		if absentElements[string(err)] {
			return notImplemented("The element %s is not implemented.", string(err))
		}
		return malformedXML("The element %s is unknown, or in the wrong place.", string(err))
	default:
		return malformedXML("The XML you provided was not well-formed: %v", err)
	}
}

// checkRepetitions refuses a second document, and a field with two values. encoding/xml would drop one of them.
func checkRepetitions(text []byte) error {
	type field struct {
		parent int
		name   string
	}
	var (
		numbers = map[field]int{} // the repetitions of a field share a number, because they are decoded into one
		values  = map[int]string{}
		open    = []int{0}
		value   []byte
		isLeaf  bool
	)
	decoder := xml.NewDecoder(bytes.NewReader(text))
	for count := 1; ; count++ {
		token, _ := decoder.Token() // the first document is well-formed
		switch t := token.(type) {
		case nil:
			return nil
		case xml.StartElement:
			if len(open) == 1 && len(numbers) > 0 {
				return malformedXML("The body has more than one document.")
			}
			f := field{open[len(open)-1], t.Name.Local}
			if numbers[f] == 0 || listElements[f.name] {
				numbers[f] = count
			}
			open = append(open, numbers[f])
			value, isLeaf = value[:0], true
		case xml.CharData:
			value = append(value, t...)
		case xml.EndElement:
			number := open[len(open)-1]
			if old, seen := values[number]; isLeaf && seen && old != string(value) {
				return malformedXML("The element %s has several values.", t.Name.Local)
			}
			values[number] = string(value)
			open, isLeaf = open[:len(open)-1], false
		}
	}
}

// decode is readXML for a body that is required.
func (c *call) decode(into any, limit int64) error {
	found, err := c.readXML(into, limit)
	if err == nil && !found {
		return invalid("MissingRequestBodyError", "Request Body is empty")
	}
	return err
}

// number returns a parameter or header that is not negative, or def if it is empty.
func number(name, text string, def int) (int, error) {
	if text == "" {
		return def, nil
	}
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return 0, badArgument("Invalid %s %q (want a number that is not negative).", name, text)
	}
	return int(n), nil
}

func timestamp(t structs.Time) string { return t.Time().UTC().Format("2006-01-02T15:04:05.000Z") }

func quoted(etag string) string { return `"` + etag + `"` }

// owner is a project.
type owner struct{ ID, DisplayName structs.ProjectID }

func ownerOf(b *objects.Bucket) *owner { return &owner{b.ProjectID, b.ProjectID} }

// checksums has an element for each algorithm.
type checksums struct {
	ChecksumCRC32     string `xml:",omitempty"`
	ChecksumCRC32C    string `xml:",omitempty"`
	ChecksumCRC64NVME string `xml:",omitempty"`
	ChecksumSHA1      string `xml:",omitempty"`
	ChecksumSHA256    string `xml:",omitempty"`
}

func (c *checksums) fields() map[string]*string {
	return map[string]*string{"CRC32": &c.ChecksumCRC32, "CRC32C": &c.ChecksumCRC32C,
		"CRC64NVME": &c.ChecksumCRC64NVME, "SHA1": &c.ChecksumSHA1, "SHA256": &c.ChecksumSHA256}
}

func checksumsOf(sum objects.Checksum) (c checksums) {
	if sum.Algorithm != "" {
		*c.fields()[sum.Algorithm] = sum.Value
	}
	return c
}

func checksumType(sum objects.Checksum) string {
	switch {
	case sum.Algorithm == "":
		return ""
	case sum.Composite:
		return "COMPOSITE"
	}
	return "FULL_OBJECT"
}
