package consensus

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const entryIDFormat = "%d-%08x"

// entryID names a log entry by its index and a checksum. So a mistyped id, or one of another cluster, skips
// no entry that was acknowledged.
func entryID(l *raft.Log) string {
	return fmt.Sprintf(entryIDFormat, l.Index, crc32.ChecksumIEEE(l.Data))
}

// ParseEntryID returns the index in an element of Tuning.SkipEntries.
func ParseEntryID(id string) (index uint64, err error) {
	var sum uint32
	_, err = fmt.Sscanf(id, entryIDFormat, &index, &sum)
	if err != nil || id != fmt.Sprintf(entryIDFormat, index, sum) {
		return 0, fmt.Errorf(`invalid entry %q (want the id from the server's panic, for example "1234-9f3a1c22")`, id)
	}
	return index, nil
}

// skipList is Tuning.SkipEntries.
type skipList []string

func (s skipList) has(l *raft.Log) bool { return len(s) > 0 && slices.Contains(s, entryID(l)) }

// skipEntry fails all commands of an entry. None was acknowledged, because results follow the whole entry.
func (m *machine) skipEntry(tx *state.Txn, l *raft.Log) (results []fsm.Result) {
	fsm.Apply(tx, l.Index, fsm.EncodeEntry(nil)) // readers wait for its index
	items, _ := fsm.DecodeEntry(l.Data)          // an entry gets its id only if it can be decoded
	var names []string
	for _, it := range items {
		names = append(names, nameOf(it))
		results = append(results, fsm.Result{Index: tx.Index(),
			Err: structs.Errorf(structs.KindInternal, "an operator has skipped the change")})
	}
	m.logger.Warn("log entry skipped", "entry", entryID(l), "commands", strings.Join(slices.Compact(names), ", "))
	return results
}

// refuseIfPanics tries a command on a fork while entries are skipped. The user, host or duty that has sent the
// skipped command is likely to send it again.
func (n *Node) refuseIfPanics(it fsm.Item) error {
	if len(n.skip) == 0 {
		return nil
	}
	r := n.store.Snapshot()
	cause, stack := try(state.Fork(r), r.Index()-state.IndexOffset(r)+1, it)
	if cause == nil {
		return nil
	}
	n.logger.Error("command refused because it panics", "command", nameOf(it), "panic", cause, "stack", string(stack))
	return structs.Errorf(structs.KindInternal, "internal error in %s, nothing was changed: see the leader's log",
		nameOf(it))
}

// HasSkipped reports whether the log still has an entry of Tuning.SkipEntries.
func (n *Node) HasSkipped() bool {
	return slices.ContainsFunc(n.skip, func(id string) bool {
		index, _ := ParseEntryID(id) // the log has no entry 0
		var l raft.Log
		return n.logs.GetLog(index, &l) == nil && n.skip.has(&l)
	})
}

// Compact replaces the applied part of the log by a snapshot, except for its last entry.
func (n *Node) Compact() error {
	n.trailing.Lock()
	defer n.trailing.Unlock()
	usual := n.raft.ReloadableConfig()
	short := usual
	short.TrailingLogs = 1
	if err := n.raft.ReloadConfig(short); err != nil {
		return err
	}
	err := n.Snapshot()
	return errors.Join(err, n.raft.ReloadConfig(usual))
}
