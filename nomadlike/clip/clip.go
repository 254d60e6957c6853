// Package clip shortens text for messages and records.
package clip

import "strings"

const gap = " ... "

// Middle returns a text of at most limit bytes. Of a longer one it keeps the beginning and the end, since a
// message says there what went wrong and what is wanted.
func Middle(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	half := (limit - len(gap)) / 2
	return strings.ToValidUTF8(text[:half], "") + gap + strings.ToValidUTF8(text[len(text)-half:], "")
}

// Line is Middle for the first line of a text.
func Line(text string, limit int) string {
	if first, rest, _ := strings.Cut(text, "\n"); rest != "" {
		text = first + strings.TrimRight(gap, " ")
	}
	return Middle(text, limit)
}
