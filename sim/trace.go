package sim

import (
	"bytes"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
)

// tracer writes one line for each thing that happens: the time, where it happened, and what.
type tracer struct {
	began time.Time

	mu    sync.Mutex
	out   io.Writer
	index uint64 // changes of the state up to this index are written
}

func (t *tracer) printf(source, format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.writeLocked(source, fmt.Sprintf(format, args...))
}

func (t *tracer) writeLocked(source, text string) {
	fmt.Fprintf(t.out, "%10.6f %-9s %s\n", time.Since(t.began).Seconds(), source, text)
}

func (t *tracer) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.out = io.Discard
}

// changes writes the changes that a server has applied before any other.
func (t *tracer) changes(server string, batch []event.Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range batch {
		if index := modifyIndex(e.Entity); index > t.index && describe(e.Entity) != describe(e.Before) {
			t.writeLocked(server, fmt.Sprintf("#%d %s", index, describe(e.Entity)))
		}
	}
	t.index = max(t.index, batch[len(batch)-1].Index)
}

// modifyIndex is more exact than the index of an event, whose commit can span many log entries.
func modifyIndex(entity any) uint64 {
	return reflect.ValueOf(entity).Elem().FieldByName("ModifyIndex").Uint()
}

// describe returns "" for entities that the trace leaves out.
func describe(entity any) string {
	switch e := entity.(type) {
	case *instances.Host:
		return fmt.Sprintf("%s is %s, epoch %d", e.ID, e.Status, e.Epoch)
	case *instances.Instance:
		return fmt.Sprintf("%s is %s on %q, generation %d", e.ID, e.VM, e.HostID, e.Generation)
	case *instances.Operation:
		text := fmt.Sprintf("%s %s (%s) %s: step %s/%d on %q", e.InstanceID, e.Kind, e.ID, e.Status, e.Step,
			e.Attempt, e.HostID)
		if e.Error != "" {
			text += ": " + e.Error
		}
		return text
	case *jobs.Slot:
		return strings.TrimSuffix(fmt.Sprintf("slot %s is %s with %q, version %d, task %d: %s", e.Name(), e.State,
			e.InstanceID, e.Version, e.Task, e.Reason), ": ")
	case *jobs.Deployment:
		return strings.TrimSuffix(fmt.Sprintf("deployment %d of %s is %s: %s", e.Version, e.Job, e.Status, e.Reason),
			": ")
	}
	return ""
}

// logger returns the same kind of logger with and without logs. A null logger would draw fewer random
// numbers from the runtime, and so give another run.
func (w *world) logger(source string) hclog.Logger {
	level := hclog.Off
	if w.Logs {
		level = hclog.Debug
	}
	return hclog.New(&hclog.LoggerOptions{Level: level, DisableTime: true, Output: logWriter{&w.trace, source}})
}

type logWriter struct {
	trace  *tracer
	source string
}

func (l logWriter) Write(line []byte) (int, error) {
	l.trace.printf(l.source, "%s", bytes.TrimSpace(line))
	return len(line), nil
}
