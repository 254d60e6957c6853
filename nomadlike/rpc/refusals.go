package rpc

import (
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// refusalsPerMinute limits the warnings with the same message, because strangers can cause them.
const refusalsPerMinute = 10

// refusals counts the refused connections of the current minute by message.
type refusals struct {
	mu     sync.Mutex
	since  time.Time
	counts map[string]int
}

// level counts a refusal and returns its log level.
func (r *refusals) level(message string, now time.Time) hclog.Level {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.since) >= time.Minute {
		r.since, r.counts = now, map[string]int{}
	}
	if r.counts[message]++; r.counts[message] > refusalsPerMinute {
		return hclog.Debug
	}
	return hclog.Warn
}

func (s *Server) logRefusal(conn net.Conn, message string, args ...any) {
	s.logger.Log(s.refusals.level(message, time.Now()), message,
		append([]any{"remote", conn.RemoteAddr().String()}, args...)...)
}
