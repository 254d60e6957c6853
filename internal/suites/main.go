// Command suites runs the long suites of tests, and keeps the record of their passes. GNUmakefile calls it.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

var errUsage = errors.New(`want one of these commands:
  run NAME         run the outdated tests and steps of a suite, or all if none is outdated
  run NAME ARGS    run the first step of a suite with more arguments, and record nothing
  rest [ARGS]      run the end-to-end tests that belong to no suite
  outdated         run the outdated tests and steps of the suites that follow a change
  deep             run the outdated tests and steps that only a release needs
  require          fail unless all that a release needs has passed with its present inputs
  status           print the slowest tests, and the state of each suite
  record           write the results to ` + trackedRecord)

// checkout is a clone of the repository.
type checkout struct {
	dir       string
	suites    []suite
	out       io.Writer
	localPath string // of the local record
}

func main() {
	c := &checkout{dir: ".", suites: table, out: os.Stdout}
	if err := c.command(os.Args[1:]...); err != nil {
		fmt.Fprintln(os.Stderr, "suites:", err)
		os.Exit(1)
	}
}

func (c *checkout) command(args ...string) error {
	if len(args) == 0 {
		return errUsage
	}
	verb, args := args[0], args[1:]
	switch {
	case verb == "run" && len(args) > 0:
		i := slices.IndexFunc(c.suites, func(s suite) bool { return s.name == args[0] })
		if i < 0 {
			return fmt.Errorf("no suite has the name %q (`make suites-status` lists them)", args[0])
		}
		if len(args) > 1 {
			return c.runWith(c.suites[i], args[1:])
		}
		return c.runSuite(c.suites[i], true)
	case verb == "rest":
		cmd := c.shell(e2e+"-timeout 45m", append([]string{"-skip", c.testsOfSuites()}, args...)...)
		cmd.Env = nil // nothing is recorded, so a test that lacks a tool may be skipped
		return cmd.Run()
	case len(args) > 0:
		return errUsage
	case verb == "outdated":
		return c.runOutdated(c.suitesFor(afterChanges))
	case verb == "deep":
		return c.runOutdated(c.suitesFor(beforeRelease))
	case verb == "require":
		return c.requireCurrent()
	case verb == "status":
		return c.report()
	case verb == "record":
		return c.writeTrackedRecord()
	}
	return errUsage
}

// suitesFor returns the suites that run on one of the occasions.
func (c *checkout) suitesFor(occasions ...occasion) []suite {
	return slices.DeleteFunc(slices.Clone(c.suites), func(s suite) bool { return !slices.Contains(occasions, s.when) })
}

// testsOfSuites returns the pattern of the tests in e2e that belong to a suite.
func (c *checkout) testsOfSuites() string {
	var patterns []string
	for _, s := range c.suites {
		for _, st := range s.steps {
			if st.name == "e2e" {
				patterns = append(patterns, st.tests)
			}
		}
	}
	return strings.Join(patterns, "|")
}

func (c *checkout) git(args ...string) (string, error) {
	cmd := exec.Command("git", args...)
	cmd.Dir = c.dir
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return string(out), nil
}
