package audit

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kilonova-cloud/kilonova/internal/termtext"
)

// Options configure a Log.
type Options struct {
	Server    string // name of this server
	Directory string // of the files; "" writes no files
	// MaxFileMiB is the size at which a file is rotated, MaxFiles the number of rotated files that are
	// kept of each kind.
	MaxFileMiB, MaxFiles int
	Sinks                []Sink
	Logger               hclog.Logger
}

// Log writes records. It is safe for concurrent use.
type Log struct {
	opts      Options
	files     [kinds]*file // nil without Options.Directory
	senders   []*sender
	stop      context.CancelFunc
	running   sync.WaitGroup
	lost      *prometheus.CounterVec
	lastAlarm atomic.Int64 // in Unix seconds
}

// The kinds of records, in the order in which they are sent.
const (
	changes = iota // by administrators
	users          // changes by others
	refusals
	kinds
)

// FileNames has the name of the current file of each kind.
var FileNames = [kinds]string{"changes.log", "users.log", "refusals.log"}

var errAtReserve = errors.New("the disk is at its reserve, so the oldest file was deleted early")

// Open starts a log. It returns an error if it cannot open the files.
func Open(o Options) (*Log, error) {
	l := &Log{opts: o, lost: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "kilonova_audit_records_lost_total", Help: "Audit records that did not reach a destination."},
		[]string{"destination"})}
	ctx, stop := context.WithCancel(context.Background())
	l.stop = stop
	for kind, name := range FileNames {
		if o.Directory == "" {
			break
		}
		f := newFile(o.Directory, name, int64(o.MaxFileMiB)<<20, o.MaxFiles)
		if kind != changes { // members cannot make that one grow
			f.dropped = func(records int) { l.lose("file", records, errAtReserve) }
		}
		l.files[kind] = f
		l.lost.WithLabelValues("file") // an alert sees no increase in a counter's first value
		if err := f.open(); err != nil {
			l.Close()
			return nil, err
		}
		f.spare.Refill()
	}
	for _, sink := range o.Sinks {
		l.lost.WithLabelValues(sink.Name())
		s := newSender(sink, l)
		l.senders = append(l.senders, s)
		l.running.Go(func() { s.run(ctx) })
	}
	return l, nil
}

// Write appends a record to its file, and queues it for the sinks. A record that cannot be written is
// counted as lost: a full disk must not keep administrators from repairing the cloud.
func (l *Log) Write(r *Record) {
	r.Server = l.opts.Server
	line, _ := json.Marshal(r) // of strings and numbers
	line = termtext.EscapeJSON(line)
	kind := users
	if r.Result == Refused {
		kind = refusals
	} else if r.ByAdministrator {
		kind = changes
	}
	if f := l.files[kind]; f != nil {
		if err := f.write(append(line, '\n')); err != nil {
			l.lose("file", 1, err)
		}
	}
	for _, s := range l.senders {
		s.add(kind, line)
	}
}

// lose counts lost records, and logs that at most once a minute.
func (l *Log) lose(destination string, n int, why error) {
	l.lost.WithLabelValues(destination).Add(float64(n))
	if now, last := time.Now().Unix(), l.lastAlarm.Load(); now-last >= 60 && l.lastAlarm.CompareAndSwap(last, now) {
		l.opts.Logger.Error("audit records lost", "destination", destination, "error", why)
	}
}

// Collector returns the log's metrics.
func (l *Log) Collector() prometheus.Collector { return l.lost }

// Close gives the sinks a last chance to take their records, and closes the files.
func (l *Log) Close() {
	l.stop()
	l.running.Wait()
	for _, f := range l.files {
		if f != nil {
			f.close()
		}
	}
}
