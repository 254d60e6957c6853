package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// product is a program that imports lib, with tests in e2e and in unit.
var product = map[string]string{
	"go.mod":  "module " + module + "\nrequire example.com/a v1.2.3 // indirect\n",
	"main.go": "package main\nimport _ \"" + module + "/lib\"\n",
	"lib/lib.go": "//go:build linux\n\n// Package lib is one.\npackage lib\n" +
		"//go:embed page.md all:dist\nvar n = 1 // n\nconst url = \"http://a\"\n",
	"lib/lib_windows.go":  "package lib\nimport _ \"" + module + "/wmi\"\n",
	"lib/lib_test.go":     "package lib\nimport _ \"" + module + "/unused\"\nvar n = 1\n",
	"lib/testdata/case":   "1",
	"lib/page.md":         "1",
	"lib/dist/a/b":        "1",
	"lib/README.md":       "1",
	"wmi/wmi.go":          "package wmi\nvar n = 1\n",
	"unused/unused.go":    "package unused\nvar n = 1\n",
	"helper/helper.go":    "package helper\nvar n = 1\n",
	"unit/a/a_test.go":    "package a\nimport _ \"" + module + "/helper\"\nvar n = 1\n",
	"unit/a/testdata/one": "1",
	"scripts/start":       "#!/bin/bash\n# Starts it.\necho 1\n",
	"e2e/e2e_test.go": `//go:build e2e

package e2e

func TestMain(m *testing.M) { setUp() }
func setUp()                { print("first") }
func TestA(t *testing.T)    { var s site; s.boot("a") }
func TestB(t *testing.T)    { print("b", limit) }
func TestRest(t *testing.T) { var s site; s.halt("rest") }

const limit = 5

type site struct{}

func (site) boot(string)    { print("boot") }
func (site) halt(string)    { print("halt") }
func (site) String() string { return "site" }
`,
}

func TestWhatOutdatesAPart(t *testing.T) {
	su := suite{name: "s", steps: []step{
		{name: "e2e", command: "KILONOVA_BIN=bin go test ./e2e", tests: "^Test", except: "Rest", data: "scripts/"},
		{name: "unit", command: "go test ./unit/..."},
	}}
	l := newLab(t)
	for name, text := range product {
		l.write(name, text)
	}
	parts := func() []part {
		src, err := l.readSources()
		require.NoError(t, err)
		parts, err := src.parts(su)
		require.NoError(t, err)
		return parts
	}
	before := parts()
	const both = "s/e2e/TestA s/e2e/TestB"
	for _, c := range []struct{ file, from, to, outdated string }{
		{"lib/lib.go", "is one", "is another", ""},
		{"lib/lib.go", "n = 1 // n\n", "n=/* one */1;", ""},
		{"lib/lib.go", "n = 1", "n = 2", both},
		{"lib/lib.go", "//a", "//b", both},
		{"lib/lib.go", "linux", "unix", both},
		{"lib/page.md", "1", "2", both},
		{"lib/dist/a/b", "1", "2", both},
		{"wmi/wmi.go", "1", "2", both},
		{"lib/README.md", "1", "2", ""},
		{"lib/lib_test.go", "1", "2", ""},
		{"lib/testdata/case", "1", "2", ""},
		{"unused/unused.go", "1", "2", ""},
		{"helper/helper.go", "1", "2", "s/unit"},
		{"unit/a/a_test.go", "1", "2", "s/unit"},
		{"unit/a/testdata/one", "1", "2", "s/unit"},
		{"go.mod", " // indirect", "", ""},
		{"go.mod", "v1.2.3", "v1.2.4", both + " s/unit"},
		{"scripts/start", "Starts it", "Runs it", ""},
		{"scripts/start", "bash", "sh", both},
		{"e2e/e2e_test.go", `"a"`, `"x"`, "s/e2e/TestA"},
		{"e2e/e2e_test.go", `"boot"`, `"x"`, "s/e2e/TestA"},
		{"e2e/e2e_test.go", `"site"`, `"x"`, "s/e2e/TestA"},
		{"e2e/e2e_test.go", "5", "6", "s/e2e/TestB"},
		{"e2e/e2e_test.go", `"rest"`, `"x"`, ""},
		{"e2e/e2e_test.go", `"halt"`, `"x"`, ""},
		{"e2e/e2e_test.go", `"first"`, `"x"`, both},
		{"e2e/e2e_test.go", "build e2e", "build long", both},
	} {
		require.Contains(t, product[c.file], c.from)
		l.write(c.file, strings.Replace(product[c.file], c.from, c.to, 1))
		var outdated []string
		for i, p := range parts() {
			if p != before[i] {
				outdated = append(outdated, p.name)
			}
		}
		require.Equal(t, c.outdated, strings.Join(outdated, " "), "%s in %s", c.from, c.file)
		l.write(c.file, product[c.file])
	}

	su.steps[1].command += " -long"
	require.Equal(t, before[:2], parts()[:2])
	require.NotEqual(t, before[2], parts()[2], "the command is an input")
}
