package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// runSuite runs the steps of a suite, and records each pass at once. It resumes a run that has begun on the same own
// files. That run keeps its stamp, so the suite stays outdated if other sources have changed in between.
func (c *checkout) runSuite(s suite) error {
	st, err := c.statusOf(s)
	if err != nil {
		return err
	}
	untracked, err := c.listFiles("--others", ".")
	if err != nil {
		return err
	}
	if len(untracked) > 0 {
		fmt.Fprintln(c.out, "suites: the pass holds in other clones only if you commit", strings.Join(untracked, " "))
	}
	e := st.entry
	if st.resumable() {
		fmt.Fprintf(c.out, "suites: %s resumes after %s\n", s.name, strings.Join(e.Begun.Done, " "))
	} else {
		e.Begun = &run{Date: time.Now().UTC().Format(time.DateOnly), stamp: st.present}
	}
	if err := c.setUp(s); err != nil {
		return err
	}
	began := time.Now().Add(-time.Duration(e.Begun.Seconds) * time.Second)
	passed := func(part string) error {
		e.Begun.Done = append(e.Begun.Done, part)
		e.Begun.Seconds = int(time.Since(began).Seconds())
		return c.save(e)
	}
	var failures []error
	for _, step := range s.steps {
		if slices.Contains(e.Begun.Done, step.name) {
			continue
		}
		if step.tests == "" {
			err = c.shell(step.command).Run()
		} else {
			err = c.runTests(step, e.Begun.Done, passed)
		}
		if errors.Is(err, errOutsideOfTests) {
			// Such as a leak that TestMain finds. It would not show again if its test were left out.
			e.Begun.Done = slices.DeleteFunc(e.Begun.Done, func(part string) bool {
				return strings.HasPrefix(part, step.name+"/")
			})
		}
		if err == nil {
			err = passed(step.name)
		}
		if err != nil {
			e.Begun.Failed = true
			failures = append(failures, fmt.Errorf("%s failed in its step %s: %w", s.name, step.name, err), c.save(e))
		}
	}
	if len(failures) > 0 {
		return errors.Join(failures...)
	}
	e.Begun.Done, e.Begun.Failed = nil, false
	return c.save(entry{Suite: s.name, Passed: e.Begun})
}

// runWith runs the first step of a suite with more arguments. They may leave tests out, so it records nothing.
func (c *checkout) runWith(s suite, args []string) error {
	if err := c.setUp(s); err != nil {
		return err
	}
	first := s.steps[0]
	if first.tests != "" {
		args = append([]string{"-run", first.tests}, args...)
	}
	return c.shell(first.command, args...).Run()
}

func (c *checkout) setUp(s suite) error {
	for _, command := range s.setup {
		if err := c.shell(command).Run(); err != nil {
			return fmt.Errorf("%s: %w", command, err)
		}
	}
	return nil
}

// shell prints a command, and returns it with args at its end.
func (c *checkout) shell(command string, args ...string) *exec.Cmd {
	fmt.Fprintln(c.out, command, strings.Join(args, " "))
	cmd := exec.Command("bash", append([]string{"-c", command + ` "$@"`, "bash"}, args...)...)
	cmd.Dir = c.dir
	cmd.Stdout, cmd.Stderr = c.out, os.Stderr
	// A test that lacks a tool must fail. Skipped, it would count as passed.
	cmd.Env = append(os.Environ(), "KILONOVA_TEST_LIBVIRT=1")
	return cmd
}

var errOutsideOfTests = errors.New("the test program failed after its tests had passed")

// runTests runs the tests of a step that are not done, and calls passed for each one.
func (c *checkout) runTests(step step, done []string, passed func(part string) error) error {
	var skip []string
	for _, part := range done {
		if test, ok := strings.CutPrefix(part, step.name+"/"); ok {
			skip = append(skip, test)
		}
	}
	cmd := c.shell(step.command, "-json", "-run", step.tests, "-skip", "^("+strings.Join(skip, "|")+")$")
	cmd.Stdout = nil
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	passes := 0
	failed, err := c.follow(events, func(test string) error {
		passes++
		return passed(step.name + "/" + test)
	})
	_, _ = io.Copy(c.out, events) // after an error, so that the tests can end and clean up
	exit := cmd.Wait()
	switch {
	case len(failed) > 0:
		return errors.Join(err, fmt.Errorf("not passed: %s", strings.Join(failed, " ")))
	case exit != nil && passes > 0:
		return errors.Join(err, errOutsideOfTests)
	}
	return errors.Join(err, exit)
}

// follow reads the output of `go test -json`. It prints a line for each test that ends, and the output of those
// that have not passed, whose names it returns. A skipped test has not passed.
func (c *checkout) follow(events io.Reader, passed func(test string) error) (failed []string, _ error) {
	outputs := map[string][]byte{}
	for decoder := json.NewDecoder(events); decoder.More(); {
		var e struct {
			Action, Test, Output string
			Elapsed              float64
		}
		if err := decoder.Decode(&e); err != nil {
			return nil, err
		}
		test, _, isSubtest := strings.Cut(e.Test, "/")
		switch {
		case test == "":
			fmt.Fprint(c.out, e.Output)
		case e.Action == "pass" && !isSubtest:
			fmt.Fprintf(c.out, "--- PASS: %s (%.0fs)\n", test, e.Elapsed)
			delete(outputs, test)
			if err := passed(test); err != nil {
				return nil, err
			}
		case e.Action == "fail" && !isSubtest:
			fmt.Fprintf(c.out, "%s", outputs[test])
			outputs[test] = nil
		default:
			outputs[test] = append(outputs[test], e.Output...)
		}
	}
	failed = slices.Sorted(maps.Keys(outputs))
	for _, test := range failed { // skipped, or cut short by a panic or the timeout
		fmt.Fprintf(c.out, "%s", outputs[test])
	}
	return failed, nil
}
