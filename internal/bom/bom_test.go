package bom_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/bom"
)

func TestDecode(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]struct {
		text     string
		wasUTF16 bool
	}{
		"":                         {"", false},
		"aä":                       {"aä", false},
		"\ufeff":                   {"", false},
		"\ufeffaä":                 {"aä", false},
		"\ufeffa\xe4":              {"a\xe4", false},
		"a\x00\xe4\x00":            {"a\x00\xe4\x00", false},
		"\xff\xfe":                 {"", true},
		"\xff\xfea\x00\xe4\x00":    {"aä", true},
		"\xfe\xff\x00a\x00\xe4":    {"aä", true},
		"\xfe\xff\xd8\x3d\xde\x00": {"\U0001f600", true},
		"\xfe\xff\xd8\x3d\x00a":    {"\ufffda", true},
		"\xff\xfea\x00\n":          {"a\ufffd", true},
	} {
		text, wasUTF16 := bom.Decode([]byte(content))
		require.Equal(t, want.text, string(text), "%q", content)
		require.Equal(t, want.wasUTF16, wasUTF16, "%q", content)
	}
}
