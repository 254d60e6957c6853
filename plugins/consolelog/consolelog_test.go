package consolelog

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLastLines(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		text  string
		lines int
		want  string
	}{
		{"a\nb\nc\n", 0, "a\nb\nc\n"},
		{"a\nb\nc\n", -1, "a\nb\nc\n"},
		{"a\nb\nc\n", 1, "c\n"},
		{"a\nb\nc\n", 2, "b\nc\n"},
		{"a\nb\nc\n", 3, "a\nb\nc\n"},
		{"a\nb\nc\n", 9, "a\nb\nc\n"},
		{"a\nlogin: ", 1, "login: "},
		{"", 5, ""},
		{"\n", 1, "\n"},
		{"a\n\n", 1, "\n"},
	} {
		require.Equal(t, test.want, string(LastLines([]byte(test.text), test.lines)), "%q %d", test.text, test.lines)
	}
}

func TestConsoleTailAcrossRotation(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "console.log")
	text, err := Tail(path, 0)
	require.NoError(t, err)
	require.Empty(t, text)
	require.NoError(t, os.WriteFile(path, []byte("new\n"), 0o600))
	require.NoError(t, os.WriteFile(path+".0", []byte("old 1\nold 2\n"), 0o600))
	text, err = Tail(path, 2)
	require.NoError(t, err)
	require.Equal(t, "old 2\nnew\n", string(text))
}
