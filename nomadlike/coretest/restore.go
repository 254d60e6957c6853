package coretest

import (
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
	"github.com/kilonova-cloud/kilonova/nomadlike/restore"
)

// Restore replaces the state with that of a file.
func (c *Core) Restore(ctx context.Context, file []byte) (uint64, error) {
	f, err := backup.Parse(file)
	if err != nil {
		return 0, err
	}
	if err := restore.Stage(ctx, c, "", f.State); err != nil {
		return 0, err
	}
	_, index, err := restore.Commit.ProposeIndex(ctx, c, &restore.Request{})
	return index, err
}
