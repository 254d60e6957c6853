package pattern

import (
	"regexp"
	"regexp/syntax"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLongestNamesFit(t *testing.T) {
	t.Parallel()
	for _, letter := range []string{"a", ".", "\U0001F600"} {
		name := strings.Repeat(letter, 255)
		re, err := Compile("^" + regexp.QuoteMeta(name) + "$")
		require.NoError(t, err)
		require.True(t, re.MatchString(strings.ToUpper(name)))
	}
}

func TestLargePatternsAreRefused(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"(a?){1000}b", "((a{30}){30})", "a{1000,}", strings.Repeat("a", 900_000),
		strings.Repeat("(a?){100}|", 10), strings.Repeat(".", 500)} {
		_, err := Compile(text)
		require.ErrorIs(t, err, ErrTooLarge)
	}
}

func TestCostlyClassesAreRefused(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"[B-\U0001e942]", `[]B-\x{1e942}]`, `\\[B-\777]`, `\pL`, "[\nB-\U0001e942]"} {
		_, err := Compile(text)
		require.ErrorIs(t, err, ErrCostly, text)
	}
	for _, text := range []string{"web-服务", "[a-z]+-服务", regexp.QuoteMeta(`[eu]-服务[1]\p`)} {
		_, err := Compile(text)
		require.NoError(t, err, text)
	}
}

// FuzzSizeBoundsTheProgram checks the estimate against the compiler.
func FuzzSizeBoundsTheProgram(f *testing.F) {
	for _, seed := range []string{"(a?){90}b", "(|a|bc){0,40}", "(((a*)*)*){50,}", `\w{150}`, "(){199}"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		re, err := Compile(text)
		if err != nil {
			return
		}
		tree, err := syntax.Parse(re.String(), syntax.Perl)
		require.NoError(t, err)
		program, err := syntax.Compile(tree.Simplify())
		require.NoError(t, err)
		require.LessOrEqual(t, len(program.Inst), 4*maxSize)
	})
}
