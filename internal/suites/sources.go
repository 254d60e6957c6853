package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// stamp identifies the sources that a suite has run on.
type stamp struct {
	Own string `json:"own"` // hash of the suite's own files
	All string `json:"all"`
}

// stampOf returns the stamp of the present files, committed or not.
func (c *checkout) stampOf(s suite) (stamp, error) {
	tests, err := c.e2eTests()
	if err != nil {
		return stamp{}, err
	}
	patterns := strings.Fields(s.own)
	for test, file := range tests {
		if s.has(test) {
			patterns = append(patterns, file)
		}
	}
	own, err := c.hash(patterns...)
	if err != nil {
		return stamp{}, err
	}
	all, err := c.hash(".")
	return stamp{Own: own, All: all}, err
}

// files lists the files that match patterns of git, without docs and the record.
func (c *checkout) files(patterns ...string) ([]string, error) {
	return c.listFiles("-co", patterns...) // tracked and others
}

func (c *checkout) listFiles(which string, patterns ...string) ([]string, error) {
	args := []string{"ls-files", "-z", which, "--exclude-standard", "--", ":!*.md", ":!website/docs", ":!.ci/*passes*"}
	git := exec.Command("git", append(args, patterns...)...)
	git.Dir = c.dir
	git.Stderr = c.out
	out, err := git.Output()
	if err != nil {
		return nil, fmt.Errorf("cannot list the sources with git: %w", err)
	}
	return slices.Sorted(strings.FieldsFuncSeq(string(out), func(r rune) bool { return r == 0 })), nil
}

func (c *checkout) hash(patterns ...string) (string, error) {
	names, err := c.files(patterns...)
	if err != nil {
		return "", err
	}
	sum := sha256.New()
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join(c.dir, name))
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EISDIR) { // deleted, or a link to a folder
			continue
		}
		if err != nil {
			return "", err
		}
		fmt.Fprintf(sum, "%q %d\n%s", name, len(data), data)
	}
	return fmt.Sprintf("%.6x", sum.Sum(nil)), nil
}

var testFunction = regexp.MustCompile(`(?m)^func (Test\w+)\(t `)

// e2eTests returns the file of each test in the package e2e.
func (c *checkout) e2eTests() (map[string]string, error) {
	root := os.DirFS(c.dir)
	files, err := fs.Glob(root, "e2e/*_test.go")
	if err != nil {
		return nil, err
	}
	tests := map[string]string{}
	for _, file := range files {
		text, err := fs.ReadFile(root, file)
		if err != nil {
			return nil, err
		}
		for _, match := range testFunction.FindAllSubmatch(text, -1) {
			tests[string(match[1])] = file
		}
	}
	return tests, nil
}

// e2ePattern selects the tests that the suite takes from `make e2e`. It is "" for none.
func (s suite) e2ePattern() string {
	for _, st := range s.steps {
		if st.name == "e2e" {
			return st.tests
		}
	}
	return ""
}

func (s suite) has(e2eTest string) bool {
	pattern := s.e2ePattern()
	return pattern != "" && regexp.MustCompile(pattern).MatchString(e2eTest)
}
