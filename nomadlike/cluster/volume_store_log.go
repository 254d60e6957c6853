package cluster

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// storeProblem says why the store of a host does not work, or returns "".
func storeProblem(s *volumes.Store) string {
	switch {
	case s.Missing:
		return "its host does not report it"
	case s.DownAt != 0:
		return "its host is down"
	}
	return s.Problem
}

// storeLog is the duty that logs the volume stores that go down or return.
type storeLog struct {
	logger hclog.Logger
	state  func() state.Reader
	down   map[string]bool // by service
}

func (l *storeLog) run(context.Context) error {
	down := map[string]bool{}
	for s := range volumes.Stores(l.state()) {
		problem, wasDown := storeProblem(s), l.down[s.Service()]
		down[s.Service()] = problem != ""
		if problem != "" && !wasDown {
			l.logger.Warn("volume store is down", "host", s.Host, "store", s.Name, "reason", problem)
		} else if problem == "" && wasDown {
			l.logger.Info("volume store is up", "host", s.Host, "store", s.Name)
		}
	}
	l.down = down
	return nil
}
