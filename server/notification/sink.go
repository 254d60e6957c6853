package notification

import (
	"context"
	"errors"
	"path"
)

// Sink delivers notifications to one destination. A single goroutine calls it.
type Sink interface {
	// Name returns kind and label, for example "webhook.audit". It identifies the sink's cursor,
	// metrics and log lines, so it must not change between restarts.
	Name() string
	// Deliver returns nil when the destination has accepted n. An error that wraps ErrRefused means
	// that a retry cannot succeed, and the notification is dropped; after any other error it is
	// delivered again. Errors must not contain secrets.
	Deliver(ctx context.Context, n *Notification) error
	// Close closes open connections. A following Deliver opens them again.
	Close()
}

// ErrRefused is wrapped by errors of notifications that the destination will never accept.
var ErrRefused = errors.New("refused")

// Route sends the matching notifications to a sink.
type Route struct {
	Sink Sink
	// Events are patterns of event types in the syntax of path.Match, for example "instance.*". An
	// empty list matches all events.
	Events []string
	Format Format // Events match its names
}

// CheckPattern returns an error if pattern is malformed.
func CheckPattern(pattern string) error {
	_, err := path.Match(pattern, "")
	return err
}

func (r *Route) wants(event string) bool {
	for _, p := range r.Events {
		if ok, _ := path.Match(p, event); ok {
			return true
		}
	}
	return len(r.Events) == 0
}
