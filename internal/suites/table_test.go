package main

import (
	"io"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

func readCheckout(t *testing.T) (*checkout, *sources) {
	c := &checkout{dir: "../..", suites: table, out: io.Discard}
	src, err := c.readSources()
	if err != nil {
		testtool.Missing(t, err.Error())
	}
	return c, src
}

// stepsOf returns the steps that test a package, by their names in the record.
func stepsOf(src *sources, folder string) map[string]step {
	steps := map[string]step{}
	for _, s := range table {
		for _, st := range s.steps {
			if slices.Contains(src.folders(st.tested()...), folder) {
				steps[s.name+"/"+st.name] = st
			}
		}
	}
	return steps
}

func TestTableFitsTheCheckout(t *testing.T) {
	c, src := readCheckout(t)
	_, err := c.readRecord()
	require.NoError(t, err)
	for _, s := range table {
		for _, st := range s.steps {
			name := s.name + "/" + st.name
			require.NotEmpty(t, slices.Concat(st.tested(), st.programs()), "%s uses no package", name)
			for _, pattern := range slices.Concat(st.tested(), st.programs()) {
				require.NotEmpty(t, src.folders(pattern), "%s of %s", pattern, name)
			}
			for prefix := range strings.FieldsSeq(st.data) {
				require.NotEmpty(t, src.below(prefix), "%s of %s", prefix, name)
			}
			if st.tests == "" {
				continue
			}
			code, err := src.testCode(st.tested()[0])
			require.NoError(t, err)
			names := strings.Join(code.tests(), " ")
			for _, word := range regexp.MustCompile(`\w{2,}`).FindAllString(st.tests+" "+st.except, -1) {
				require.Contains(t, names, word, "%s names no test", name)
			}
		}
	}
	makefile := string(src.text["GNUmakefile"])
	require.Contains(t, makefile, "\nSERVICES := "+servicePackages+"\n")
	require.Contains(t, makefile, "\nAWS_SDK := "+awsPackages+"\n")
}

var withLong = regexp.MustCompile(` -long\b`)

func TestEachTestHasATarget(t *testing.T) {
	_, src := readCheckout(t)
	for _, folder := range src.folders("./e2e/...") {
		code, err := src.testCode(folder)
		require.NoError(t, err)
		steps := stepsOf(src, folder)
		for _, test := range code.tests() {
			var owners []string
			var long bool
			for name, st := range steps {
				long = long || (st.selects(test) && withLong.MatchString(st.command))
				if st.selects(test) && (folder != "e2e" || st.name == "e2e") {
					owners = append(owners, name)
				}
			}
			require.LessOrEqual(t, len(owners), 1, "%s would run twice: %v", test, owners)
			require.True(t, len(owners) == 1 || folder == "e2e", "no suite runs %s of %s", test, folder)
			needsLong := slices.ContainsFunc(code[test][0].mentions, func(name string) bool {
				return name == "long" || name == "bootsDebian" || name == "onDebian"
			})
			require.True(t, long || !needsLong, "no suite runs %s with -long", test)
		}
	}

	for name, text := range src.text {
		if isTest(name) && strings.Contains(string(text), `flag.Bool(`+`"long"`) {
			var commands string
			for _, st := range stepsOf(src, path.Dir(name)) {
				commands += st.command + "\n"
			}
			require.Regexp(t, withLong, commands, "no suite runs %s with -long", path.Dir(name))
		}
	}
}

// A script that no step names could change without outdating the tests that run it.
func TestEachScriptIsAnInput(t *testing.T) {
	_, src := readCheckout(t)
	prefixes := []string{"scripts/dev"} // only `make dev` runs it
	for _, s := range table {
		for _, st := range s.steps {
			prefixes = append(prefixes, strings.Fields(st.data)...)
		}
	}
	for _, name := range src.below("scripts/") {
		named := slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		require.True(t, named, "%s is the data of no step", name)
	}
}

func TestInputsHaveAllThatGoLists(t *testing.T) {
	testtool.Slow(t)
	c, src := readCheckout(t)
	inputs := src.inputs(step{command: "go test ./e2e", builds: "."})
	const files = `{{if and .Module .Module.Main (not .ForTest)}}{{$p := .ImportPath}}
		{{range .GoFiles}}{{$p}}/{{.}} {{end}}{{range .EmbedFiles}}{{$p}}/{{.}} {{end}}{{end}}`
	for _, args := range [][]string{{"."}, {"-test", "./e2e"}} {
		list := exec.Command("go", append([]string{"list", "-deps", "-tags", "e2e", "-f", files}, args...)...)
		list.Dir = c.dir
		out, err := list.Output()
		require.NoError(t, err)
		listed := strings.Fields(strings.ReplaceAll(string(out), module+"/", ""))
		// git ignores the built pages, and the main file of a test program is in Go's cache.
		listed = slices.DeleteFunc(listed, func(name string) bool { return src.text[name] == nil })
		require.NotEmpty(t, listed)
		require.Subset(t, inputs, listed)
	}
}
