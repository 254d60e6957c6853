package sim

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// TestChecksRefuseBrokenState covers invariants that no old fault violates.
func TestChecksRefuseBrokenState(t *testing.T) {
	t.Parallel()
	store := state.NewStore()
	empty, tx := store.Snapshot(), store.Begin(1)
	instances.PutInstance(tx, &instances.Instance{ID: "vm", ProjectID: project, HostID: "host", OperationID: "op"})
	tx.Commit()
	r := store.Snapshot()
	require.ErrorContains(t, checkClaims(r, nil), "without a claim")
	require.ErrorContains(t, checkQuota(r, project), "its usage is")
	require.ErrorContains(t, checkOperations(r), "does not run")
	require.ErrorContains(t, replayed{1: empty}.compare("server", r), "differs")

	var l ledger
	l.put("body", &write{acknowledged: 1})
	require.ErrorContains(t, l.missing(), "not in the final log")
}
