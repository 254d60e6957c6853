package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// The record is in two files, with a result on each line. Runs append to the local file in git's directory, which
// all worktrees of a clone share. Only `make suites-record` writes the tracked file.
const (
	trackedRecord = ".ci/passes.jsonl"
	localRecord   = "suite-results.jsonl"
)

// result is the end of a part. A step that runs by test also has a result without inputs, for its times.
type result struct {
	Part    string    `json:"part"`
	Inputs  string    `json:"inputs,omitempty"`
	Ended   time.Time `json:"ended"`
	Failed  bool      `json:"failed,omitempty"`
	Seconds int       `json:"seconds"`
	// CPUSeconds is only for steps. The tests of a step share a process, and many run at once.
	CPUSeconds int `json:"cpu_seconds,omitempty"`
}

// record has the results of each part, the oldest first.
type record map[string][]result

// last returns the last result of a part that matches.
func (r record) last(name string, matches func(result) bool) (result, bool) {
	for _, res := range slices.Backward(r[name]) {
		if matches(res) {
			return res, true
		}
	}
	return result{}, false
}

// present returns the last result of a part with its present inputs.
func (r record) present(p part) (result, bool) {
	return r.last(p.name, func(res result) bool { return res.Inputs == p.inputs })
}

// lastPass returns the last pass with any inputs, or the zero result.
func (r record) lastPass(name string) result {
	res, _ := r.last(name, func(res result) bool { return !res.Failed })
	return res
}

// readRecord also finds the local file for save, which cannot run git while runAndMeasure waits for any child.
func (c *checkout) readRecord() (record, error) {
	dir, err := c.git("rev-parse", "--path-format=absolute", "--git-common-dir")
	if err != nil {
		return nil, err
	}
	c.localPath = filepath.Join(strings.TrimSpace(dir), localRecord)
	r := record{}
	for _, path := range []string{filepath.Join(c.dir, trackedRecord), c.localPath} {
		text, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for i, line := range bytes.Split(bytes.TrimPrefix(text, []byte("\ufeff")), []byte("\n")) {
			if len(bytes.TrimSpace(line)) == 0 {
				continue
			}
			var res result
			if err := json.Unmarshal(line, &res); err != nil {
				return nil, fmt.Errorf("%s:%d: %w: delete the line", path, i+1, err)
			}
			r[res.Part] = append(r[res.Part], res)
		}
	}
	for _, results := range r {
		slices.SortStableFunc(results, func(a, b result) int { return a.Ended.Compare(b.Ended) })
	}
	return r, nil
}

// save appends a result to the local record. It writes once, because another suite may run at the same time.
func (c *checkout) save(res result) error {
	f, err := os.OpenFile(c.localPath, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	res.Ended = time.Now().UTC().Truncate(time.Second)
	err = json.NewEncoder(f).Encode(res)
	return errors.Join(err, f.Close())
}

// writeTrackedRecord writes one result for each part: that of its present inputs, or else its last pass.
func (c *checkout) writeTrackedRecord() error {
	all, err := c.statuses(c.suites)
	if err != nil {
		return err
	}
	var results []result
	for _, s := range all {
		for _, st := range s.steps {
			if st.tests != "" {
				results = append(results, s.record.lastPass(s.name+"/"+st.name))
			}
		}
		for _, p := range s.parts {
			res, ok := s.record.present(p)
			if !ok {
				res = s.record.lastPass(p.name)
			}
			results = append(results, res)
		}
	}
	results = slices.DeleteFunc(results, func(res result) bool { return res.Part == "" })
	slices.SortFunc(results, func(a, b result) int { return strings.Compare(a.Part, b.Part) })
	var text bytes.Buffer
	for _, res := range results {
		if err := json.NewEncoder(&text).Encode(res); err != nil {
			return err
		}
	}
	return atomicfile.Write(filepath.Join(c.dir, trackedRecord), text.Bytes(), 0o644)
}
