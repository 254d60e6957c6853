package sim

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/nomadlike/consensus"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/sim/seeded"
)

// history has every log entry and snapshot that any disk ever stored.
type history struct {
	mu        sync.Mutex
	entries   map[entryID]entry
	snapshots []*snapshot
}

type entryID struct{ index, term uint64 }

type entry struct {
	raft.Log
	previous entryID
}

func (h *history) addEntry(l raft.Log, previous entryID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.entries == nil {
		h.entries = map[entryID]entry{}
	}
	if id := (entryID{l.Index, l.Term}); h.entries[id].Index == 0 {
		h.entries[id] = entry{l, previous}
	}
}

func (h *history) addSnapshot(s *snapshot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.snapshots = append(h.snapshots, s)
}

// upTo returns the whole log that ends with an entry, and all snapshots.
func (h *history) upTo(last entryID) (log []*raft.Log, snapshots []*snapshot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for e, ok := h.entries[last]; ok; e, ok = h.entries[e.previous] {
		log = append(log, &e.Log)
	}
	slices.Reverse(log)
	return log, slices.Clone(h.snapshots)
}

// commands returns the names of the commands in an entry.
func (h *history) commands(id entryID) (names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	items, _ := fsm.DecodeEntry(h.entries[id].Data) // Raft's own entries have none
	for _, item := range items {
		names = append(names, fsm.CommandName(item.Type))
	}
	return names
}

// checkLog replays the final log from its first entry. It checks every state on the way, and compares
// the servers and the snapshots with them.
func (w *world) checkLog() {
	final := map[string]state.Reader{}
	for _, s := range w.servers {
		final[s.name] = s.agent.Load().server.Stale()
	}
	var last entryID
	w.await(recovers, func() error {
		_, err := w.servers[0].read() // afterwards its log has everything that the states have
		last = w.servers[0].disk.Load().lastEntry()
		return err
	})
	log, snapshots := w.history.upTo(last)
	states := w.replay(log)
	for name, r := range final {
		w.verify(sameState, states.compare(name, r))
	}
	for i, s := range snapshots {
		var rest []*raft.Log
		if i == len(snapshots)/2 { // one for each run, because replays are slow
			rest = log[min(int(s.meta.Index), len(log)):]
		}
		w.verify(sameState, states.compareSnapshot(s, rest))
	}
	w.trace.printf("sim", "checked %d log entries and %d snapshots, state %s", len(log), len(snapshots),
		stateHash(final[w.servers[0].name]))
}

// replayed has the states of a replay by their index.
type replayed map[uint64]state.Reader

func (w *world) replay(log []*raft.Log) replayed {
	orphans := map[structs.InstanceID]structs.HostID{}
	store := state.NewStore()
	store.KeepDecoded(1)       // packing must have no effect, and the servers have too few entities for it
	var changed []state.Change // by the last entry
	store.OnCommit(func(index uint64, changes []state.Change) {
		changed = append(changed, changes...)
		for _, c := range changes {
			w.verify(appliedOnce, atIndex(index, checkChange(c)))
		}
	})
	w.losses.reset()
	w.contents.reset()
	machine, states := consensus.NewMachine(store), replayed{0: store.Snapshot()}
	left := map[leftHost]bool{}
	for _, l := range log {
		if l.Index%200 == 0 {
			seeded.Collect()
		}
		if l.Type != raft.LogCommand {
			continue
		}
		before := store.Snapshot()
		results := machine.Apply(l)
		r := store.Snapshot()
		states[r.Index()] = r
		w.verify(appliedOnce, w.ledger.applied(l.Data, results))
		w.verify(claimsMatch, atIndex(r.Index(), checkClaims(r, orphans)))
		w.verify(groupsHold, atIndex(r.Index(), checkGroups(r, left)))
		w.verify(quotaMatches, atIndex(r.Index(), cmp.Or(checkQuota(r, project), checkQuota(r, jobProject))))
		w.verify(addressesUnique, atIndex(r.Index(), checkAddresses(r)))
		w.verify(portsFollow, atIndex(r.Index(), checkPorts(r)))
		w.verify(operationsEnd, atIndex(r.Index(), checkOperations(r)))
		w.checkJobs(before, r)
		w.followContents(before, r, l.Data, results.([]fsm.Result), changed)
		changed = nil
	}
	w.verify(dataReachable, w.contents.checkReachable(store.Snapshot(), &w.guests))
	w.verify(lossShown, w.contents.checkRecorded(store.Snapshot()))
	w.verify(nothingLost, w.ledger.missing())
	return states
}

// followContents passes a log entry to the ledger of contents.
func (w *world) followContents(before, after state.Reader, entry []byte, results []fsm.Result, changes []state.Change) {
	if state.IndexOffset(before) != state.IndexOffset(after) {
		w.contents.reset()
		return
	}
	w.contents.noteRequests(before, entry, results)
	for _, c := range changes {
		w.contents.noteChange(before, after.Index(), c)
		w.verify(lastBackupStays, atIndex(after.Index(), w.contents.checkExpiry(after, c, &w.saved)))
	}
}

func atIndex(index uint64, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("at #%d: %w", index, err)
}

func (states replayed) compare(what string, r state.Reader) error {
	if want := states[r.Index()]; want == nil || stateHash(want) != stateHash(r) {
		return fmt.Errorf("%s differs from the replayed log at #%d", what, r.Index())
	}
	return nil
}

// compareSnapshot restores a snapshot, applies the entries of rest, and compares the result.
func (states replayed) compareSnapshot(s *snapshot, rest []*raft.Log) error {
	store := state.NewStore()
	machine := consensus.NewMachine(store)
	if err := machine.Restore(s.open()); err != nil {
		return err
	}
	for _, l := range rest {
		machine.Apply(l)
	}
	return states.compare(fmt.Sprintf("snapshot %s with %d more entries", s.ID(), len(rest)), store.Snapshot())
}

func stateHash(r state.Reader) string {
	h := sha256.New()
	if err := r.Persist(h); err != nil {
		panic(err) // a hash accepts all writes, so an entity cannot be encoded
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:8])
}
