// Package lazyregexp compiles regular expressions at their first use. One with a count such as {1,255} takes half a
// millisecond, which every command and driver would spend at its start.
package lazyregexp

import (
	"regexp"
	"sync"
)

// Regexp returns the compiled expression.
type Regexp func() *regexp.Regexp

// New returns an expression that panics at its first use if it is invalid.
func New(expr string) Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}

// MatchString reports whether s contains a match.
func (r Regexp) MatchString(s string) bool { return r().MatchString(s) }
