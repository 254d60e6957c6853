// Package bom reads text files that begin with a byte order mark, as editors on Windows and PowerShell
// write them.
package bom

import (
	"bytes"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode removes the byte order mark of a file. If the mark is that of UTF-16, in either byte order,
// Decode converts the text to UTF-8 and replaces invalid characters with U+FFFD. It neither changes
// nor validates other text.
func Decode(content []byte) (text []byte, wasUTF16 bool) {
	text, _, _ = transform.Bytes(unicode.BOMOverride(transform.Nop), content) // these decoders never fail
	return text, bytes.HasPrefix(content, []byte("\xff\xfe")) || bytes.HasPrefix(content, []byte("\xfe\xff"))
}
