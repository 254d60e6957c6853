package jobfile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/job"
)

func fileWith(locals, attribute string) string {
	return fmt.Sprintf("locals {\n%s\n}\njob \"a\" {\ngroup \"b\" {\nflavor = \"f\"\nimage = \"i\"\n%s\n}\n}\n", locals,
		attribute)
}

// doubling returns 40 locals, each of which has the one before it twice.
func doubling(format string) string {
	locals := `l0 = "some text"`
	for i := range 40 {
		locals += fmt.Sprintf("\nl%d = "+format, i+1, i)
	}
	return locals
}

func TestSmallFilesCannotComputeWithoutEnd(t *testing.T) {
	t.Parallel()
	const loops = `[for a in range(1000) : [for b in range(1000) : [for c in range(1000) : c]]]`
	for locals, want := range map[string]string{
		"a = " + strings.Repeat("(", 300_000) + "1" + strings.Repeat(")", 300_000): "nested too deeply",
		"a = " + strings.Repeat("!", 300_000) + "true":                             "too many operators",

		doubling(`"${local.l%[2]d}${local.l%[2]d}"`): "computes too much",
		doubling(`[local.l%[2]d, local.l%[2]d]`):     "computes too much",
		"a = " + loops:                               "computes too much",
		"a = try(" + loops + ", 1)":                  "computes too much",

		"a = setproduct(range(1000), range(1000), range(1000))":            "would be larger",
		`a = format("%9999999999s", "a")`:                                  "would be larger",
		`a = indent(9999999999, "a\nb")`:                                   "would be larger",
		`a = replace(format("%999999s", ""), " ", format("%999999s", ""))`: "would be larger",
		`a = "n${1e99999999}"`:                                             "number",
	} {
		_, err := read(fileWith(locals, ""), Input{})
		require.ErrorContains(t, err, want, "%.80s", locals)
	}
	f, err := read(fileWith(`a = join(",", [for pair in setproduct(range(30), range(30)) : format("%d-%d", pair...)])`,
		"user_data = local.a"), Input{})
	require.NoError(t, err)
	require.True(t, strings.HasSuffix(f.Spec.Groups[0].UserData, ",29-29"))
}

func TestMistakesHideSensitiveValues(t *testing.T) {
	t.Parallel()
	secret := "hunter two " + strings.Repeat("x", 100)
	for _, attribute := range []string{"command = \"true\"\nuser = var.s", "user_data = file(var.s)",
		"repair { delay = upper(var.s) }", "count = parseint(var.s, 10)"} {
		text := "variable \"s\" { sensitive = true }\n" + fileWith("", attribute)
		f, err := read(text, Input{Vars: map[string]string{"s": secret}})
		if err == nil {
			err = f.Explain(job.Validate(&f.Spec))
		}
		require.Error(t, err, attribute)
		require.NotContains(t, strings.ToLower(err.Error()), "hunter", attribute)
	}
}
