package backup

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const recordTimeout = 2 * time.Second

// Record notes for the metrics that a backup was sent. It ignores a failure, because a cluster that cannot write
// needs its backup most. The metric then stays too old, which is the safe side.
func Record(ctx context.Context, p fsm.Proposer, at time.Time) {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	_, _ = backups.Record.Propose(ctx, p, &backups.Saved{At: structs.TimeOf(at)})
}
