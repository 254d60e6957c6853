package coretest

import "github.com/kilonova-cloud/kilonova/nomadlike/state"

// Checkpoint returns a function that undoes all later changes of the state. The function can be
// called repeatedly, but not after an earlier checkpoint was rewound or a snapshot restored. It does
// not reset the log index or remove published events.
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
