package coretest

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup/restore"
)

// Restore replaces the state with that of a snapshot.
func (c *Core) Restore(ctx context.Context, snapshot []byte) (uint64, error) {
	if err := restore.Stage(ctx, c, "", snapshot); err != nil {
		return 0, err
	}
	_, index, err := restore.Commit.ProposeIndex(ctx, c, &restore.Request{})
	return index, err
}
