package cluster

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
)

// dropSkipped removes the entries that the operator has had skipped from the log. Otherwise a restart without the
// setting, or a new server, would apply them. The servers first compare their states, which stops one that
// has treated an entry differently from the majority.
func (s *Server) dropSkipped(ctx context.Context) {
	duty.Loop{Every: time.Second}.Run(ctx, func(*duty.Round) error {
		if !s.synced.Load() || !s.node.HasSkipped() {
			return nil
		}
		if _, err := s.CheckState(ctx); err != nil {
			return err
		}
		if err := s.node.Compact(); err != nil {
			return err
		}
		if !s.node.HasSkipped() {
			s.logger.Info("skipped entries removed from the log")
		}
		return nil
	})
}
