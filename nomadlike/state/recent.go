package state

// recent is the entity of a table that a transaction has last read or written. Most commands read
// it again several times, and the commands of a batch often write the same counter or usage. So
// writes of this entity wait here, and only the last one reaches the trees.
type recent struct {
	id      []byte // as it is stored
	entity  any    // nil if there is none
	pending bool   // the trees have an older version
}

func (r *recent) is(id string) bool { return id != "" && string(r.id) == id }

// set replaces the recent entity. It must not be called while a write is pending.
func (r *recent) set(id string, entity any) {
	r.id = append(r.id[:0], id...)
	r.entity = entity
}

// flush writes the pending entity of a transaction to the trees, if there is one.
func (t *table) flush(m *view) {
	if c := t.unflushed(m); c != nil && c.recent.pending {
		c.recent.pending = false
		t.writeTrees(m, c, asString(c.recent.id), c.recent.entity)
	}
}
