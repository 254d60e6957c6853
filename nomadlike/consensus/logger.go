package consensus

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// repeatAfter is how long quietLogger omits repetitions.
const repeatAfter = time.Minute

// quietLogger omits repeated errors and warnings. Raft logs several in each second for as long as a
// server is away.
type quietLogger struct {
	hclog.Logger

	mu    sync.Mutex
	seen  map[string]bool
	since time.Time // when seen was last cleared
}

// Error logs an error unless it is a repetition.
func (l *quietLogger) Error(msg string, args ...any) { l.logOnce(hclog.Error, msg, args) }

// Warn logs a warning unless it is a repetition.
func (l *quietLogger) Warn(msg string, args ...any) { l.logOnce(hclog.Warn, msg, args) }

func (l *quietLogger) logOnce(level hclog.Level, msg string, args []any) {
	key := fmt.Sprint(msg, args[:min(2, len(args))]) // Raft's first field is the peer
	l.mu.Lock()
	if time.Since(l.since) >= repeatAfter {
		l.seen, l.since = map[string]bool{}, time.Now()
	}
	if l.seen[key] {
		level = hclog.Debug
	}
	l.seen[key] = true
	l.mu.Unlock()
	l.Log(level, msg, args...)
}
