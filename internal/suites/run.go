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

// runSuite runs the outdated parts of a suite, and records each result at once. With again, it runs all parts of
// a suite that is current.
func (c *checkout) runSuite(su suite, again bool) error {
	all, err := c.statuses([]suite{su})
	if err != nil {
		return err
	}
	s := all[0]
	if s.current() && !again {
		return nil
	}
	if s.current() {
		s.outdated = s.parts
	}
	fmt.Fprintf(c.out, "suites: %s runs %d of its %d tests and steps\n", s.name, len(s.outdated), len(s.parts))
	if err := c.setUp(su); err != nil {
		return err
	}
	var failures error
	for _, st := range s.steps {
		due := partsOf(st, s.outdated)
		switch {
		case len(due) == 0:
			continue
		case st.tests == "":
			err = c.runStep(st, due[0])
		default:
			err = c.runTests(s, st, due)
		}
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s failed in its step %s: %w", s.name, st.name, err))
		}
	}
	return failures
}

func partsOf(st step, parts []part) []part {
	return slices.DeleteFunc(slices.Clone(parts), func(p part) bool { return p.step != st.name })
}

// runWith runs the first step of a suite with more arguments. They may leave tests out, so it records nothing.
func (c *checkout) runWith(s suite, args []string) error {
	if err := c.setUp(s); err != nil {
		return err
	}
	first := s.steps[0]
	if first.tests != "" {
		args = append([]string{"-run", first.tests, "-skip", first.except}, args...)
	}
	return c.shell(first.command, args...).Run()
}

func (c *checkout) setUp(s suite) error {
	for _, command := range s.setup {
		if _, err := runAndMeasure(c.shell(command)); err != nil {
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

// timed runs a command, and returns a result with its times.
func timed(cmd *exec.Cmd) (result, error) {
	began := time.Now()
	cpu, err := runAndMeasure(cmd)
	return result{Failed: err != nil, Seconds: seconds(time.Since(began)), CPUSeconds: seconds(cpu)}, err
}

func seconds(d time.Duration) int { return int(d.Round(time.Second).Seconds()) }

func (c *checkout) runStep(st step, p part) error {
	res, err := timed(c.shell(st.command))
	res.Part, res.Inputs = p.name, p.inputs
	return errors.Join(err, c.save(res))
}

// runTests runs some tests of a step. A test that is skipped or does not run has failed.
func (c *checkout) runTests(s status, st step, due []part) error {
	open := map[string]part{}
	for _, p := range due {
		open[p.test] = p
	}
	cmd := c.shell(st.command, "-json", "-run", "^("+strings.Join(slices.Sorted(maps.Keys(open)), "|")+")$")
	events, output := io.Pipe()
	cmd.Stdout = output
	var whole result
	var exit error
	go func() {
		whole, exit = timed(cmd)
		output.Close()
	}()
	err := c.follow(events, func(test string, took time.Duration) error {
		p := open[test]
		delete(open, test)
		return c.save(result{Part: p.name, Inputs: p.inputs, Seconds: seconds(took)})
	})
	_, _ = io.Copy(c.out, events) // after an error, so that the tests can end and clean up

	var failed []part
	switch {
	case len(open) > 0:
		failed = slices.Collect(maps.Values(open))
		exit = fmt.Errorf("not passed: %s", strings.Join(slices.Sorted(maps.Keys(open)), " "))
	case exit != nil:
		// Such as a leak that TestMain finds. It would not show again if its test were left out.
		failed = due
		exit = fmt.Errorf("the test program failed after its tests had passed: %w", exit)
	case len(due) == len(partsOf(st, s.parts)):
		whole.Part = s.name + "/" + st.name
		err = errors.Join(err, c.save(whole))
	}
	for _, p := range failed {
		err = errors.Join(err, c.save(result{Part: p.name, Inputs: p.inputs, Failed: true}))
	}
	return errors.Join(err, exit)
}

// follow reads the output of `go test -json`. It prints a line for each test that passes, and the output of
// the others.
func (c *checkout) follow(events io.Reader, passed func(test string, took time.Duration) error) error {
	outputs := map[string][]byte{}
	began := map[string]time.Time{} // the time that Go reports lacks parallel subtests
	for decoder := json.NewDecoder(events); decoder.More(); {
		var e struct {
			Action, Test, Output string
			Time                 time.Time
		}
		if err := decoder.Decode(&e); err != nil {
			return err
		}
		test, _, isSubtest := strings.Cut(e.Test, "/")
		switch {
		case test == "":
			fmt.Fprint(c.out, e.Output)
		case e.Action == "output" || isSubtest:
			outputs[test] = append(outputs[test], e.Output...)
		case e.Action == "run" || e.Action == "cont": // a parallel test continues when it is its turn
			began[test] = e.Time
		case e.Action == "pass":
			took := e.Time.Sub(began[test])
			fmt.Fprintf(c.out, "--- PASS: %s (%ds)\n", test, seconds(took))
			delete(outputs, test)
			if err := passed(test, took); err != nil {
				return err
			}
		case e.Action == "fail":
			fmt.Fprintf(c.out, "%s", outputs[test])
			delete(outputs, test)
		}
	}
	for _, test := range slices.Sorted(maps.Keys(outputs)) { // skipped, or cut short by a panic or the timeout
		fmt.Fprintf(c.out, "%s", outputs[test])
	}
	return nil
}
