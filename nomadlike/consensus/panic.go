package consensus

import (
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// A panic of the state machine ends the server. To fail the command and go on would be unsafe: a server with
// another version may apply it without a panic, and would then have another state. So the operator decides, for
// all servers: see skip.go.

// entryPanic is the panic of the state machine, with the log entry that has caused it.
type entryPanic struct{ error }

// explainPanic logs which of the entries has caused a panic, and panics again. before is the state without
// them. It must be deferred.
func (m *machine) explainPanic(before state.Reader, logs []*raft.Log) {
	cause := recover()
	if cause == nil {
		return
	}
	err := m.findCulprit(before, logs, cause)
	m.logger.Error("the state machine has panicked, stopping", "error", err)
	panic(entryPanic{err})
}

// findCulprit applies the commands again, one by one on a fork. The place of the panic does not tell, because a
// transaction has many entries, and updates some indexes only at its end.
func (m *machine) findCulprit(before state.Reader, logs []*raft.Log, cause any) error {
	fork := state.Fork(before)
	var applied []*raft.Log
	names := map[string]bool{}
	for _, l := range logs {
		if l.Type != raft.LogCommand || m.skip.has(l) {
			continue
		}
		items, err := fsm.DecodeEntry(l.Data)
		if err != nil || slices.ContainsFunc(items, isUnknown) { // other servers can apply it, so none may skip it
			return fmt.Errorf("%v", cause)
		}
		for _, it := range items {
			if again, _ := try(fork, l.Index, it); again != nil {
				return skippable(l, nameOf(it), again)
			}
			names[nameOf(it)] = true
		}
		applied = append(applied, l)
	}
	// The cause is outside of the commands, for example in a commit hook.
	commands := strings.Join(slices.Sorted(maps.Keys(names)), ", ")
	if len(applied) == 1 {
		return skippable(applied[0], commands, cause)
	}
	return fmt.Errorf("one of the log entries %d to %d (%s) panics: %v", logs[0].Index, logs[len(logs)-1].Index,
		commands, cause)
}

func skippable(l *raft.Log, command string, cause any) error {
	return fmt.Errorf("log entry %d (%s) panics: %v. If no server can apply it, add %s to "+
		"server.raft_skip_entries on all servers", l.Index, command, cause, entryID(l))
}

func isUnknown(it fsm.Item) bool { return !fsm.Known(it.Type) && it.Type&fsm.IgnoreUnknown == 0 }

// nameOf returns the name of a command, and for a batch also those of its parts.
func nameOf(it fsm.Item) string {
	names := []string{fsm.CommandName(it.Type)}
	if !fsm.Known(it.Type) {
		return names[0]
	}
	if batch, ok := fsm.NewRequest(it.Type).(*fsm.BatchRequest); ok {
		_ = structs.Decode(it.Body, batch) // an invalid batch has no parts
		for _, part := range batch.Items {
			names = append(names, fsm.CommandName(part.Type))
		}
	}
	return strings.Join(slices.Compact(names), " ")
}

// try commits a command to a fork, and returns its panic or nil. After a panic the fork cannot be used.
func try(fork *state.Store, index uint64, it fsm.Item) (cause any, stack []byte) {
	defer func() {
		cause = recover()
		if cause != nil {
			stack = debug.Stack()
		}
	}()
	tx := fork.Begin(fork.Index())
	fsm.Apply(tx, index, fsm.EncodeEntry([]fsm.Item{it}))
	tx.Commit()
	return nil, nil
}
