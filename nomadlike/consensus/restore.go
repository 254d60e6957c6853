package consensus

import (
	"bytes"

	"github.com/hashicorp/raft"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// restoreGap is the number of log indexes that a restore skips. The cluster that wrote a backup
// went on to an unknown index, which API clients and the receivers of notifications have seen.
const restoreGap = 1_000_000_000

// Restore replaces the state of all servers with that of saved, and keeps the Raft peers. Only the
// leader can do this. It first moves saved to an index above all earlier ones, in a transaction to
// which prepare can add changes, and returns that index.
func (n *Node) Restore(saved *state.Store, prepare func(*state.Txn)) (uint64, error) {
	index := max(n.raft.LastIndex(), saved.Index()) + restoreGap
	tx := saved.Begin(index)
	tx.TouchAll()
	prepare(tx)
	tx.Commit()
	var data bytes.Buffer
	if err := saved.Snapshot().Persist(&data); err != nil {
		return 0, wrap(err)
	}
	// Raft replaces the leader's state before it asks the followers, so make sure of a majority.
	if err := n.Barrier(applyTimeout); err != nil {
		return 0, err
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: index, Size: int64(data.Len())}
	if err := n.raft.Restore(meta, &data, 0); err != nil {
		return 0, structs.Errorf(structs.KindUnavailable,
			"the restore may have reached only some servers, repeat it until it succeeds: %w", err)
	}
	return index, nil
}
