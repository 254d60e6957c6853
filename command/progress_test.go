package command

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProgressOnATerminalIsOneLine(t *testing.T) {
	var out strings.Builder
	p := startProgress(&out, true)
	p.Say("one")
	p.Say("one")
	p.Say("two %d", 2)
	p.Stop()
	require.Equal(t, 1, strings.Count(out.String(), "\n"))
	require.Contains(t, out.String(), "\r\x1b[K   0.0s  one")
	require.True(t, strings.HasSuffix(out.String(), "two 2\n"))
}

func TestProgressElsewhereIsALineForEachChange(t *testing.T) {
	var out strings.Builder
	p := startProgress(&out, false)
	p.Say("one")
	p.Say("one")
	p.Say("two")
	p.Stop()
	require.Equal(t, "   0.0s  one\n   0.0s  two\n", out.String())
}

func TestProgressEndsWithItsResult(t *testing.T) {
	var out strings.Builder
	p := startProgress(&out, false)
	p.Finish("done")
	p.Say("a late event")
	p.Stop()
	require.Regexp(t, `^ *\S+s  done\n$`, out.String())
}

func TestBar(t *testing.T) {
	require.Equal(t, "[===============               ]  50% of 2.0 KiB", progressBar(1024, 2048))
	require.Equal(t, "[==============================] 100% of 10 B", progressBar(99, 10))
	require.Equal(t, "3 B", progressBar(3, 0))
}
