package consensus

import (
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// machine implements raft.BatchingFSM on a state.Store. Raft calls it from one goroutine.
type machine struct {
	store        *state.Store
	logger       hclog.Logger
	onRestore    func(uint64)
	onCheckpoint func(state.Reader)
	skip         skipList
	growth       growthMeter
	// pace, if set, wraps the writer of a snapshot.
	pace func(io.Writer) io.Writer
}

func newMachine(cfg Config) *machine {
	return &machine{store: cfg.Store, logger: cfg.Logger, onRestore: cfg.OnRestore, onCheckpoint: cfg.OnCheckpoint,
		skip: cfg.SkipEntries}
}

// commandsPerTxn is the number of commands after which a transaction takes no further entry. A
// replay would otherwise pass the changes of up to 65,536 commands to the commit hooks at once.
const commandsPerTxn = 1024

// Apply applies one log entry and returns the []fsm.Result of its commands.
func (m *machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies several log entries in few transactions. Readers see all changes of an entry
// or none.
func (m *machine) ApplyBatch(logs []*raft.Log) []any {
	defer m.explainPanic(m.store.Snapshot(), logs)
	out := make([]any, len(logs))
	tx, commands := m.store.Begin(m.store.Index()), 0
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		if commands >= commandsPerTxn {
			m.commit(tx)
			tx, commands = m.store.Begin(m.store.Index()), 0
		}
		m.growth.applied(l)
		if m.skip.has(l) {
			out[i] = m.skipEntry(tx, l)
			continue
		}
		results := fsm.Apply(tx, l.Index, l.Data)
		out[i], commands = results, commands+len(results)
		if m.onCheckpoint != nil && slices.ContainsFunc(results, isCheckpoint) {
			m.commit(tx)
			m.onCheckpoint(m.store.Snapshot())
			tx = m.store.Begin(m.store.Index())
		}
	}
	m.commit(tx)
	return out
}

func isCheckpoint(r fsm.Result) bool {
	_, ok := r.Value.(fsm.Checkpoint)
	return ok
}

func (m *machine) commit(tx *state.Txn) {
	if tx.Commit(); tx.Replaced() {
		m.restored()
	}
}

// Snapshot returns the current state. Raft writes it to the disk while new entries are applied.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	return snapshot{m, m.store.Snapshot(), m.growth.get()}, nil
}

// Restore replaces the whole state with that of a snapshot.
func (m *machine) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	r := &watchedReader{Reader: rc}
	if err := m.store.Load(r, thisProgram); err != nil {
		return err
	}
	m.growth.covered(m.growth.get(), r.bytes)
	m.restored()
	return nil
}

func (m *machine) restored() {
	if m.onRestore != nil {
		m.onRestore(m.store.Index())
	}
	m.logger.Info("state restored from a snapshot", "index", m.store.Index())
}

// snapshot implements raft.FSMSnapshot.
type snapshot struct {
	m      *machine
	r      state.Reader
	growth growth // of the log that r includes
}

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	counted := &countedWriter{Writer: sink}
	var w io.Writer = counted
	if s.m.pace != nil {
		w = s.m.pace(w)
	}
	if err := state.Dump(s.r, w, thisProgram); err != nil {
		_ = sink.Cancel()
		return fmt.Errorf("consensus: snapshot: %w", err)
	}
	if err := sink.Close(); err != nil {
		return err
	}
	s.m.growth.covered(s.growth, counted.bytes)
	return nil
}

func (snapshot) Release() {}

type countedWriter struct {
	io.Writer
	bytes int64
}

func (w *countedWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	w.bytes += int64(n)
	return n, err
}
