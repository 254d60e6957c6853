package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"go/parser"
	"go/scanner"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

const module = "github.com/kilonova-cloud/kilonova"

// sources has the files of a checkout at one moment, committed or not.
type sources struct {
	text     map[string][]byte
	packages map[string][]string // the Go files of each folder
	files    map[string]*file    // the cache of the method file
	tests    map[string]testCode // the cache of the method testCode
}

// file is what counts of a source file.
type file struct {
	hash       string
	directives []string // such as //go:build
	imports    []string // folders of this module
}

func (c *checkout) readSources() (*sources, error) {
	names, err := c.git("ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	s := &sources{text: map[string][]byte{}, packages: map[string][]string{}, files: map[string]*file{},
		tests: map[string]testCode{}}
	for name := range strings.FieldsFuncSeq(names, func(r rune) bool { return r == 0 }) {
		text, err := os.ReadFile(filepath.Join(c.dir, name))
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EISDIR) { // deleted, or a link to a folder
			continue
		}
		if err != nil {
			return nil, err
		}
		s.text[name] = text
		if isGo(name) {
			s.packages[path.Dir(name)] = append(s.packages[path.Dir(name)], name)
		}
	}
	return s, nil
}

func isGo(name string) bool {
	return strings.HasSuffix(name, ".go") && !strings.Contains(name, "/testdata/")
}

func isTest(name string) bool { return strings.HasSuffix(name, "_test.go") }

// scriptComment needs the space, so that lines such as #!/bin/sh and #cloud-config count.
var scriptComment = regexp.MustCompile(`(?m)^[ \t]*#( .*)?\n`)

func (s *sources) file(name string) *file {
	if s.files[name] != nil {
		return s.files[name]
	}
	f, text := &file{}, s.text[name]
	switch {
	case isGo(name):
		f.hash, f.directives = hashTokens(text)
		f.imports = importsOf(text)
	case name == "go.mod":
		f.hash, _ = hashTokens(text)
	case name == "GNUmakefile" || strings.HasPrefix(name, "scripts/"):
		f.hash = hash(string(scriptComment.ReplaceAll(text, nil)))
	default:
		f.hash = hash(string(text))
	}
	s.files[name] = f
	return f
}

func hash(texts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(texts, "\x00")))
	return fmt.Sprintf("%x", sum[:8])
}

// hashTokens hashes Go code without its layout and its comments. Directives count, and are returned too.
func hashTokens(code []byte) (sum string, directives []string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(code)), code, nil, scanner.ScanComments)
	var tokens []string
	for {
		_, kind, text := s.Scan()
		switch {
		case kind == token.EOF:
			return hash(tokens...), directives
		case kind == token.COMMENT && !strings.HasPrefix(text, "//go:"):
			continue
		case kind == token.COMMENT:
			directives = append(directives, text)
		case kind.IsOperator():
			text = kind.String()
		}
		tokens = append(tokens, text)
	}
}

// importsOf returns the folders of this module that Go code imports. Unlike `go list`, it ignores build
// constraints, so that one pass serves all tags and systems, and a hash is the same on every machine.
func importsOf(code []byte) (folders []string) {
	// Code with a syntax error does not compile, so no pass depends on its imports.
	parsed, _ := parser.ParseFile(token.NewFileSet(), "", code, parser.ImportsOnly|parser.SkipObjectResolution)
	for _, spec := range parsed.Imports {
		if folder, ok := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), module+"/"); ok {
			folders = append(folders, folder)
		}
	}
	return folders
}

// below returns the files whose paths begin with a prefix.
func (s *sources) below(prefix string) (names []string) {
	for name := range s.text {
		if strings.HasPrefix(name, prefix) {
			names = append(names, name)
		}
	}
	return names
}

// embedded returns the files that a Go file embeds. A pattern with a wildcard stands for all files that begin
// like it.
func (s *sources) embedded(name string) (names []string) {
	for _, directive := range s.file(name).directives {
		patterns, ok := strings.CutPrefix(directive, "//go:embed ")
		if !ok {
			continue
		}
		for pattern := range strings.FieldsSeq(patterns) {
			pattern = path.Join(path.Dir(name), strings.TrimPrefix(strings.Trim(pattern, "\"`"), "all:"))
			names = append(names, s.below(wildcard.Split(pattern, 2)[0])...)
		}
	}
	return names
}

var wildcard = regexp.MustCompile(`[*?[]`)

// folders returns the packages that patterns of the go command match, such as ./command and ./client/...
func (s *sources) folders(patterns ...string) (folders []string) {
	for _, pattern := range patterns {
		top, recursive := strings.CutSuffix(path.Clean(pattern), "...")
		for folder := range s.packages {
			if folder == top || (recursive && strings.HasPrefix(folder+"/", top)) {
				folders = append(folders, folder)
			}
		}
	}
	return folders
}

// inputs returns the files that a step uses, with the tests of the packages that it tests and of no others.
func (s *sources) inputs(st step) []string {
	used, seen := map[string]bool{}, map[string]bool{}
	var addPackage func(folder string)
	addCode := func(name string) {
		used[name] = true
		for _, embedded := range s.embedded(name) {
			used[embedded] = true
		}
		for _, folder := range s.file(name).imports {
			addPackage(folder)
		}
	}
	addPackage = func(folder string) {
		if seen[folder] {
			return
		}
		seen[folder] = true
		for _, name := range s.packages[folder] {
			if !isTest(name) {
				addCode(name)
			}
		}
	}
	for _, folder := range s.folders(st.programs()...) {
		addPackage(folder)
	}
	data := strings.Fields("go.mod GNUmakefile " + st.data)
	for _, folder := range s.folders(st.tested()...) {
		data = append(data, path.Join(folder, "testdata")+"/")
		for _, name := range s.packages[folder] {
			addCode(name)
		}
	}
	for _, prefix := range data {
		for _, name := range s.below(prefix) {
			if !strings.HasSuffix(name, ".md") {
				used[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(used))
}
