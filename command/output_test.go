package command

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNamesCannotForgeOutput(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	table(&out, [][]string{{"a\nb\x1b[2J", ""}})
	details(&out, [][2]string{{"Name", "a\rb"}})
	require.Equal(t, "a b [2J  -\nName = a b\n", out.String())
}
