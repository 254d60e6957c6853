package main

import (
	"regexp"
	"strings"
)

// suite is a set of tests that is too long to run for every change. `make e2e-NAME` runs it.
type suite struct {
	name  string
	when  occasion
	setup []string // shell commands that run before any of its steps
	steps []step
}

// occasion says when a suite must be current.
type occasion int

const (
	afterChanges  occasion = iota // `make suites`
	beforeRelease                 // `make deep`
	onRequest                     // never: it searches for faults, and a pass proves little
)

// step is a shell command. It is outdated when its inputs change: the packages that it tests or builds with all
// that they import, and its data.
type step struct {
	name, command string
	// tests, if set, is a pattern for the names of tests. The command is then `go test` of one package, and each
	// test has its own inputs and result. except is a pattern for the tests to leave out.
	tests, except string
	// packages has the tested packages that the command does not name, such as those of a target of make.
	packages string
	// builds has the packages of the programs that it builds or runs. KILONOVA_BIN in the command implies ".".
	builds string
	// data has prefixes of the paths of other files that it uses. The testdata of tested packages is implied.
	data string
}

// tested returns the patterns of the packages whose tests the step runs.
func (st step) tested() (patterns []string) {
	for word := range strings.FieldsSeq(st.command + " " + st.packages) {
		if strings.HasPrefix(word, "./") {
			patterns = append(patterns, word)
		}
	}
	return patterns
}

// programs returns the patterns of the packages that the step uses without their tests.
func (st step) programs() []string {
	patterns := strings.Fields(st.builds)
	if strings.Contains(st.command, "KILONOVA_BIN=") {
		patterns = append(patterns, ".")
	}
	return patterns
}

func (st step) selects(test string) bool {
	matches := func(pattern string) bool { return pattern != "" && regexp.MustCompile(pattern).MatchString(test) }
	return matches(st.tests) && !matches(st.except)
}
