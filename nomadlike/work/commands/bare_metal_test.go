package commands_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

func TestBareMetalIsClaimedWhole(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	h := instances.GetHost(w.Store.Snapshot(), "id-host-0").Copy()
	h.Traits = []string{instances.TraitBareMetal}
	h, err := commands.HostRegister.Propose(t.Context(), w, &instances.HostRegisterRequest{Now: w.now, Host: *h})
	require.NoError(t, err)
	require.Equal(t, h.Total, h.Capacity(settings.GetClusterSettings(w.Store.Snapshot())), "no overcommit")

	ids := w.mustCreate(2)
	require.Equal(t, []string{"another placement took the machine"}, w.proposeHost(h.ID))
	limit := func() time.Duration {
		r := w.Store.Snapshot()
		op := instances.GetOperation(r, instances.GetInstance(r, ids[0]).OperationID)
		return op.Deadline.Sub(op.StartedAt)
	}
	require.Equal(t, time.Hour, limit())
	_, err = w.start(ids[1], instances.OpDelete)
	require.NoError(t, err)
	w.settle()
	_, err = w.start(ids[0], instances.OpRebuild)
	require.NoError(t, err)
	require.Equal(t, time.Hour, limit())
}
