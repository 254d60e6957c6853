package notification

import (
	"context"
	"fmt"

	"github.com/hashicorp/go-hclog"
)

// logSink writes notifications to the agent's log, as oslo.messaging's driver "log" does.
type logSink struct {
	name   string
	logger hclog.Logger
}

// NewLog returns a sink that logs each notification as JSON, at the level of its priority.
func NewLog(name string, logger hclog.Logger) Sink { return logSink{"log." + name, logger} }

func (s logSink) Name() string { return s.name }

func (logSink) Close() {}

func (s logSink) Deliver(_ context.Context, n *Notification) error {
	body, err := n.Bytes()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	level := hclog.Info
	if n.Priority == Error {
		level = hclog.Error
	}
	s.logger.Log(level, "notification", "sink", s.name, "event_type", n.EventType, "body", string(body))
	return nil
}
