// Package pattern compiles the regular expressions that clients send. The time of a match grows with
// the size of the compiled expression, which a short text can make huge, so the size is bounded first.
package pattern

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
)

const (
	// maxBytes leaves room for the longest name with every character escaped or in UTF-8.
	maxBytes = 1024
	// maxSize leaves room for the longest name. It counts characters and operators, each as often as
	// it is repeated.
	maxSize = 400
)

// ErrTooLarge is returned for an expression that would cost too much.
var ErrTooLarge = fmt.Errorf("the regular expression is too large (want at most %d bytes, and %d characters and "+
	"operators with all repetitions written out)", maxBytes, maxSize)

// costly matches what makes the parser slow when it ignores case: Unicode classes, and ranges that
// end beyond ASCII. It matches some harmless texts, too.
var costly = regexp.MustCompile(`(?s)\\[pP]|\[.*-([^\x00-\x7f]|\\x|\\[0-7]).*\]`)

// escapedPair matches the escapes with which clients quote a name. They begin no class and no range.
var escapedPair = regexp.MustCompile(`\\[\\\[]`)

// ErrCostly is returned for an expression that would take long to compile.
var ErrCostly = errors.New(`the regular expression has a Unicode class (\p), or a range that ends beyond ASCII`)

// Compile compiles an expression that ignores case.
func Compile(text string) (*regexp.Regexp, error) {
	if len(text) > maxBytes {
		return nil, ErrTooLarge
	}
	if costly.MatchString(escapedPair.ReplaceAllString(text, "_")) {
		return nil, ErrCostly
	}
	tree, err := syntax.Parse(text, syntax.Perl)
	if e := new(syntax.Error); errors.As(err, &e) && e.Code == syntax.ErrLarge || err == nil && size(tree) > maxSize {
		return nil, ErrTooLarge
	}
	if err != nil {
		return nil, err
	}
	return regexp.Compile("(?i)" + text)
}

// size returns about the number of instructions that an expression compiles to.
func size(re *syntax.Regexp) int {
	n := 1
	if re.Op == syntax.OpLiteral {
		n = len(re.Rune)
	}
	for _, sub := range re.Sub {
		n += size(sub)
	}
	if re.Op == syntax.OpRepeat {
		n *= max(re.Min, re.Max, 1)
	}
	return min(n, maxSize+1)
}
