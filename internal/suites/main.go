// Command suites runs the long suites of tests, and keeps the record of their passes. GNUmakefile calls it.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

var errUsage = errors.New(`want one of these commands:
  run NAME [ARGS]  run a suite; with ARGS only its first step, and record nothing
  rest [ARGS]      run the end-to-end tests that belong to no suite
  outdated         run the outdated suites
  require          fail unless each suite has passed on the present sources
  status           print the last pass of each suite`)

// checkout is a clone of the repository.
type checkout struct {
	dir    string
	suites []suite
	out    io.Writer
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
		return c.runSuite(c.suites[i])
	case verb == "rest":
		cmd := c.shell(e2e+"-timeout 45m", append([]string{"-skip", c.testsOfSuites()}, args...)...)
		cmd.Env = nil // nothing is recorded, so a test that lacks a tool may be skipped
		return cmd.Run()
	case verb == "outdated" && len(args) == 0:
		err := c.runOutdated()
		return errors.Join(err, c.report())
	case verb == "require" && len(args) == 0:
		return c.requireCurrent()
	case verb == "status" && len(args) == 0:
		return c.report()
	}
	return errUsage
}

// testsOfSuites returns the pattern of the tests in e2e that belong to a suite.
func (c *checkout) testsOfSuites() string {
	var patterns []string
	for _, s := range c.suites {
		if pattern := s.e2ePattern(); pattern != "" {
			patterns = append(patterns, pattern)
		}
	}
	return strings.Join(patterns, "|")
}
