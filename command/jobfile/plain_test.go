package jobfile

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

func TestPlainFilesComputeNothing(t *testing.T) {
	t.Parallel()
	file := func(value string) api.JobFile {
		return api.JobFile{Variables: map[string]string{"n": "3"}, Text: "\ufeff" + `variable "n" { type = number }
			job "shop" { # a comment
			  group "web" {
			    flavor = "small"
			    image  = "debian"
			    count  = var.n
			    tags   = ` + value + "\r\n}\n}\n"}
	}
	spec, err := ReadPlain(file(`["a", "of-${var.n}"]`))
	require.NoError(t, err)
	require.Equal(t, []string{"a", "of-3"}, spec.Groups[0].Tags)
	for _, value := range []string{`[file("/etc/hostname")]`, `[for i in [1] : "a"]`, `["%{ if true }a%{ endif }"]`,
		`["${1e99}"]`, `["${2 * 2}"]`, "[[\"a\"]\n[\"1e99\"]]", strings.Repeat("[", 20) + strings.Repeat("]", 20),
		`["` + strings.Repeat("${var.n}", maxReferences) + `"]`, "[]\nlocals {}",
		"[" + strings.Repeat("1,", maxElements+1) + "]", "{" + strings.Repeat("a = {}\n", maxElements+1) + "}",
		"[]" + strings.Repeat("\na {}", maxTokens/3),
		"[]\n}\n}\nvariable \"l\" { type = list(string) }\n{\n{"} { // its value would be an expression
		_, err := ReadPlain(file(value))
		require.ErrorContains(t, err, "servers read only plain values", value)
	}
	huge := file(`["n${var.n}"]`)
	huge.Variables["n"] = "1e999999999"
	_, err = ReadPlain(huge)
	require.ErrorContains(t, err, "out of range")
	_, err = ReadPlain(api.JobFile{Text: `{"job": {"x": {"type": "${file(path)}"}}}`})
	require.ErrorContains(t, err, "servers read only plain values")
}
