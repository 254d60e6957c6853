package coretest

import (
	"bytes"
	"context"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
)

// Restore replaces the state with that of a file, at the next index.
func (c *Core) Restore(_ context.Context, file []byte) (uint64, error) {
	f, err := backup.Parse(file)
	if err != nil {
		return 0, err
	}
	saved, err := f.Decode()
	if err != nil {
		return 0, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index = max(c.index, saved.Index()) + 1
	saved.Begin(c.index).Commit()
	var data bytes.Buffer
	if err := saved.Snapshot().Persist(&data); err != nil {
		return 0, err
	}
	return c.index, c.store.Restore(&data)
}
