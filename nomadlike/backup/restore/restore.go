// Package restore replaces the state with a saved one through the log. The saved state is staged in
// parts, and one entry switches to it, so all servers restore it or none does. Raft's own restore
// begins with the leader's disk, and leaves servers with different histories if the leader dies.
package restore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// PartBytes is the size of the parts.
const PartBytes = 256 << 10

// gap is the number of indexes that a restore skips. The cluster that wrote a backup went on to an
// unknown index, which hosts, API clients and the receivers of notifications have seen.
const gap = 1_000_000_000

// part is a staged piece of a snapshot.
type part struct {
	structs.Meta
	RestoreID string `codec:"id"`
	Number    int64  `codec:"n"`
	Data      []byte `codec:"d" json:"-"`
}

// Request names a restore.
type Request struct {
	ID string `codec:"id"`
}

var partTable = state.NewTable("restore_parts", func(p *part) []string {
	return []string{p.RestoreID, state.Ascending(p.Number)}
})

var stage = fsm.Register(171, "restore-stage", func(tx *state.Txn, p *part) (fsm.None, error) {
	partTable.Put(tx, p)
	return fsm.None{}, nil
})

// Stage sends a snapshot to all servers, for Commit or Abort.
func Stage(ctx context.Context, p fsm.Proposer, id string, snapshot []byte) error {
	for i, data := range slices.Collect(slices.Chunk(snapshot, PartBytes)) {
		if _, err := stage.Propose(ctx, p, &part{RestoreID: id, Number: int64(i), Data: data}); err != nil {
			return err
		}
	}
	return nil
}

// Staged returns the ids of the restores that have begun.
func Staged(r state.Reader) (ids []string) {
	for p := range partTable.All(r) {
		ids = append(ids, p.RestoreID)
	}
	return slices.Compact(ids)
}

// Abort removes a staged snapshot.
var Abort = fsm.Register(172, "restore-abort", func(tx *state.Txn, r *Request) (fsm.None, error) {
	for _, p := range slices.Collect(partTable.Scan(tx, "id", r.ID)) {
		partTable.Delete(tx, p.RestoreID, state.Ascending(p.Number))
	}
	return fsm.None{}, nil
})

// Commit replaces the state with a staged snapshot. The cluster keeps its format. The result is
// KindInvalid if the snapshot is incomplete, damaged or of a newer format.
var Commit = fsm.RegisterOnce(173, "restore-commit", func(tx *state.Txn, r *Request) (fsm.None, error) {
	var parts []io.Reader
	for p := range partTable.Scan(tx, "id", r.ID) {
		parts = append(parts, bytes.NewReader(p.Data))
	}
	return replace(tx, r.ID, io.MultiReader(parts...))
})

// Recovered treats the present state as a restored one. The survivor of a lost quorum may lack
// changes, and would use their indexes again.
var Recovered = fsm.RegisterOnce(179, "restore-recovered", func(tx *state.Txn, _ *fsm.None) (fsm.None, error) {
	var own bytes.Buffer
	if err := tx.Persist(&own); err != nil {
		return fsm.None{}, err
	}
	return replace(tx, "recovery", &own)
})

func replace(tx *state.Txn, id string, snapshot io.Reader) (fsm.None, error) {
	saved := state.NewStore()
	if err := saved.Restore(snapshot); err != nil {
		return fsm.None{}, structs.Errorf(structs.KindInvalid, "cannot decode the snapshot: %w", err)
	}
	cluster, format := *settings.GetClusterSettings(saved.Snapshot()), settings.GetClusterSettings(tx).Format
	if cluster.Format > format {
		return fsm.None{}, structs.Errorf(structs.KindInvalid,
			"the snapshot has log format %d (want at most %d): upgrade every server", cluster.Format, format)
	}
	kept := slices.Collect(backups.KeptStates(tx))
	tx.Replace(saved, max(tx.Index(), saved.Index())+gap)
	backups.SetKeptStates(tx, kept)
	savedFormat := cluster.Format
	cluster.Format = format
	settings.PutClusterSettings(tx, &cluster)
	settings.Convert(tx, savedFormat)
	regions.Restored(tx, fmt.Sprintf("%s@%d", id, tx.Index()))
	instances.EndHostSessions(tx)
	instances.CancelExpiries(tx)
	volumes.Restored(tx)
	backups.Restored(tx)
	commands.AbandonOperations(tx)
	return fsm.None{}, nil
}
