package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// status compares the record of a suite with the sources.
type status struct {
	suite
	record   record
	parts    []part
	outdated []part    // they have not passed with their present inputs
	failed   []string  // names of the outdated parts that have failed with these inputs
	oldest   time.Time // of the last passes of its parts; zero if one has none
}

// statuses returns the status of each suite in the order in which they run: the oldest pass comes first.
func (c *checkout) statuses(suites []suite) (all []status, _ error) {
	r, err := c.readRecord()
	if err != nil {
		return nil, err
	}
	src, err := c.readSources()
	if err != nil {
		return nil, err
	}
	for _, su := range suites {
		s := status{suite: su, record: r}
		s.parts, err = src.parts(su)
		if err != nil {
			return nil, err
		}
		var passes []time.Time
		for _, p := range s.parts {
			passes = append(passes, r.lastPass(p.name).Ended)
			res, ok := r.present(p)
			if !ok || res.Failed {
				s.outdated = append(s.outdated, p)
			}
			if res.Failed {
				s.failed = append(s.failed, cmp.Or(p.test, p.step))
			}
		}
		s.oldest = slices.MinFunc(passes, time.Time.Compare)
		all = append(all, s)
	}
	slices.SortStableFunc(all, func(a, b status) int { return a.oldest.Compare(b.oldest) })
	return all, nil
}

func (s status) current() bool { return len(s.outdated) == 0 }

func (s status) String() string {
	if s.current() {
		return "current: passed since " + s.oldest.Format(time.DateOnly)
	}
	text := fmt.Sprintf("OUTDATED: %d of %d tests and steps", len(s.outdated), len(s.parts))
	if len(s.failed) > 0 {
		text += "; FAILED: " + strings.Join(s.failed, " ")
	}
	return text
}

// times adds up the last whole runs of the steps.
func (s status) times() string {
	var seconds, cpuSeconds int
	for _, st := range s.steps {
		res := s.record.lastPass(s.name + "/" + st.name)
		if res.Part == "" {
			return "not timed"
		}
		seconds += res.Seconds
		cpuSeconds += res.CPUSeconds
	}
	return fmt.Sprintf("%5d s, CPU %5d s", seconds, cpuSeconds)
}

// report prints the slowest tests and steps, and then a line for each suite, the outdated ones last.
func (c *checkout) report() error {
	all, err := c.statuses(c.suitesFor(afterChanges, beforeRelease))
	if err != nil {
		return err
	}
	var passes []result
	for _, s := range all {
		for _, p := range s.parts {
			if res := s.record.lastPass(p.name); res.Part != "" {
				passes = append(passes, res)
			}
		}
	}
	slices.SortStableFunc(passes, func(a, b result) int { return cmp.Compare(b.Seconds, a.Seconds) })
	for _, res := range passes[:min(10, len(passes))] {
		fmt.Fprintf(c.out, "suites: slowest: %5d s  %s\n", res.Seconds, res.Part)
	}
	for _, current := range []bool{true, false} {
		for _, s := range all {
			if s.current() == current {
				fmt.Fprintf(c.out, "suites: %-8s %20s  %s\n", s.name, s.times(), s)
			}
		}
	}
	return nil
}

// requireCurrent returns an error that names the outdated suites that a release needs.
func (c *checkout) requireCurrent() error {
	all, err := c.statuses(c.suitesFor(afterChanges, beforeRelease))
	if err != nil {
		return err
	}
	var names []string
	for _, s := range slices.DeleteFunc(all, status.current) {
		names = append(names, s.name)
	}
	if len(names) > 0 {
		slices.Sort(names)
		return fmt.Errorf("outdated: %s: run `make suites deep`", strings.Join(names, " "))
	}
	return nil
}

// runOutdated runs the outdated parts of suites. A suite that fails does not stop the others.
func (c *checkout) runOutdated(suites []suite) error {
	all, failures := c.statuses(suites)
	for _, s := range slices.DeleteFunc(all, status.current) {
		failures = errors.Join(failures, c.runSuite(s.suite, false))
	}
	return errors.Join(failures, c.report())
}
