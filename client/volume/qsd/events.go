package qsd

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"slices"
)

// maxEventBytes is how much of the file of events DropEvents leaves alone.
const maxEventBytes = 16 << 10

// Event is an event of QMP.
type Event struct {
	Name string          `json:"event"`
	Data json.RawMessage `json:"data"`
}

// Events returns the events since the last Start that were not dropped, also those of a daemon that has exited.
func (d Daemon) Events() []Event {
	f, err := os.Open(d.path(eventsFile))
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	events, _, _ := readEvents(f)
	return events
}

// DropEvents frees the room of the events so far, if they take much and keep accepts none.
func (d Daemon) DropEvents(keep func(Event) bool) error {
	f, err := os.OpenFile(d.path(eventsFile), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	events, begin, end := readEvents(f)
	if end-begin < maxEventBytes || slices.ContainsFunc(events, keep) {
		return nil
	}
	return punchHole(f, end) // the daemon goes on writing at its own offset
}

// readEvents also returns where the complete lines of the file begin and end.
func readEvents(f *os.File) (events []Event, begin, end int64) {
	begin = skipHole(f)
	text, _ := io.ReadAll(f)
	text = text[:bytes.LastIndexByte(text, '\n')+1]
	for line := range bytes.Lines(bytes.TrimLeft(text, "\x00")) {
		var e Event
		if json.Unmarshal(line, &e) == nil && e.Name != "" {
			events = append(events, e)
		}
	}
	return events, begin, begin + int64(len(text))
}
