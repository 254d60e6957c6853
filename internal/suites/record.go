package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// recordFile has an entry on a line for each suite.
const recordFile = ".ci/passes.jsonl"

type entry struct {
	Suite  string `json:"suite"`
	Passed *run   `json:"passed,omitempty"`
	Begun  *run   `json:"begun,omitempty"` // it has failed or was interrupted
}

type run struct {
	Date string `json:"date"`
	stamp
	Seconds int      `json:"seconds"`
	Done    []string `json:"done,omitempty"` // STEP or STEP/TEST, until all have passed
	Failed  bool     `json:"failed,omitempty"`
}

// readRecord returns the entries by suite.
func (c *checkout) readRecord() (map[string]entry, error) {
	text, err := os.ReadFile(filepath.Join(c.dir, recordFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	entries := map[string]entry{}
	for i, line := range bytes.Split(bytes.TrimPrefix(text, []byte("\ufeff")), []byte("\n")) {
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		var e entry
		if err := json.Unmarshal(line, &e); err != nil {
			return nil, fmt.Errorf("%s:%d: %w (delete the line to run its suite again)", recordFile, i+1, err)
		}
		entries[e.Suite] = e
	}
	return entries, nil
}

// save replaces one entry. It reads the others again, because another suite may run at the same time.
func (c *checkout) save(e entry) error {
	entries, err := c.readRecord()
	if err != nil {
		return err
	}
	entries[e.Suite] = e
	var text bytes.Buffer
	for _, s := range c.suites {
		line := entries[s.name]
		line.Suite = s.name
		if err := json.NewEncoder(&text).Encode(line); err != nil {
			return err
		}
	}
	return atomicfile.Write(filepath.Join(c.dir, recordFile), text.Bytes(), 0o644)
}
