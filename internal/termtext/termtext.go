// Package termtext makes text safe to show on a terminal. Users choose names, and could send escape
// sequences with them or reverse the text that follows.
package termtext

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"unicode"
)

// IsControl reports whether r is a control character, a control of text direction or a separator of
// lines.
func IsControl(r rune) bool {
	return unicode.IsControl(r) || r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// Clean replaces controls by spaces, except newlines and tabs, and invalid UTF-8 by U+FFFD.
func Clean(text string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && r != '\t' && IsControl(r) {
			return ' '
		}
		return r
	}, text)
}

// Escape replaces controls by escapes such as \x1b, except tabs and the ends of lines.
func Escape(text string) string {
	var out strings.Builder
	for _, r := range strings.ReplaceAll(text, "\r\n", "\n") {
		if r != '\n' && r != '\t' && IsControl(r) {
			out.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

// EscapeJSON returns the same JSON value with escapes for the controls that JSON allows in strings.
func EscapeJSON(text []byte) []byte {
	allowed := func(r rune) bool { return r > '~' && IsControl(r) }
	if !bytes.ContainsFunc(text, allowed) {
		return text
	}
	var out []byte
	for _, r := range string(text) {
		if allowed(r) {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = append(out, string(r)...)
		}
	}
	return out
}
