package state

import "io"

// Reader reads the state as of one log index: a snapshot of a Store, or the uncommitted state of a
// Txn. The entities that it returns are shared by all readers and must not be changed.
type Reader interface {
	// Index returns the log index that the state is from.
	Index() uint64
	// Watching returns a reader of the same state that records in ws what it reads.
	Watching(ws *WatchSet) Reader
	// Persist writes the state as a snapshot for Store.Restore.
	Persist(w io.Writer) error

	view() *view
}

// view implements Reader.
type view struct {
	store  *Store
	index  uint64
	tables []*content // by table.number; nil for a table that was never written
	writer uint64     // number of the transaction; 0 in a snapshot
	watch  *WatchSet  // nil unless the reader is watching
	// unpacked has the entities of packed tables that were read. It is nil unless Remembering has made the view.
	unpacked map[rowID]any
}

func (m *view) view() *view { return m }

func (m *view) Index() uint64 { return m.index }

func (m *view) Watching(ws *WatchSet) Reader {
	watching := *m
	watching.watch, ws.store = ws, m.store
	return &watching
}

// rowID names an entity by the number of its table and its stored id.
type rowID struct {
	table int
	id    string
}

// Remembering returns a reader of the same snapshot that unpacks each entity only once. It is for one
// goroutine that reads the same few entities many times. r must not be a Txn.
func Remembering(r Reader) Reader {
	remembering := *r.view()
	remembering.unpacked = map[rowID]any{}
	return &remembering
}

func (m *view) version(table int) Version {
	if c := m.tables[table]; c != nil {
		return c.version
	}
	return 0
}

// row returns the identity of an entity; see rows.identity.
func (m *view) row(table int, id string) any {
	if c := m.tables[table]; c != nil {
		return c.rows.identity(id)
	}
	return ""
}

func (t *Txn) view() *view { return &t.now }

// Index returns the log index of the entry that is being applied.
func (t *Txn) Index() uint64 { return t.now.index }

// Watching returns a reader that records in ws what it reads.
func (t *Txn) Watching(ws *WatchSet) Reader { return t.now.Watching(ws) }

// Persist writes a snapshot with the uncommitted writes.
func (t *Txn) Persist(w io.Writer) error { return t.now.Persist(w) }
