package coretest

import "github.com/kilonova-cloud/kilonova/nomadlike/state"

// Checkpoint returns a function that takes all entities back to what they are now. It can be called
// repeatedly, until an earlier checkpoint is used or a snapshot restored. Its cost is that of the
// changes since. The index keeps rising, and published events stay.
func (c *Core) Checkpoint() (rewind func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.records = true
	mark := len(c.history)
	return func() {
		c.Write(func(tx *state.Txn) {
			tx.Undo(c.history[mark:])
			c.history = c.history[:mark]
		})
	}
}

// record is a commit hook. Its callers hold c.mu.
func (c *Core) record(_ uint64, changes []state.Change) {
	if c.records {
		c.history = append(c.history, changes...)
	}
}
