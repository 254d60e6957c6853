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
	entry
	present stamp
}

func (c *checkout) statusOf(s suite) (status, error) {
	entries, err := c.readRecord()
	if err != nil {
		return status{}, err
	}
	st := status{suite: s, entry: entries[s.name]}
	st.Suite = s.name
	st.present, err = c.stampOf(s)
	return st, err
}

func (s status) failed() bool { return s.Begun != nil && s.Begun.Failed }

func (s status) current() bool { return !s.failed() && s.Passed != nil && s.Passed.stamp == s.present }

func (s status) resumable() bool { return s.Begun != nil && s.Begun.Own == s.present.Own }

func (s status) duration() time.Duration {
	if s.Passed == nil {
		return s.estimate
	}
	return time.Duration(s.Passed.Seconds) * time.Second
}

func (s status) String() string {
	switch {
	case s.failed():
		return "OUTDATED: its run of " + s.Begun.Date + " has failed"
	case s.resumable() && !s.current():
		return fmt.Sprintf("OUTDATED: its run of %s has stopped after %d parts", s.Begun.Date, len(s.Begun.Done))
	case s.Passed == nil:
		return "OUTDATED: no pass on record"
	case s.current():
		return "current: passed on " + s.Passed.Date
	case s.Passed.Own != s.present.Own:
		return "OUTDATED: its own code has changed since its pass on " + s.Passed.Date
	}
	return "OUTDATED: other code has changed since its pass on " + s.Passed.Date
}

// statuses returns the status of each suite in the order in which they run: the oldest pass comes first.
func (c *checkout) statuses() (all []status, _ error) {
	for _, s := range c.suites {
		st, err := c.statusOf(s)
		if err != nil {
			return nil, err
		}
		all = append(all, st)
	}
	date := func(s status) string { return cmp.Or(s.Passed, &run{}).Date }
	slices.SortStableFunc(all, func(a, b status) int {
		return cmp.Compare(date(a), date(b))
	})
	return all, nil
}

// report prints a line for each suite, the outdated ones last.
func (c *checkout) report() error {
	all, err := c.statuses()
	for _, current := range []bool{true, false} {
		for _, s := range all {
			if s.current() == current {
				fmt.Fprintf(c.out, "suites: %-12s %3.0f min  %s\n", "e2e-"+s.name, s.duration().Minutes(), s)
			}
		}
	}
	return err
}

// requireCurrent returns an error that names the outdated suites.
func (c *checkout) requireCurrent() error {
	all, err := c.statuses()
	if err != nil {
		return err
	}
	var names []string
	for _, s := range slices.DeleteFunc(all, status.current) {
		names = append(names, s.name)
	}
	if len(names) > 0 {
		return fmt.Errorf("outdated: %s (want `make suites`, and a commit of %s)", strings.Join(names, " "), recordFile)
	}
	return nil
}

// runOutdated runs the outdated suites. A suite that fails does not stop the others.
func (c *checkout) runOutdated() error {
	all, failures := c.statuses()
	for _, s := range slices.DeleteFunc(all, status.current) {
		failures = errors.Join(failures, c.runSuite(s.suite))
	}
	return failures
}
